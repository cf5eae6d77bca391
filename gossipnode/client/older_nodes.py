"""Recognizes the errors of release 0.9.0 and earlier by the English text of their messages.

Current nodes send a `reason` and an `effect` with every error, and the rest of the client decides
by those fields. All code that interprets the wording of a message belongs in this module.
"""

import re
from typing import Final

import httpx

_MAY_STILL_HAPPEN: Final = "may still happen"
_QUOTED: Final = re.compile(r"""(?<!\w)['"`].*['"`]""", re.DOTALL)
"""Matches from the first opening quotation mark to the last closing one."""

_REASONS: Final = (
    ({200, 404}, r"^Key ", "missing-key"),
    ({404}, r"^Cannot ", "no-route"),
    ({429}, r"sent, try again later$", "overloaded"),
    ({503}, r"is damaged, and no peer has replaced it yet", "damaged"),
    ({403}, r"belongs to the node whose id is in it", "owner"),
    ({400, 503}, r"is too far ahead", "version"),
)
"""The statuses and the message of each error, and the reason that a current node would send."""


def infer_reason(response: httpx.Response, message: str) -> str | None:
    """Return the reason of an error that has no `reason` field, or None if it isn't recognized."""
    for statuses, pattern, reason in _REASONS:
        if response.status_code in statuses and re.search(pattern, message):
            return reason
    if response.status_code == 404 and message:
        path, _, _ = response.request.url.raw_path.partition(b"?")
        if path.endswith(b"/gossip/messages"):
            return "unreachable"
        if path.rpartition(b"/")[0].endswith(b"/gossip/peers"):
            return "missing-member"
    return None


def may_still_happen(status: int, message: str) -> bool:
    """Return whether the message says that the outcome of a write is unknown.

    These words override `effect`, even in the response of a current node. After it has retried a
    write, a proxy with the `nginx.conf` of release 0.9.0 adds them without changing `effect`.
    """
    # Ignore quoted text, because a key can contain any words. Older nodes use the phrase in a 503
    # response, where it can be anywhere in the message.
    return _MAY_STILL_HAPPEN in (message if status == 503 else _QUOTED.sub("", message))


def rejects_field(status: int, message: str, name: str) -> bool:
    """Return whether the node is too old to know this field of a request's body."""
    return status == 400 and f"unknown field `{name}`" in message
