"""The rows of native nodes that left or were forgotten, and are no longer listed.

They stay for three days. If a node was asleep or cut off meanwhile, its older rows cannot bring
these members back as lost.
"""

from heapq import nsmallest

from gossip.core.context import Context
from gossip.core.members.member import Verdict, record_of, verdict_of
from gossip.core.members.record import PeerRecord
from gossip.core.replica.entries import Entry
from gossip.core.replica.state import StateMap


class UnlistedRows(dict[str, Entry]):
    """The unlisted rows by node id. They also stay in `rows`, which anti-entropy compares."""

    def __init__(self, context: Context, rows: StateMap) -> None:
        self._context = context
        self._rows = rows

    def discard(self, row: Entry) -> None:
        """Remove a row from the member table altogether."""
        del self[row.key]
        self._rows.forget(row)

    def discard_surplus(self) -> None:
        """Discard the rows beyond `Limits.gone`, those that expire first.

        If several end together, all nodes choose the same. Otherwise they would exchange them for
        ever.
        """
        if (surplus := len(self) - self._context.config.limits.gone) <= 0:
            return
        for row in nsmallest(surplus, self.values(), key=lambda it: (it.expires_at or 0, it.key)):
            self.discard(row)

    def absent(self) -> list[PeerRecord]:
        """The records of the nodes that left gracefully, ordered by id: they may return."""
        return [record_of(row) for _, row in sorted(self.items()) if self._is_absent(row)]

    def count_absent(self) -> int:
        """The length of `absent`, without decoding a row."""
        return sum(map(self._is_absent, self.values()))

    def _is_absent(self, row: Entry) -> bool:
        return verdict_of(row) is Verdict.ALIVE and not self._context.rules.expels(row.key)
