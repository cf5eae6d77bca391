"""The writes of this node's clients.

Each request is a batch of one or more writes. Each write creates at most one entry. If any write is
rejected, the whole batch is rejected. The entries are committed to the database together. Only then
are they merged into memory, pushed to peers and acknowledged, all while handling a single event. A
batch that needs copies on other nodes is acknowledged later (see `copies`).

A write always wins against the entry that it replaces, because it is given a higher version
regardless of the clock. So an entry with a version in the future can be overwritten like any other,
and an existing version never has to be corrected because of a wrong clock. An imported entry keeps
its own version instead.

An unconditional delete normally writes a tombstone even if the key has no value on this node,
because an earlier write may still be on its way from another node. The reply omits that tombstone,
which tells the client that the key was missing. No tombstone is written if this node may not write
the key. If the quota has no room for the tombstone, the batch is rejected.
"""

from collections.abc import Iterable

import msgspec

from gossip.core.errors import WriteRefused
from gossip.core.machine.context import Context
from gossip.core.machine.effects import Commit, Reply
from gossip.core.machine.events import KEEP_EXPIRY, KeyWrite, RequestId, WriteRequested
from gossip.core.replica.conditions import Absent, All, Condition
from gossip.core.replica.entries import Entry
from gossip.core.replica.state import size_of
from gossip.core.replication.copies import CopyRequests
from gossip.core.replication.owned_keys import forgery
from gossip.core.replication.quota import QUOTA_TOO_SMALL
from gossip.core.replication.replica import Replica, uncertainty_message
from gossip.core.roster.clock_skew import Clocks

_NEW_ONLY = (Absent(), All((Absent(),)))
"""The `only_if` conditions that mean "write only if the key has no value"."""


class _Batch(msgspec.Struct):
    """Writes that wait for their commit."""

    began: float
    """When the batch was accepted, in monotonic seconds."""
    entries: list[Entry] = []
    results: list[Entry] = []
    """The entries that the client receives in the reply."""
    growth: int = 0
    """How many bytes the batch's values and imported entries add to the node's data."""
    tombstone_growth: int = 0
    """The bytes of tombstones that the batch adds by deleting keys that this node doesn't have."""


