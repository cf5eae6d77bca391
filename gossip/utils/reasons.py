"""The `reason`, `effect` and `hint` fields that every error response has.

`reason` and `effect` are for programs, and are public. `hint` is for people, and its wording can
change in any release. There is one hint for each reason, rather than one for each `message`.
"""

from typing import Final, Literal, TypeAlias

Effect: TypeAlias = Literal["none", "applied", "unknown"]
"""Whether the failed request changed anything, for example by storing a write."""

HINTS: Final = {
    # The request is wrong.
    "invalid": "Correct the request. The node describes its API at /api/docs.",
    "too-large": "Send less at once. A value can be up to 128 KiB.",
    "media-type": "Send uncompressed JSON, with the header `Content-Type: application/json`.",
    "method": "Use a method from the `Allow` header. To write a key, use PUT /gossip/data/KEY.",
    "no-route": "Check the path. Keys are under /gossip/data.",
    "unsupported": "This server doesn't offer that feature.",
    "timeout": "The request arrived too slowly. Send it again.",
    "version": "A version is a time in milliseconds since 1970, and can't be far in the future.",
    "tags": "The node's tags would be too large. Remove or shorten some.",
    # The client isn't allowed to do this.
    "host": "Add this host name to the node's allowed hosts, or use the node's IP address.",
    "unauthenticated": (
        "Send a valid token: set GOSSIP_TOKEN for the `gossipnode` command and the Python client,"
        " or add the header `Authorization: Bearer TOKEN`."
    ),
    "forbidden": "The node's access rules forbid this request. Ask its operator for access.",
    "owner": "Only the node whose ID is in the key can write it. Send the write to that node.",
    "unproven": "Other nodes can't verify this node's ID, so send the message through another one.",
    # The request doesn't fit the current data.
    "missing-key": "Check the key's spelling. A new key can take a moment to reach this node.",
    "missing-member": "Check the member's ID with `gossipnode members`.",
    "unreachable": "The recipient can't receive messages. Check it with `gossipnode members`.",
    "member-running": "A running member can't be forgotten. Stop it instead.",
    "condition": "The key isn't in the state that you expected. Read it again before you retry.",
    "setting": "To remove this tag, change GOSSIP_TAGS and restart the node.",
    # The node can't do it at the moment.
    "quota": "The storage quota is full. Delete keys, or raise GOSSIP_MAX_STATE_BYTES.",
    "journal": "The node can't save to its database. Check its free disk space and its log.",
    "clock": "The clocks of the nodes disagree. Correct them, for example with NTP.",
    "copies": "Too few nodes can confirm the write. Check /gossip/health, or ask for fewer copies.",
    "behind": "The node doesn't have all of the data yet. Retry later, or use another node.",
    "damaged": "The node's stored copy is corrupt. Use another node, or write the key again.",
    "offline": "This server shows a read-only backup. Use a running node.",
    "stopping": "The node is shutting down. Retry later, or use another node.",
    "overloaded": "The node is busy. Retry after the time in the `Retry-After` header.",
    "throttled": "A rate limit applies. Retry after the time in the `Retry-After` header.",
    "unavailable": "Retry later, or use another node. If this continues, check the node's log.",
    # The request had an effect, or may have had one.
    "unconfirmed": "The write is stored, but too few nodes confirmed it in time. Don't retry it.",
    "unanswered": "The write may or may not be stored. Read the key before you retry.",
    "internal": "This is a bug. See the node's log, and read the key before you retry a write.",
}

_EFFECTS: Final[dict[str, Effect]] = {
    "unconfirmed": "applied",
    "unanswered": "unknown",
    "internal": "unknown",
}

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


def error_body(
    status: int, message: str, reason: str = "", effect: Effect | None = None, **fields: object
) -> dict[str, object]:
    """Return the JSON object of an error response."""
    reason = reason or _BY_STATUS.get(status, "invalid" if status < 500 else "internal")
    return {
        "success": False,
        "message": message,
        **fields,
        "reason": reason,
        "effect": effect or _EFFECTS.get(reason, "none"),
        "hint": HINTS.get(reason, ""),
    }
