"""Garbage collection of tombstones: discards old tombstones when there are too many.

A key is only ever removed by a delete or an expiry, never because a peer doesn't have it. So a node
must still recognize a deleted value after discarding the tombstone, and it keeps a hash for that
purpose (`tombstone_hashes`). See "Tombstone garbage collection" in docs/internals/protocol.md.

A tombstone is never discarded during its grace period. After that, the node keeps as many of the
newest tombstones as the limits allow. The *floor*, or garbage collection watermark, is the time of
the newest discarded tombstone. Nodes send it with their root hash. A node that accepts a peer's
higher floor discards the same tombstones, so that both keep equal sets. A node chooses a new floor
only after it has finished its initial sync.

Old tombstones are found by periodically scanning all entries in time slices, which avoids the need
for an index of tombstones.

If a peer later offers an older value for a discarded tombstone's key, the node recreates the
tombstone from the hash and publishes it. The recreated tombstone has its original version, so it
can't overwrite a newer write. The number of hashes is limited, and a node drops stored hashes that
fail their checksum, so a deleted key can come back. An old tombstone that deletes a value is
*renewed*, which starts a new grace period (see `renewed`).

Nodes can't renew or recreate a signed tombstone, because only the key's owner could sign it again.
When a node discards a signed tombstone from its data, it therefore keeps a complete copy instead of
a hash. Like the hashes, these copies don't count towards the root hash.

A node ignores a peer's floor if adopting it would discard tombstones before their grace period
ends, according to the majority time, or if that peer is still catching up.
"""

from collections.abc import Iterator
from itertools import islice

import msgspec

from gossip.core.machine.context import Context
from gossip.core.machine.effects import ForgetEntry, NoticeKind
from gossip.core.replica.entries import Entry
from gossip.core.replica.state import StateMap, size_of
from gossip.core.replica.tombstone_hashes import COST, TombstoneHashes
from gossip.core.replication.quota import Quota
from gossip.core.roster.clock_skew import Clocks

_SCAN_BATCH_SIZE = 5_000
"""The number of entries to scan in one time slice, which takes a few milliseconds."""
_DROP_BATCH_SIZE = 500
"""The number of tombstones to discard in one time slice, which takes a few milliseconds."""
_KEPT_FRACTION = 0.9
"""Garbage collection reduces old tombstones to this fraction of their limit, so that the next few
scans have nothing to discard.
"""
_LINGER = 10.0
"""The maximum seconds until the next garbage collection scan, after we apply a tombstone that is
already old enough to discard. Until that scan, peers that still have the deleted value can pull the
tombstone.
"""
_KEYS_PER_LINE = 20
"""The maximum number of keys to list in one `old_keys_spread` log line."""