class LocalWrites:
    """Validates local writes, and keeps them until their commit ends."""

    def __init__(
        self, context: Context, replica: Replica, clocks: Clocks, copies: CopyRequests
    ) -> None:
        self._context = context
        self._replica = replica
        self._state = replica.broadcaster.state
        self._clocks = clocks
        self._copies = copies
        self._pending: dict[RequestId, _Batch] = {}
        self._pending_keys: dict[str, Entry] = {}
        """For each key, the winning entry among those that are waiting to be committed."""
        self._pending_entries = 0
        self._pending_growth = 0
        self._pending_tombstone_growth = 0

    def begin(self, event: WriteRequested) -> None:
        """Validate a batch of writes, and request its commit.

        `committed` or `failed` handles the result. Reply immediately instead if the batch is
        rejected, or if it changes nothing and needs no copies.
        """
        request, plain = event.request, event.copies == 1
        try:
            batch = self._new_batch(event)
            entries = tuple(batch.entries)
            stored = entries if plain else self._copies.admit(event, entries, tuple(batch.results))
        except WriteRefused as refusal:
            self._refuse(request, refusal)
            return
        if plain and not entries:
            self._context.emit(Reply(request))
            return
        self._pending[request] = batch
        self._pending_entries += len(entries)
        self._pending_growth += batch.growth
        self._pending_tombstone_growth += batch.tombstone_growth
        for entry in entries:
            if entry.supersedes(self._pending_keys.get(entry.key)):
                self._pending_keys[entry.key] = entry
        self._context.emit(Commit(request, stored))

    def committed(self, requests: Iterable[RequestId]) -> None:
        """Merge, push and acknowledge batches that are durable, in the order of the commits."""
        batches = {each: self._settle(each) for each in requests if each in self._pending}
        self._replica.adopt([entry for batch in batches.values() for entry in batch.entries])
        for request, batch in batches.items():
            self._context.stats.writes += len(batch.entries)
            if not self._copies.committed(request):
                self._context.emit(Reply(request, tuple(batch.results)))

    def failed(self, requests: Iterable[RequestId], detail: str) -> None:
        """Reject batches whose commit failed. Their entries are neither merged nor pushed."""
        for request in requests:
            if request in self._pending:
                self._settle(request)
                self._copies.failed(request)
                self._refuse(request, WriteRefused("journal", detail))

    def _settle(self, request: RequestId) -> _Batch:
        batch = self._pending.pop(request)
        self._replica.broadcaster.pacer.committed(self._context.now.monotonic - batch.began)
        self._pending_entries -= len(batch.entries)
        self._pending_growth -= batch.growth
        self._pending_tombstone_growth -= batch.tombstone_growth
        for entry in batch.entries:
            if self._pending_keys.get(entry.key) is entry:
                del self._pending_keys[entry.key]
        return batch

    def _refuse(self, request: RequestId, refusal: WriteRefused) -> None:
        self._context.stats.writes_refused += 1
        self._context.emit(Reply(request, (), refusal.reason, str(refusal), refusal.key))

    # Validation. These methods raise `WriteRefused` to reject a batch. They change no stored data.

    def _new_batch(self, event: WriteRequested) -> _Batch:
        self._check_node(len(event.writes))
        # Our clock may differ from the time that most nodes agree on. Use the earlier of the two
        # times to check whether a key has expired, and the later one to set a new expiry. That way,
        # neither our leases nor those of other nodes end early.
        earlier, later = sorted((self._context.now.wall, self._clocks.majority_time()))
        batch = _Batch(self._context.now.monotonic)
        for write in event.writes:
            held = self._latest(write.key)
            if isinstance(write, Entry):
                if (entry := self._imported(write)) is not None:
                    self._add(batch, entry, size_of(entry) - size_of(held))
                continue
            if write.only_if is not None:
                self._check_condition(write.key, write.only_if, held, earlier)
            if write.skip_absent and self._is_absent(write.key, held, earlier):
                self._add_missing_key(batch, write, held, later)
            elif write.skip_absent and held is None and write.key not in self._replica.damaged:
                self._add_unknown_key(batch, self._written(write, held, later))
            else:
                entry = self._written(write, held, later)
                # The quota never refuses the delete of a key that this node has.
                self._add(batch, entry, 0 if entry.deleted else size_of(entry) - size_of(held))
        return batch

    def _add(self, batch: _Batch, entry: Entry, growth: int) -> None:
        """Add an entry to the batch and its reply. Raise `WriteRefused` if it exceeds the quota."""
        self._replica.quota.check_write(entry.key, growth, self._pending_growth + batch.growth)
        batch.growth += max(0, growth)
        batch.entries.append(entry)
        batch.results.append(entry)

    def _add_missing_key(
        self, batch: _Batch, delete: KeyWrite, held: Entry | None, later: int
    ) -> None:
        """Handle a request to delete a key that has no value on this node.

        This may add a tombstone to the batch. The reply omits the tombstone, which tells the client
        that the key was missing.
        """
        # Write a tombstone only if the delete is unconditional, and we may write this key. Peers
        # that verify signatures would reject our tombstone for another node's key.
        if delete.only_if is not None or not self._replica.owners.may_write(delete.key):
            return
        tombstone = self._written(delete, held, later)
        # A tombstone that replaces an older tombstone or an expired value needs no more room.
        if held is None:
            self._reserve_room(batch, tombstone)
        batch.entries.append(tombstone)

    def _add_unknown_key(self, batch: _Batch, tombstone: Entry) -> None:
        """Add a tombstone for a key that we don't have, when our copy of the data is incomplete."""
        self._reserve_room(batch, tombstone)
        self._add(batch, tombstone, 0)

    def _reserve_room(self, batch: _Batch, tombstone: Entry) -> None:
        """Reserve quota for the tombstone of a missing key, or raise `WriteRefused`."""
        batch.tombstone_growth += size_of(tombstone)
        growth = self._pending_tombstone_growth + batch.tombstone_growth
        self._replica.quota.check_missing_key(tombstone.key, growth)

    def _check_node(self, count: int) -> None:
        if self._context.stopping:
            raise WriteRefused("stopping", "the node is stopping")
        if self._clocks.is_skewed():
            raise WriteRefused("clock", "this node's clock differs too much from its peers' clocks")
        if self._pending_entries + count > self._context.config.limits.pending_writes:
            raise WriteRefused("overloaded", "too many writes are waiting to be saved")

    def _latest(self, key: str) -> Entry | None:
        """Return the entry that the key will have once all pending writes are committed."""
        held, pending = self._replica.get(key), self._pending_keys.get(key)
        return pending if pending is not None and pending.supersedes(held) else held

    def _imported(self, entry: Entry) -> Entry | None:
        """Return an imported entry if it should be stored, or None if it is outdated.

        The entry isn't compared with pending writes, because their commits may still fail.
        """
        key, held = entry.key, self._replica.get(entry.key)
        if not entry.supersedes(held):
            return None
        match self._replica.rejection_reason(entry, held):
            case "owner":
                raise forgery(key)
            case "version":
                raise WriteRefused("clock", f"the version of {key!r} is too far ahead", key)
            case "floor":
                return None
        return entry

    def _written(self, write: KeyWrite, held: Entry | None, later: int) -> Entry:
        key, owners = write.key, self._replica.owners
        if not owners.may_write(key):
            raise WriteRefused("owner", f"{key!r} belongs to the node whose id is in it", key)
        version = max(later, self._version_above(held))
        if version > self._replica.horizon:
            # Peers would reject a version this far in the future, so reject the write here.
            why = "the stored version is too far ahead of this node's clock"
            raise WriteRefused("clock", why, key)
        if write.lifetime == KEEP_EXPIRY:
            expires_at = None if held is None else held.expires_at
        else:
            expires_at = None if write.lifetime is None else later + write.lifetime
        origin = self._context.config.node_id
        return owners.sign(Entry(key, version, write.raw, expires_at, later, origin))

    def _check_condition(self, key: str, only_if: Condition, held: Entry | None, wall: int) -> None:
        if reason := self._replica.why_key_may_exist(key):
            raise WriteRefused(reason, uncertainty_message(reason, key), key)
        if self._replica.quota.has_shortfall:
            raise WriteRefused("behind", QUOTA_TOO_SMALL, key)
        if not self._context.phase.caught_up:
            raise WriteRefused("behind", "this node hasn't caught up with its cluster", key)
        if not only_if.holds(held, wall):
            why = "has a value" if only_if in _NEW_ONLY else "does not have the expected version"
            raise WriteRefused("condition", f"{key!r} {why}", key)

    def _is_absent(self, key: str, latest: Entry | None, wall: int) -> bool:
        """Return whether the key has no value, both now and after the pending commits."""
        if not (Absent().holds(latest, wall) and Absent().holds(self._replica.get(key), wall)):
            return False
        reason = self._replica.why_key_may_exist(key)
        if reason == "behind":
            raise WriteRefused(reason, uncertainty_message(reason, key), key)
        # Return False in two more cases, so that the delete goes ahead. If the key's database row
        # is damaged and no peer has a copy, a delete is how an operator clears the damage. If our
        # data is incomplete, other nodes may have the key, so the delete must reach them.
        return reason is None and self._replica.complete

    def _version_above(self, held: Entry | None) -> int:
        """Return the lowest version with which a new write safely replaces the entry `held`.

        Other nodes may raise the version of `held` by one to resolve a tie. If `held` expires, its
        tombstone's version is one higher again. The result exceeds both of those versions, and also
        the versions of discarded tombstones, which are at most `floor`.
        """
        if held is None:
            return self._state.floor + 2
        return max(self._state.floor, held.version) + (2 if held.expires_at is None else 3)
