"""The `reason`, `effect` and `hint` fields of an HTTP error response.

`reason` and `effect` are meant for programs, so they are part of the public API. `hint` is advice
for people, and its wording can change in any release.

A new reason needs a hint here, a status in `devtools/openapi/reasons.py`, and its name in
`docs/reference/http.md`. That hint must suit every error with the reason. To give more specific
advice, pass `hint` to `error_json`, or raise an exception that has a `hint` attribute.
"""

from typing import Any, Final, Literal

import msgspec

Effect = Literal["none", "applied", "unknown"]
"""Whether the failed request changed anything, for example by storing a write.

Clients use this to decide whether to retry, so it must be `unknown` whenever there is any doubt.
"""

HINTS: Final = {
    # The request is wrong.
    "invalid": (
        "Correct the request and send it again. Open /api/docs on the node to see what each"
        " endpoint expects."
    ),
    "too-large": (
        "Send less data in each request. A value can be up to 128 KiB, and a batch up to 1 MiB."
        " Split a larger value across several keys, or store it elsewhere."
    ),
    "media-type": "Send uncompressed JSON, and add the header `Content-Type: application/json`.",
    "method": (
        "Use one of the methods in the response's Allow header. To write a key, use"
        " PUT /gossip/data/KEY or POST /gossip/data. To delete a key, use DELETE /gossip/data/KEY."
    ),
    "no-route": (
        "Check the path in the URL. For example, the path of a key is /gossip/data/KEY. Open"
        " /api/docs on the node to see all paths."
    ),
    "unsupported": "This server doesn't support the request, so retrying it won't help.",
    "timeout": "The request took too long to arrive. Check your connection and send it again.",
    "version": (
        "An entry's version is too far in the future. Use a time in milliseconds since 1970 as"
        " the version."
    ),
    "tags": "A node's tags can total up to 1,024 bytes. Remove or shorten some of them.",
    # The client isn't allowed to do this.
    "host": (
        "The node doesn't recognize the host name in the URL. Add that name, without the port, to"
        " the setting that the message mentions, and restart the node."
    ),
    "unauthenticated": (
        "Send one of the node's tokens in the header `Authorization: Bearer TOKEN`. For the"
        " gossipnode command and the Python client, set GOSSIP_TOKEN. If you already sent a token,"
        " check that it is correct."
    ),
    "forbidden": "The node's access rules don't allow this request. Ask its operator for access.",
    "owner": "Only the node whose ID is in the key can write it. Send the write to that node.",
    "unproven": (
        "The other members can't verify this node's ID. Send the message through another node, or"
        " list all members in GOSSIP_MEMBERS_FILE."
    ),
    # The request doesn't fit the current data.
    "missing-key": (
        "Check the key's spelling. The key may also have expired or been deleted. If it was just"
        " written on another node, it can take a moment to reach this one."
    ),
    "missing-member": "Check the member's ID. Run `gossipnode members` to list the members.",
    "unreachable": (
        "The recipient can't receive messages. Run `gossipnode members` to check its ID and status."
    ),
    "member-running": (
        "A running member can't be forgotten, and a node can't forget itself. Stop the member"
        " first. If it won't return, ask another node to forget it, so that it isn't reported as"
        " absent or lost."
    ),
    "condition": (
        "The key doesn't have the version that you expected. Read it again, and retry with its"
        " current version."
    ),
    "setting": "To remove this tag, delete it from GOSSIP_TAGS and restart the node.",
    # The node can't do it at the moment.
    "quota": "The node's health shows how much of its storage quota is in use.",
    "journal": (
        "The node can't save to its database. Check that its disk isn't full and that its database"
        " is reachable, and then retry. The node's log has the details."
    ),
    "clock": "The nodes' clocks disagree. Correct them, for example with NTP, and then retry.",
    "copies": (
        "Too few nodes are available to confirm the write. Ask for fewer copies, or run"
        " `gossipnode members` to see which nodes are down."
    ),
    "behind": "The node doesn't have all of the data yet. Retry later, or use another node.",
    "damaged": (
        "Some of the node's stored data is corrupt. Use another node, or write the affected keys"
        " again."
    ),
    "offline": "This server shows a read-only backup. Send the request to a running node.",
    "stopping": "The node is shutting down. Retry later, or use another node.",
    "overloaded": "The node is too busy. Wait a second before you retry, and send less at once.",
    "throttled": (
        "You have exceeded a rate limit. Wait for the number of seconds in the Retry-After header,"
        " and then retry."
    ),
    "not-ready": (
        "The node can't serve requests at the moment, so use another node. Open /help on the node"
        " to see what each of the reasons means, and how to fix it."
    ),
    "unavailable": "Retry later, or use another node. If this continues, check the node's log.",
    # The request had an effect, or may have had one.
    "unconfirmed": (
        "The write is stored and will replicate, so don't repeat it. Run `gossipnode members` to"
        " see which nodes aren't responding. If one is gone for good, remove it with"
        " `gossipnode forget MEMBER`."
    ),
    "unanswered": (
        "The request may or may not have taken effect. Check before you retry, for example by"
        " reading the key."
    ),
    "internal": (
        "The node hit an unexpected error, and its log has the traceback. If this was a write,"
        " read the key before you retry."
    ),
}
"""The default advice for each reason. Every reason that the node can report is listed here."""

EFFECTS: Final[dict[str, Effect]] = {
    **dict.fromkeys(HINTS, "none"),
    "unconfirmed": "applied",
    "unanswered": "unknown",
    "internal": "unknown",
}
"""The usual effect of each reason. A view can report another one for a particular request."""

_PARTIAL_HINT: Final = "Some or all of the request may have taken effect."

_BY_STATUS: Final = {
    401: "unauthenticated",
    403: "forbidden",
    404: "no-route",
    405: "method",
    408: "timeout",
    **dict.fromkeys((413, 414, 431), "too-large"),
    415: "media-type",
    **dict.fromkeys((426, 501), "unsupported"),
    429: "throttled",
    503: "unavailable",
}
"""The reason of an error that doesn't give a more specific one."""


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
        reason: A key of `HINTS`. By default, it is derived from the status.
        effect: What the request changed. By default, this is the usual effect of the reason.
        hint: What to do about the error. By default, this is the general advice for the reason.
        fields: Further fields of the body, such as `key`.
    """
    reason = reason or _BY_STATUS.get(status, "invalid" if status < 500 else "internal")
    usual, hint = EFFECTS.get(reason, "unknown"), hint or HINTS.get(reason, "")
    if effect == "unknown" and usual != "unknown":
        # The usual advice for `applied` would be wrong here, because it says not to retry.
        hint = f"{_PARTIAL_HINT} {hint if usual == 'none' else HINTS['unavailable']}"
    codes = {"reason": reason, "effect": effect or usual, "hint": hint}
    return msgspec.json.encode({"success": False, "message": message, **fields, **codes})
