"""Member table entries (rows) of nodes that left or were forgotten, and are hidden from users.

These rows are kept until they expire, normally after `lost_for` (three days), unless there are more
than `Limits.gone` of them. A node that was suspended or cut off may have missed a member's
departure, and still gossip an older row for that member. The newer row kept here stops the member
from reappearing as lost.

The row of a suspected or lost member is also kept here if the member isn't listed, for example
because the members file excludes it.
"""

from heapq import nsmallest

from gossip.core.machine.context import Context
from gossip.core.members.record import PeerRecord
from gossip.core.replica.entries import Entry
from gossip.core.replica.state import StateMap
from gossip.core.roster.member import Verdict, record_of, verdict_of


class UnlistedRows(dict[str, Entry]):
    """The rows of departed or forgotten members that users no longer see, by node ID.

    These rows also stay in the replicated table, `rows`, so anti-entropy still compares them.
    """

    def __init__(self, context: Context, rows: StateMap) -> None:
        self._context = context
        self._rows = rows

    def discard(self, row: Entry) -> None:
        """Remove a row from the member table altogether."""
        del self[row.key]
        self._rows.forget(row)

    def discard_surplus(self) -> None:
        """Enforce `Limits.gone` by discarding the rows that expire soonest.

        Break ties by node ID, so that all nodes discard the same rows. Otherwise, anti-entropy
        would keep exchanging those rows forever.
        """
        if (surplus := len(self) - self._context.config.limits.gone) <= 0:
            return
        for row in nsmallest(surplus, self.values(), key=lambda it: (it.expires_at or 0, it.key)):
            self.discard(row)

    def absent(self) -> list[PeerRecord]:
        """Return the records of nodes that left gracefully and may return, ordered by ID."""
        return [record_of(row) for _, row in sorted(self.items()) if self._is_absent(row)]

    def count_absent(self) -> int:
        """Count the nodes that left gracefully and may return, without decoding their records."""
        return sum(map(self._is_absent, self.values()))

    def _is_absent(self, row: Entry) -> bool:
        return verdict_of(row) is Verdict.ALIVE and not self._context.rules.expels(row.key)
