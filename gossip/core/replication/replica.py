"""This node's copy of the data, which changes through local writes and entries from peers.

An entry from a peer is merged into memory immediately and written to the database later. A local
write is committed to the database first (see `local_writes`). `broadcast` explains how entries are
sent to peers.
"""

from collections.abc import Iterable, Iterator

from gossip.core.errors import Uncertainty
from gossip.core.health import Problem
from gossip.core.helpers.abbreviation import abbreviate
from gossip.core.helpers.bounded import BoundedDict
from gossip.core.machine.context import Context
from gossip.core.machine.effects import NotifyWatchers, StoreEntry
from gossip.core.machine.events import Restored
from gossip.core.machine.links import Link
from gossip.core.members.record import NodeKey
from gossip.core.replica.entries import MAX_VERSION, MAX_VERSION_LEAD, Entry
from gossip.core.replica.phases import Phase
from gossip.core.replica.state import size_of
from gossip.core.replication.expiry import Expiries
from gossip.core.replication.owned_keys import Owners
from gossip.core.replication.quota import Quota
from gossip.core.replication.tombstones import Tombstones
from gossip.core.spread.broadcast import Broadcaster
from gossip.core.verdicts.member_table import MemberTable
from gossip.core.wire.decoding import decode_entry

_FUTURE_KEYS = 1_000
"""The maximum number of keys with future versions that are tracked for the health check."""
_REJECTIONS = {
    "owner": "the key belongs to one node, and the update doesn't have that node's signature",
    "quota": "the storage quota is full. Raise GOSSIP_MAX_STATE_BYTES, or delete keys.",
    "version": f"`version` is more than {MAX_VERSION_LEAD // 86_400_000:,} days ahead",
}


