"""Lists each error reason in the OpenAPI document, with its statuses, its effect and its hint."""

from typing import Any, Final

from gossip.texts.http_errors import REASONS, Reason

_INTRODUCTION: Final = """\
An error response. The table shows the usual effect of each reason, so always read the `effect` \
field itself. For example, `missing-key` usually has the effect `applied` after a delete. A Consul \
recursive delete that fails reports `unknown`, because it may already have deleted some of the keys.

| Reason | Status | Effect | Hint |
|---|---|---|---|
"""


def _row(name: str, reason: Reason) -> str:
    statuses = ", ".join(map(str, sorted(reason.statuses)))
    return f"| `{name}` | {statuses} | `{reason.effect}` | {reason.hint} |"


def describe_reasons(result: dict[str, Any], **_kwargs: Any) -> dict[str, Any]:
    """A postprocessing hook that adds the table of reasons to the `Error` schema."""
    rows = "\n".join(_row(name, REASONS[name]) for name in sorted(REASONS))
    result["components"]["schemas"]["Error"]["description"] = _INTRODUCTION + rows
    return result
