"""Lists each error reason in the OpenAPI document, with its statuses, its effect and its hint."""

from typing import Any, Final

from gossip.texts.http_errors import EFFECTS, HINTS

REASONS_BY_STATUS: Final = {
    400: ("invalid", "host", "version"),
    401: ("unauthenticated",),
    403: ("forbidden", "owner", "unproven"),
    404: ("no-route", "missing-key", "missing-member", "unreachable", "unsupported"),
    405: ("method",),
    408: ("timeout",),
    409: ("condition", "member-running", "setting"),
    412: ("condition",),
    413: ("too-large", "tags"),
    414: ("too-large",),
    415: ("media-type",),
    426: ("unsupported",),
    429: ("throttled", "overloaded"),
    431: ("too-large",),
    500: ("internal",),
    501: ("unsupported",),
    503: (
        "behind",
        "clock",
        "copies",
        "damaged",
        "journal",
        "not-ready",
        "offline",
        "overloaded",
        "stopping",
        "unanswered",
        "unavailable",
    ),
    504: ("unconfirmed",),
    507: ("quota",),
}

_INTRODUCTION: Final = """\
An error response. The table shows the usual effect of each reason, so always read the `effect` \
field itself. For example, `missing-key` usually has the effect `applied` after a delete. A Consul \
recursive delete that fails reports `unknown`, because it may already have deleted some of the keys.

| Reason | Status | Effect | Hint |
|---|---|---|---|
"""


def _row(reason: str) -> str:
    statuses = [str(status) for status, reasons in REASONS_BY_STATUS.items() if reason in reasons]
    return f"| `{reason}` | {', '.join(statuses)} | `{EFFECTS[reason]}` | {HINTS[reason]} |"


def describe_reasons(result: dict[str, Any], **_kwargs: Any) -> dict[str, Any]:
    """A postprocessing hook that adds the table of reasons to the `Error` schema."""
    rows = "\n".join(_row(reason) for reason in sorted(HINTS))
    result["components"]["schemas"]["Error"]["description"] = _INTRODUCTION + rows
    return result
