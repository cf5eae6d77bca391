"""The `reason`, `effect` and `hint` fields of an HTTP error response.

`reason` and `effect` are meant for programs, so they are part of the public API. `hint` is advice
for people, and its wording can change in any release.

`REASONS` declares each reason. Its hint must suit every error with that reason. To give more
specific advice, pass `hint` to `error_json`, or raise an exception that has a `hint` attribute.
"""

from typing import Any, Final, Literal, NamedTuple

import msgspec

Effect = Literal["none", "applied", "unknown"]
"""Whether the failed request changed anything, for example by storing a write.

Clients use this to decide whether to retry, so it must be `unknown` whenever there is any doubt.
"""


class Reason(NamedTuple):
    """How the HTTP API reports the errors that have one `reason`."""

    statuses: list[int]
    """The possible HTTP statuses. A refused write or message normally gets the first one."""
    hint: str
    effect: Effect = "none"
    """The usual effect. A view can report another one for a particular request."""
    is_default: bool = False
    """Whether an error with one of these statuses gets this reason if it doesn't give its own.

    If two reasons are the default for one status, the first of them in `REASONS` applies.
    """


REASONS: Final = {
    # The request is wrong.
    "invalid": Reason([400], is_default=True, hint=(
        "Correct the request and send it again. Open /api/docs on the node to see what each"
        " endpoint expects."
    )),
    "too-large": Reason([413, 414, 431], is_default=True, hint=(
        "Send less data in each request. A value can be up to 128 KiB, and a batch up to 1 MiB."
        " Split a larger value across several keys, or store it elsewhere."
    )),
    "media-type": Reason([415], is_default=True, hint=(
        "Send uncompressed JSON, and add the header `Content-Type: application/json`."
    )),
    "method": Reason([405], is_default=True, hint=(
        "Use one of the methods in the response's Allow header. To write a key, use"
        " PUT /gossip/data/KEY or POST /gossip/data. To delete a key, use DELETE /gossip/data/KEY."
    )),
    "no-route": Reason([404], is_default=True, hint=(
        "Check the path in the URL. For example, the path of a key is /gossip/data/KEY. Open"
        " /api/docs on the node to see all paths."
    )),
    "unsupported": Reason([404, 426, 501], is_default=True, hint=(
        "This server doesn't support the request, so retrying it won't help."
    )),
    "timeout": Reason([408], is_default=True, hint=(
        "The request took too long to arrive. Check your connection and send it again."
    )),
    "version": Reason([400], hint=(
        "An entry's version is too far in the future. Use a time in milliseconds since 1970 as"
        " the version."
    )),
    "tags": Reason([413], hint=(
        "A node's tags can total up to 1,024 bytes. Remove or shorten some of them."
    )),
    # The client isn't allowed to do this.
    "host": Reason([400], hint=(
        "The node doesn't recognize the host name in the URL. Add that name, without the port, to"
        " the setting that the message mentions, and restart the node."
    )),
    "unauthenticated": Reason([401], is_default=True, hint=(
        "Send one of the node's tokens in the header `Authorization: Bearer TOKEN`. For the"
        " gossipnode command and the Python client, set GOSSIP_TOKEN. If you already sent a token,"
        " it may be mistyped, revoked, or not yet copied to this node."
    )),
    "forbidden": Reason([403], is_default=True, hint=(
        "The node's access rules don't allow this request. Ask its operator for access."
    )),
    "owner": Reason([403], hint=(
        "Only the node whose ID is in the key can write it. Send the write to that node."
    )),
    "unproven": Reason([403], hint=(
        "The other members can't verify this node's ID. Send the message through another node, or"
        " list all members in GOSSIP_MEMBERS_FILE."
    )),
    # The request doesn't fit the current data.
    "missing-key": Reason([404], hint=(
        "Check the key's spelling. The key may also have expired or been deleted. If it was just"
        " written on another node, it can take a moment to reach this one."
    )),
    "missing-member": Reason([404], hint=(
        "Check the member's ID. Run `gossipnode members` to list the members."
    )),
    "unreachable": Reason([404], hint=(
        "The recipient can't receive messages. Run `gossipnode members` to check its ID and status."
    )),
    "member-running": Reason([409], hint=(
        "A running member can't be forgotten, and a node can't forget itself. Stop the member"
        " first. If it won't return, ask another node to forget it, so that it isn't reported as"
        " absent or lost."
    )),
    "condition": Reason([409, 412], hint=(
        "The key doesn't have the version that you expected. Read it again, and retry with its"
        " current version."
    )),
    "setting": Reason([409], hint=(
        "To remove this tag, delete it from GOSSIP_TAGS and restart the node."
    )),
    # The node can't do it at the moment.
    "quota": Reason([507], hint=(
        "The node's health shows how much of its storage quota is in use."
    )),
    "journal": Reason([503], hint=(
        "The node can't save to its database. Check that its disk isn't full and that its database"
        " is reachable, and then retry. The node's log has the details."
    )),
    "clock": Reason([503], hint=(
        "The nodes' clocks disagree. Correct them, for example with NTP, and then retry."
    )),
    "copies": Reason([503], hint=(
        "Too few nodes are available to confirm the write. Ask for fewer copies, or run"
        " `gossipnode members` to see which nodes are down."
    )),
    "behind": Reason([503], hint=(
        "The node doesn't have all of the data yet. Retry later, or use another node."
    )),
    "damaged": Reason([503], hint=(
        "Some of the node's stored data is corrupt. Use another node, or write the affected keys"
        " again."
    )),
    "offline": Reason([503], hint=(
        "This server shows a read-only backup. Send the request to a running node."
    )),
    "stopping": Reason([503], hint=(
        "The node is shutting down. Retry later, or use another node."
    )),
    "overloaded": Reason([503, 429], hint=(
        "The node is too busy. Wait a second before you retry, and send less at once."
    )),
    "throttled": Reason([429], is_default=True, hint=(
        "You have exceeded a rate limit. Wait for the number of seconds in the Retry-After header,"
        " and then retry."
    )),
    "not-ready": Reason([503], hint=(
        "The node can't serve requests at the moment, so use another node. Open /help on the node"
        " to see what each of the reasons means, and how to fix it."
    )),
    "unavailable": Reason([503], is_default=True, hint=(
        "Retry later, or use another node. If this continues, check the node's log."
    )),
    # The request had an effect, or may have had one.
    "unconfirmed": Reason([504], effect="applied", hint=(
        "The write is stored and will replicate, so don't repeat it. Run `gossipnode members` to"
        " see which nodes aren't responding. If one is gone for good, remove it with"
        " `gossipnode forget MEMBER`."
    )),
    "unanswered": Reason([503], effect="unknown", hint=(
        "The request may or may not have taken effect. Check before you retry, for example by"
        " reading the key."
    )),
    "internal": Reason([500], effect="unknown", is_default=True, hint=(
        "The node hit an unexpected error, and its log has the traceback. If this was a write,"
        " read the key before you retry."
    )),
}  # fmt: skip
"""Every reason that the node can report."""

