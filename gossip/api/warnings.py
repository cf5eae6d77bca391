"""The field `warnings` of a response to a write or a send: what the node changed in the values."""

from collections.abc import Iterable
from typing import Any, Final

import msgspec

from gossip.core.errors import WriteUnconfirmed
from gossip.core.replica.canonical_json import Reason, losses

MAX_WARNINGS: Final = 100
"""The most warnings that a response lists. For each reason, one further warning without a key
counts the rest."""


class Unconfirmed(WriteUnconfirmed):
    """A write with too few copies. It is applied, so its response has the warnings too."""

    def __init__(self, error: WriteUnconfirmed, field: dict[str, Any]) -> None:
        super().__init__(error.copies, str(error))
        self.field = field


def warnings_field(
    values: Iterable[tuple[str | None, msgspec.Raw, bytes | None]],
) -> dict[str, Any]:
    """Return the field, or no field if nothing was changed.

    Each item has a key, or None for a message; the value as it was sent, which the services have
    accepted; and the value as it was stored, if that is at hand.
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
