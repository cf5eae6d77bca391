"""Keeps a node that was away from reviving keys whose deletes are forgotten.

Theory of operation. A store's *contact* is the time up to which it has received the deletes of its
cluster, and the cluster has received its deletes. The contact belongs to the data, not to the
clock:

- It advances by a finished comparison with a complete peer: to the time of the comparison if either
  store was up to date, else to the peer's contact.
- A new store takes the earliest contact among its peers, since it copies what they hold.
- Stores that were all away go on from the present after a while, and so does a store that never
  had a peer.

A store drops tombstones only up to its contact (`tombstones`). If a complete peer's floor is later
than our contact, the peer has dropped tombstones that we never saw. We then take all values up to
that floor out of the shared set, and catch up. Each key that a peer has returns to the set. The
rest was deleted, or was acknowledged here and never spread. Nobody can tell which, so these keys
stay *withheld*: a client of this node can read them, and no peer gets them until somebody writes
them again.

The store with the latest contact does not withhold. So one node serves the old entries, even if the
whole cluster was off.
"""

from collections.abc import Iterator

from gossip.core.abbreviation import abbreviate
from gossip.core.context import Context
from gossip.core.effects import ForgetEntry, NoticeKind
from gossip.core.members.clock_skew import Clocks
from gossip.core.replica.digests import Root, Stage
from gossip.core.replica.entries import Entry
from gossip.core.replica.state import StateMap
from gossip.core.replica.sync_status import ESTABLISHED

_STORE_EVERY = 60.0
"""Seconds between two stores of the contact."""
_MARGIN = 60_000
"""Milliseconds that a delete may need to reach all nodes. A contact of this age is up to date."""
_KEYS_PER_LINE = 20
"""Withheld keys in one line of the log."""