class Tombstones:
    """Discards old tombstones that exceed the limits, and remembers their hashes.

    The *floor* is the garbage collection watermark: the time of the newest discarded tombstone.
    """

    def __init__(self, context: Context, state: StateMap, clocks: Clocks, quota: Quota) -> None:
        self._quota = quota
        self._context = context
        self._state = state
        self._clocks = clocks
        most = min(context.config.limits.tombstone_hashes, quota.for_old_tombstones // COST)
        self.hashes = TombstoneHashes(most)
        self._grace = int(context.config.tombstone_grace * 1000)
        self._every = int(context.config.tombstone_look * 1000)
        self._next_scan = 0.0
        """When the next scan for old tombstones is due, in monotonic seconds."""
        self._old_keys: list[str] = []
        """Received keys to warn about in the log. Their values predate tombstones that were already
        discarded, so they may be deleted keys that have come back.
        """

    @property
    def _latest(self) -> int:
        """The Unix time in milliseconds up to which tombstones have passed their grace period.

        It advances in steps of one scan interval, at the same moments on all nodes whose clocks
        agree. This prevents one node from bringing back tombstones that another has discarded.
        """
        return self._context.now.wall // self._every * self._every - self._grace

    @property
    def _safe_cutoff(self) -> int:
        """The time up to which tombstones have passed their grace period on most nodes' clocks."""
        return self._clocks.majority_time() - self._grace

    def _is_over(self, entry: Entry) -> bool:
        """Whether the entry is a tombstone whose grace period has ended."""
        return entry.raw is None and entry.deleted_at <= self._latest

    def is_dropped(self, entry: Entry) -> bool:
        """Whether the entry is a tombstone that is old enough to discard.

        Its grace period must be over, and it must be no newer than the garbage collection cutoff.
        """
        return self._is_over(entry) and entry.deleted_at <= self._state.floor

    def on_peer_root(self, floor: int) -> None:
        """Advance our garbage collection cutoff to `floor`, the cutoff that a peer has reported.

        Tombstones up to that time will be discarded, so ignore a cutoff that would shorten their
        grace period. Check this against the time that most nodes agree on, because our own clock
        may be slow. A node with a slow clock needs the cutoff to give its writes higher versions
        than the discarded tombstones.

        Call this only for a fully synced peer.
        """
        if self._state.floor < floor <= self._safe_cutoff:
            self._raise_floor(floor)
            self._next_scan = self._context.now.monotonic

    def _raise_floor(self, floor: int) -> None:
        if floor > self._state.floor:
            self._state.floor = floor
            self._context.remember(floor=floor)

    def renewed(self, tombstone: Entry, value: Entry | None) -> Entry:
        """Restart the grace period of an old tombstone that is about to delete a live value.

        If the value still existed, other nodes may have it too. Nodes that joined after the delete
        have no record of it, so the tombstone must stay long enough to reach them.

        Return a copy of the tombstone, stamped with the current time that most nodes agree on.
        Return the original if it needs no renewal or is signed, or if tombstones already use too
        much of the quota.
        """
        # A signed tombstone can't be renewed, because the signature covers the timestamp.
        if value is None or not self._is_over(tombstone) or tombstone.signature is not None:
            return tombstone
        # Limit renewals. A renewed tombstone can't be discarded for a whole grace period, so a
        # large number of them could fill the quota on every node.
        if self._state.tombstone_size >= self._quota.for_old_tombstones:
            return tombstone
        now = self._clocks.majority_time()
        return msgspec.structs.replace(tombstone, timestamp=now) if value.lasts(now) else tombstone

    def on_applied(self, entry: Entry, held: Entry | None) -> None:
        """Handle a newly applied entry if it is older than the garbage collection cutoff.

        If the entry is a tombstone that can be discarded, schedule a scan soon. If it is a value
        for a key that we didn't have, queue a warning, because a deleted key may have come back.

        This isn't called for local writes, for entries that are loaded from the database, or for
        keys whose rows were damaged.
        """
        now, wall = self._context.now
        if entry.version > self._state.floor:
            return
        if self.is_dropped(entry):
            # Scan again soon. Peers that don't have the key reject this old tombstone, so our data
            # differs from theirs until we discard it too.
            self._next_scan = min(self._next_scan, now + _LINGER)
        elif held is None and entry.lasts(wall):
            self._old_keys.append(entry.key)

    def forget(self, tombstone: Entry) -> None:
        """Remember a tombstone's hash, and replace the tombstone with the hash in the database.

        This doesn't remove the tombstone from the data in memory. `StateMap.forget` does that.
        """
        self.hashes.add(tombstone)
        self._context.emit(ForgetEntry(tombstone))

    def tick(self) -> None:
        """Log received keys that may have been deleted, and start garbage collection if due."""
        self.log_old_keys()
        now, wall = self._context.now
        if now >= self._next_scan:
            self._next_scan = now + (self._every - wall % self._every) / 1000
            self._context.work(self._drop_old())

    def log_old_keys(self) -> None:
        """Warn about received keys that are so old that we may have forgotten their deletion."""
        keys, self._old_keys = self._old_keys, []
        for first in range(0, len(keys), _KEYS_PER_LINE):
            named = ", ".join(map(repr, keys[first : first + _KEYS_PER_LINE]))
            detail = (
                f"{named}: a peer sent these keys, which are so old that this node can't tell"
                " whether they were deleted. If you had deleted any of them, delete it again."
            )
            self._context.notice(NoticeKind.OLD_KEYS_SPREAD, f"{len(keys)} keys", detail)

    def _drop_old(self) -> Iterator[None]:
        entries, old = self._state.entries(), list[Entry]()
        while scanned := list(islice(entries, _SCAN_BATCH_SIZE)):
            old += filter(self._is_over, scanned)
            yield
        certain, state = self._safe_cutoff, self._state
        # Oldest first, because `TombstoneHashes` evicts in the order of insertion.
        old = sorted((it for it in old if it.deleted_at <= certain), key=lambda it: it.deleted_at)
        if old and self._context.sync_status.complete:
            self._raise_floor(self._needed_floor(old))
        surplus = (tombstone for tombstone in old if tombstone.deleted_at <= state.floor)
        while dropped := list(islice(surplus, _DROP_BATCH_SIZE)):
            for tombstone in filter(state.forget, dropped):
                self._context.stats.tombstones_dropped += 1
                self.forget(tombstone)
            yield

    def _needed_floor(self, old: list[Entry]) -> int:
        """Return the time up to which tombstones must be discarded so that the rest fit the limits.

        `old` must be sorted oldest first. Return 0 if all of its tombstones already fit.
        """
        fitting = len(old) * self._quota.for_old_tombstones // sum(map(size_of, old))
        most = min(self._context.config.limits.tombstones, fitting)
        return old[-int(most * _KEPT_FRACTION) - 1].deleted_at if len(old) > most else 0