UNKNOWN_REASON: Final = Reason([503], effect="unknown", hint="")
"""Applies to a reason that isn't in `REASONS`, such as one from a project's own view."""

_PARTIAL_HINT: Final = "Some or all of the request may have taken effect."


def error_json(
    status: int,
    message: str,
    reason: str = "",
    effect: Effect | None = None,
    hint: str = "",
    **fields: Any,
) -> bytes:
    """Return the body of an error response.

    The JSON has no spaces between its tokens, because `docs/deployment/nginx.conf` replaces the
    exact texts `"message":"` and `"effect":"none"` after it has retried a write.

    Args:
        status: The HTTP status of the response.
        message: What went wrong.
        reason: A key of `REASONS`. By default, it is derived from the status.
        effect: What the request changed. By default, this is the usual effect of the reason.
        hint: What to do about the error. By default, this is the general advice for the reason.
        fields: Further fields of the body, such as `key`.
    """
    reason = reason or _default_reason(status)
    usual = REASONS.get(reason, UNKNOWN_REASON)
    hint = hint or usual.hint
    if effect == "unknown" and usual.effect != "unknown":
        # The usual advice for `applied` would be wrong here, because it says not to retry.
        hint = f"{_PARTIAL_HINT} {hint if usual.effect == 'none' else REASONS['unavailable'].hint}"
    codes = {"reason": reason, "effect": effect or usual.effect, "hint": hint}
    return msgspec.json.encode({"success": False, "message": message, **fields, **codes})


def _default_reason(status: int) -> str:
    names = (name for name, it in REASONS.items() if it.is_default and status in it.statuses)
    return next(names, "invalid" if status < 500 else "internal")