class ResurrectionGuard:
    """The contact of this node, and the keys that it withholds."""

    def __init__(self, context: Context, state: StateMap, clocks: Clocks) -> None:
        self._context = context
        self._state = state
        self._clocks = clocks
        self._grace = int(context.config.tombstone_grace * 1000)
        self._margin = min(_MARGIN, self._grace // 4)
        state.floor_lead = 2 * self._margin
        self.withheld: dict[str, Entry] = {}
        self.checking = False
        """Whether the withheld keys still include those that the peers have."""
        self.together = 0
        """See `SyncStatus`."""
        self._checked = 0
        """The highest floor that began a check."""
        self._back_for = 0
        """Ticks among peers since the contact is out of date. A suspended process counts none."""
        self._waited_enough = False
        """Whether we have waited long enough for a peer that is up to date."""
        self._next_store = 0.0

    def start(self) -> None:
        """Continue with what the last run stored."""
        sync_status = self._context.sync_status
        self._state.floor, self._state.contact = sync_status.floor, sync_status.contact or 0
        self.together = sync_status.together
        self._checked = sync_status.floor if sync_status.withheld else 0
        for entry in filter(None, map(self._state.get, sync_status.withheld)):
            # A later one was written just before the last run ended.
            if entry.version <= max(self._state.contact, sync_status.floor):
                self._withhold(entry)

    # The contact

    @property
    def synced_until(self) -> int:
        """The time up to which this store and its cluster certainly have each other's deletes."""
        return self._state.contact - self._margin

    @property
    def highest_floor(self) -> int:
        """The highest floor at which a peer with about our contact need not withhold keys."""
        return self.synced_until - self._margin

    def is_overdue(self, entry: Entry) -> bool:
        """Whether this is a tombstone that every peer should have by now."""
        return entry.value is None and entry.deleted_at < self._context.now.wall - self._margin

    def begin_contact(self) -> None:
        """Note that this store has met its cluster or founded one, unless it did so before."""
        if not self._state.contact:
            self._state.contact = self._clocks.majority_time()
            self.store()

    def met(self, theirs: Root) -> bool:
        """Note a peer whose entries we may pull. Returns whether our contact has gone back."""
        new = self.together < ESTABLISHED or not self._context.sync_status.complete
        self.together = self.together or 1
        ours = self._state.contact
        if not (new and theirs.contact) or self.was_away(theirs):
            return False
        if ours and theirs.contact >= self.synced_until:
            return False
        self._state.contact = theirs.contact
        self.store()
        return True

    def compared(self, theirs: Root, at: int) -> None:
        """Advance the contact by a comparison with a complete peer, which began at that time."""
        # Earlier releases state no contact.
        self._advance(theirs.contact or at, at)

    def _advance(self, theirs: int, at: int) -> None:
        wall, most = self._context.now.wall, self._clocks.majority_time()
        contact = max(self._state.contact, min(theirs, max(wall, most)))
        if self._waited_enough or contact >= at - self._margin:
            contact = max(contact, min(at, most))
        # A clock that was fast leaves a contact in the future. No single slow clock proves that.
        self._state.contact = min(contact, max(wall, self._clocks.peer_median()))

    def tick(self, *, in_touch: bool, expects_others: bool) -> None:
        """Count a second.

        `in_touch`: a peer with the state is responsive. `expects_others`: a known node is silent,
        and may have been running while we were away.
        """
        context, time = self._context, self._clocks.majority_time()
        if self.checking or not self._state.contact:
            return
        self.together = min(self.together + in_touch, ESTABLISHED)
        alone = context.sync_status.complete and not self.together
        outdated = self._state.contact < time - self._margin
        self._back_for = self._back_for + 1 if outdated and (in_touch or alone) else 0
        wait = max(ESTABLISHED, context.config.lost_for) if expects_others else ESTABLISHED
        self._waited_enough = self._back_for >= wait
        # Legacy nodes compare nothing, and forward the deletes that they get.
        if alone or (in_touch and context.links.legacy()):
            self._advance(0, time)
        stored = context.sync_status
        held = self._state.floor, len(self.withheld), bool(self.together)
        if context.now.monotonic >= self._next_store or held != (
            stored.floor,
            len(stored.withheld),
            bool(stored.together),
        ):
            self.store()

    # The check

    def was_away(self, theirs: Root | None) -> bool:
        """Whether this peer may hold values whose deletes we know to be forgotten."""
        floor = max(self._state.floor, self._checked)
        if theirs is None or not theirs.contact:
            return False
        return max(theirs.contact - self._margin, theirs.floor) < floor

    def may_resurrect(self, entry: Entry, theirs: Root | None) -> bool:
        """Whether a peer's value of a key that we lack may be a deleted one."""
        if entry.key in self.withheld and not self.is_vouched_by(theirs):
            return True
        old = entry.version <= max(self._state.floor, self._checked)
        return old and not entry.deleted and self.was_away(theirs)

    def is_vouched_by(self, root: Root | None) -> bool:
        """Whether the peer with this root can be trusted to hold no old deleted values.

        A peer that has not taken over the floor may have been away as well.
        """
        return root is None or root.floor >= self._checked

    def missed(self, theirs: Root) -> bool:
        """Begin a check if this peer forgot deletes that we never saw.

        Returns whether it did. The caller then has to catch up, and to call `checked`.
        """
        floor = theirs.floor
        if theirs.stage is not Stage.COMPLETE or not self._state.contact:
            return False
        # Our own floor may be beyond our contact, and so may that of a peer that has copied us.
        if floor <= max(self.synced_until, self._checked) or floor == self._state.floor:
            return False
        if floor > max(self._context.now.wall, self._clocks.peer_median()) - self._grace:
            # No sound node has such a floor.
            return False
        self.checking, self._checked = True, floor
        # Not in slices: the peer's next frame may ask for these entries.
        for entry in self._state.entries():
            if entry.version <= floor and not entry.deleted:
                self._withhold(entry)
        return True

    def _withhold(self, entry: Entry) -> None:
        self._state.forget(entry)
        self.withheld[entry.key] = entry

    def checked(self) -> None:
        """Note that we have caught up: log the keys that no peer has."""
        if self.checking:
            self.checking = False
            keys = self.kept()
            for first in range(0, len(keys), _KEYS_PER_LINE):
                named = ", ".join(map(repr, keys[first : first + _KEYS_PER_LINE]))
                self._context.notice(NoticeKind.KEYS_WITHHELD, f"{len(keys)} keys", named)
        self.store()

    def store(self) -> None:
        """Store the contact, the floor and the withheld keys. A check cut short begins anew."""
        if self.checking:
            return
        self._next_store = self._context.now.monotonic + _STORE_EVERY
        certain = self._clocks.confirmed_time()
        for expired in [each for each in self.withheld.values() if not each.lasts(certain)]:
            self._context.emit(ForgetEntry(self.withheld.pop(expired.key)))
        self._context.remember(
            together=self.together,
            contact=self._state.contact or None,
            floor=self._state.floor,
            withheld=tuple(self.withheld),
        )

    def kept(self) -> list[str]:
        """The withheld keys that no peer has, and that have not expired."""
        entries = () if self.checking else self.withheld.values()
        return [entry.key for entry in entries if entry.lasts(self._context.now.wall)]

    def reasons(self) -> Iterator[str]:
        """The health reason about withheld keys."""
        if keys := self.kept():
            yield (
                f"withheld: {abbreviate(keys)}: the cluster may have deleted them while this node"
                " was away, and no peer has them; write each again to keep it, or delete it"
            )