class Replica:
    """Holds this node's data, and applies local writes, entries from peers and expiries to it."""

    def __init__(self, context: Context, table: MemberTable, key: NodeKey) -> None:
        self._context = context
        self._config = context.config
        self._table = table
        self._clocks = clocks = table.clocks
        self.owners = Owners(context, key)
        self.broadcaster = Broadcaster(
            context,
            "data",
            self._merge_from_peer,
            slice_entries=context.config.limits.slice_entries,
            forward_delay=0.0,
            members=table,
        )
        self._state = self.broadcaster.state
        self.quota = Quota(context, self._state)
        self.tombstones = Tombstones(context, self._state, clocks, self.quota)
        self.damaged: dict[str, None] = {}
        """Keys whose stored rows were damaged. Anti-entropy fetches them like missing keys."""
        self.last_updated = 0
        """When the last update was applied, as Unix time in milliseconds."""
        self._expiries = Expiries(context, self._state, clocks, self.publish)
        self._skew = int(context.config.max_clock_skew * 1000)
        """The largest tolerated difference between clocks, in milliseconds."""
        self._future = BoundedDict[str, int](_FUTURE_KEYS)
        """The keys whose versions, which are timestamps, were too far in the future on arrival.

        The health check warns about them. `_skew` is the tolerance.
        """

    # Start

    def restore(self, stored: Restored) -> None:
        """Load entries and tombstone hashes from the database, without validating them again."""
        self.tombstones.hashes.restore(stored.hashes, stored.signed)
        wall, before = self._context.now.wall, len(self._state)
        merged = self._state.merge_all(stored.entries)
        has_replaced = len(merged) > len(self._state) - before
        for entry in merged:
            if has_replaced or entry.expires_at is not None or entry.version > wall:
                self._count(entry, hidden=not entry.lasts(wall))
            else:
                # This is all that `_count` would do for most keys, and it is much faster.
                self._context.updates, self.last_updated = self._context.updates + 1, wall

    def start(self, damaged: Iterable[str]) -> None:
        """Restore the quota and the tombstone cutoff. Call this after all entries are restored."""
        self.damaged = {key: None for key in damaged if self._state.get(key) is None}
        self.quota.start()
        self._state.floor = self._context.sync_status.floor

    # Reads

    def get(self, key: str) -> Entry | None:
        """The entry of this key, which may be a tombstone."""
        return self._state.get(key)

    @property
    def complete(self) -> bool:
        """Whether this node has caught up, and isn't missing entries because of the quota."""
        return self._context.phase.caught_up and not self.quota.has_shortfall

    def why_key_may_exist(self, key: str | None) -> Uncertainty | None:
        """Return why this node can't tell whether a key exists, if it has no value for the key.

        Return `"damaged"` if the key's database row is damaged, or `"behind"` if the initial sync
        is under way (`Phase.catching_up`). Otherwise, return None. That includes the `PROVISIONAL`
        and `STALLED` phases, in which the node serves incomplete data.

        Pass None as the key to ask about a listing instead of a single key.
        """
        if key in self.damaged:
            return "damaged"
        return "behind" if self._context.phase.catching_up else None

    # Local writes

    def adopt(self, entries: Iterable[Entry]) -> None:
        """Merge local writes that have been committed, and push them to the peers.

        If a key occurs several times, watchers are notified only of its last change.
        """
        shown: dict[str, Entry] = {}
        ties: list[tuple[Entry, Entry]] = []
        links, hops = self._context.links.best(), self._table.full_hops()
        for entry in entries:
            held = self._state.get(entry.key)
            if self._state.merge(entry):
                if (change := self._note(entry, held)) is not None:
                    shown.pop(entry.key, None)
                    shown[entry.key] = change
                self.broadcaster.push(entry, links, hops)
                if held is not None and entry.ties(held):
                    ties.append((entry, held))
        for change in shown.values():
            self._context.emit(NotifyWatchers(change))
        for entry, held in ties:
            self._break_tie(entry, held)

    def tick(self) -> None:
        """Process expiries, old tombstones and the quota. Called once a second."""
        self._context.work(self._expiries.tick())
        self.tombstones.tick()
        self.quota.tick(cut_off=not self._context.links.best() and self._table.any_silent())

    # Entries from peers

    def _merge_from_peer(self, text: bytes, link: Link) -> tuple[Entry, bool, None]:
        entry = decode_entry(text, self._config.limits)
        held = self._state.get(entry.key)
        if entry.raw is None:
            entry = self.tombstones.renewed(entry, held)
        why = self.rejection_reason(entry, held)
        if why == "floor":
            self._keep_deleted(entry, held)
            self._context.refuse(why)
            return entry, False, None
        if why is None and entry.supersedes(held) and not self._fits(entry, held):
            why = "quota"
        if why is not None:
            self._context.reject(link, why, _REJECTIONS[why], entry.key)
            return entry, False, None
        new = self._apply(entry)
        if held is not None and entry.ties(held):
            self._break_tie(entry, held)
            new = new and self._state.get(entry.key) is entry
        return entry, new, None

    def _fits(self, entry: Entry, held: Entry | None) -> bool:
        return self.quota.try_admit(entry, size_of(entry) - size_of(held))

    def rejection_reason(self, entry: Entry, held: Entry | None) -> str | None:
        """Return the reason to reject a received or imported entry, or None. Ignore the quota.

        - `owner`: the key belongs to a node, and the entry doesn't have that node's signature.
        - `floor`: the entry is a tombstone that is old enough to be discarded, for a key that we
          don't have. Or it is a value that loses to a discarded tombstone.
        - `version`: the entry's version is too far in the future.
        """
        if self.owners.is_forged(entry, held):
            return "owner"
        if entry.raw is None:
            dropped = held is None and self.tombstones.is_dropped(entry)
        else:
            dropped = self._deleted_by(entry, held) is not None
        if dropped:
            return "floor"
        return "version" if entry.version > self.horizon else None

    def _deleted_by(self, value: Entry, held: Entry | None) -> Entry | None:
        """Return the discarded tombstone that shows that `value` was deleted, if there is one.

        Return None if `value` wouldn't replace our current entry, `held`, anyway.
        """
        tombstone = self.tombstones.hashes.covering(value)
        if tombstone is None or not value.supersedes(held):
            return None
        # Ignore an unsigned tombstone from before the cluster required signatures, because peers
        # would reject it if we published it again.
        return None if self.owners.is_forged(tombstone, value) else tombstone

    def _keep_deleted(self, entry: Entry, held: Entry | None) -> None:
        """Prevent a deleted key from coming back, after we have rejected a peer's entry for it.

        If `entry` is a tombstone that is too old to store, remember its hash. If `entry` is a value
        that was already deleted, publish the tombstone again, provided that it fits in the quota.
        """
        if entry.raw is None:
            # This tombstone is too old to store, so keep only its version and a hash of its key (a
            # signed tombstone is kept whole). A node that missed the delete may send us the old
            # value later, and we need this record to reject that value. The tombstone's sender has
            # a record too, but the outdated node may connect to us first.
            if self.tombstones.hashes.covering(entry) is None:
                self.tombstones.forget(entry)
            self.damaged.pop(entry.key, None)
        elif (tombstone := self._deleted_by(entry, held)) and self._fits(tombstone, held):
            self.publish(self.tombstones.renewed(tombstone, entry))

    def _break_tie(self, entry: Entry, other: Entry) -> None:
        # A legacy node ignores an entry whose version it already has, so it would keep the losing
        # value forever. Republish the winning entry with the next version. If several nodes do
        # this, they all create the same entry.
        if self._context.links.legacy():
            self.publish((entry if entry.supersedes(other) else other).raised_to(entry.version + 1))

    def _apply(self, entry: Entry) -> bool:
        """Merge and store an entry, and notify watchers. Return False if the entry isn't new."""
        context, held = self._context, self._state.get(entry.key)
        if not self._state.merge(entry):
            context.stats.entries_stale += 1
            return False
        context.stats.entries_applied += 1
        if entry.key not in self.damaged:
            self.tombstones.on_applied(entry, held)
        change = self._note(entry, held)
        context.emit(StoreEntry(entry, notified=change is not entry))
        if change is not None and change is not entry:
            context.emit(NotifyWatchers(change))
        return True

    def _note(self, entry: Entry, held: Entry | None) -> Entry | None:
        """Update the bookkeeping after `entry` has replaced `held`.

        Return the entry to report to watchers, or None if nothing has changed for them.
        """
        was_hidden = self._expiries.hides(entry.key)
        had_none = held is None or held.deleted
        # If we are still syncing or the key's database row was damaged, a watcher may have seen a
        # value that this node doesn't have. That watcher must be notified if the key is deleted.
        sure = self._context.phase is Phase.COMPLETE and entry.key not in self.damaged
        deleted = entry.raw is None
        expired = not (deleted or entry.lasts(self._context.now.wall))
        self._count(entry, hidden=expired)
        if expired:
            return None if had_none or was_hidden else entry.ended()
        # Don't report a tombstone that removed no value. Otherwise, a watcher that reacts to a
        # delete by deleting the same key would trigger itself for ever.
        return None if deleted and (was_hidden or (had_none and sure)) else entry

    def _count(self, entry: Entry, *, hidden: bool = False) -> None:
        key, wall = entry.key, self._context.now.wall
        self._context.updates += 1
        self.last_updated = wall
        self._expiries.add(entry, hidden=hidden)
        self.damaged.pop(key, None)
        if entry.version > wall + self._skew and not entry.deleted:
            self._future[key] = entry.version
        else:
            self._future.pop(key, None)

    @property
    def horizon(self) -> int:
        """The greatest version that we accept.

        It advances with the clock, so a later write can beat any version that we have accepted.
        """
        return self._context.now.wall + MAX_VERSION_LEAD

    def publish(self, entry: Entry) -> None:
        """Apply and push an entry that this node derived from another, such as an expiry tombstone.

        Other nodes may derive and publish the same entry independently.
        """
        entry = self.owners.sign(entry)
        if entry.version <= MAX_VERSION and self._apply(entry):
            self.broadcaster.push(entry, self._context.links.best(), self._table.full_hops())

    # Health

    def reasons(self) -> Iterator[str]:
        """Yield health warnings about the quota, damaged rows and versions in the future."""
        yield from self.quota.reasons()
        if self.damaged:
            keys = abbreviate(self.damaged)
            yield Problem.DAMAGED.reason(
                f"The stored data of {keys} is corrupt. Check the disk. If no peer has a copy of"
                " such a key, write the key again or delete it."
            )
        latest = max(self._context.now.wall, self._clocks.majority_time()) + self._skew
        if future := [key for key, version in self._future.items() if version > latest]:
            keys = abbreviate(future)
            yield Problem.FUTURE.reason(
                f"A node whose clock was far ahead wrote {keys}. Correct that clock, copy the"
                " values to new key names, and delete the old keys."
            )


def uncertainty_message(reason: str, key: str | None) -> str:
    """Return the error message that tells a client why this node may be missing a key."""
    if reason == "damaged":
        return f"the stored row of {key!r} is damaged, and no peer has replaced it yet"
    return "this node is still catching up with its cluster"
