"""Builds a response's `warnings` field, which reports rounded integers and duplicate names."""

from collections.abc import Iterable
from typing import Any, Final

import msgspec

from gossip.core.errors import WriteUnconfirmed
from gossip.core.replica.canonical_json import Reason, losses

MAX_WARNINGS: Final = 100
"""The maximum number of individual warnings in a response.

Further warnings are only counted. The response gets one summary for each reason (such as
`rounded`), without the names of the affected keys.
"""


class Unconfirmed(WriteUnconfirmed):
    """A write that too few nodes confirmed, together with its `warnings` field.

    The write is still stored on this node, so the error response includes the warnings.
    """

    def __init__(self, error: WriteUnconfirmed, field: dict[str, Any]) -> None:
        super().__init__(error.copies, str(error))
        self.field = field


def warnings_field(
    values: Iterable[tuple[str | None, msgspec.Raw, bytes | None]],
) -> dict[str, Any]:
    """Return `{"warnings": [...]}` for these values, or an empty dict if there are no warnings.

    A value gets a warning if normalizing its JSON rounds a large integer, or drops a duplicate name
    in an object.

    Each item of `values` contains the key (None for a message), the validated value as the client
    sent it, and the stored value (None if it isn't available).
    """
    listed: list[dict[str, str]] = []
    omitted: dict[Reason, int] = {}
    for key, given, stored in values:
        for loss in losses(bytes(given), stored):
            if len(listed) < MAX_WARNINGS:
                listed.append(({} if key is None else {"key": key}) | loss._asdict())
            else:
                omitted[loss.reason] = omitted.get(loss.reason, 0) + 1
    for reason, count in omitted.items():
        message = f"The list is cut: it omits {count:,} more with the reason `{reason}`"
        listed.append({"reason": reason, "message": message})
    return {"warnings": listed} if listed else {}
