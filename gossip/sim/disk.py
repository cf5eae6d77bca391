"""A simulated disk, which outlives its process, and the journal that writes to it.

A commit becomes durable after one simulated fsync. Commits that arrive in the meantime share the
next fsync. Entries from peers are buffered and written later (write-behind), so they are lost if
the process dies first.

If an fsync fails, the commit is *in doubt*: it may or may not be on disk. The journal retries that
commit until the disk works again, and rejects later commits in the meantime.
"""

import random
from collections.abc import Callable

import msgspec
from msgspec.structs import replace

from gossip.core.machine.effects import Commit, StoreSyncStatus
from gossip.core.machine.events import CommitFailed, Committed, Event, Restored, SyncStatusStored
from gossip.core.members.record import PeerRecord
from gossip.core.replica.entries import Entry
from gossip.core.replica.sync_status import NEW, SyncStatus
from gossip.core.replica.tombstone_hashes import record_of
from gossip.sim.conditions import Conditions
from gossip.sim.scheduler import Scheduler

_FAILURE = "the disk is failing"
_RETRY_DELAY = 0.5
"""Seconds between retries of a commit whose fsync failed."""


class Disk(msgspec.Struct):
    """The data that one host keeps across restarts."""

    entries: dict[str, Entry] = msgspec.field(default_factory=dict)
    peers: dict[str, PeerRecord] = msgspec.field(default_factory=dict)
    incarnation: int = 0
    sync_status: SyncStatus = NEW
    damaged: set[str] = msgspec.field(default_factory=set)
    """The keys whose rows were found corrupt and removed at startup, until they are rewritten."""
    dropped: list[Entry] = msgspec.field(default_factory=list)
    """The discarded tombstones whose hashes are stored on this disk, oldest first."""
    failing: bool = False
    """Whether the disk is full, read-only or missing. Commits then fail, and buffered writes are
    retried later.
    """
    unsynced: bool = False
    """Whether fsync fails, so that the outcome of a commit is unknown."""

    def copy(self) -> Disk:
        """Return a backup."""
        return Disk(
            dict(self.entries),
            dict(self.peers),
            self.incarnation,
            self.sync_status,
            set(self.damaged),
            list(self.dropped),
        )

    def damage(self, key: str, rng: random.Random) -> None:
        """Corrupt a row by flipping a bit of its version or value, without updating its hashes."""
        entry = self.entries[key]
        entry = replace(entry, _hashes=entry.hashes())
        if entry.raw is None or rng.random() < 0.5:
            self.entries[key] = replace(entry, version=entry.version ^ 1 << rng.randrange(48))
        else:
            value = bytearray(entry.raw)
            value[len(value) // 2] ^= 1
            self.entries[key] = replace(entry, raw=value.take_bytes())

    def load(self) -> Restored:
        """Remove the corrupt rows, and return the intact entries and the tombstone hashes."""
        for key, entry in list(self.entries.items()):
            if replace(entry, _hashes=None).hash != entry.hash:
                del self.entries[key]
                self.damaged.add(key)
        hashes = b"".join(record_of(each) for each in self.dropped if each.signature is None)
        signed = tuple(each for each in self.dropped if each.signature is not None)
        return Restored(tuple(self.entries.values()), hashes, signed)

    def upsert(self, entry: Entry) -> None:
        """Store this entry if it wins against the stored entry for its key."""
        if entry.supersedes(self.entries.get(entry.key)):
            self.entries[entry.key] = entry
            self.damaged.discard(entry.key)

    def holds(self, entry: Entry) -> bool:
        """Return whether this entry, or one that supersedes it, is durable."""
        stored = self.entries.get(entry.key)
        return stored is not None and not entry.supersedes(stored)


class SimJournal:
    """The journal of one process. It reports results as events, until the process ends."""

    def __init__(
        self,
        disk: Disk,
        scheduler: Scheduler,
        conditions: Conditions,
        report: Callable[[Event], None],
    ) -> None:
        self._disk = disk
        self._scheduler = scheduler
        self._conditions = conditions
        self._report = report
        self._waiting: list[Commit] = []
        self._writing: list[Commit] = []
        self._behind_entries: dict[str, Entry] = {}
        self._behind_forgotten: dict[str, Entry] = {}
        self._behind_peers: dict[str, PeerRecord | None] = {}
        self._behind_sync_status: SyncStatus | None = None
        self._behind_due = False
        self._in_doubt = False
        self._open = True

    def commit(self, effect: Commit) -> None:
        """Make a local write durable, and report `Committed` or `CommitFailed`."""
        self._waiting.append(effect)
        if not self._writing:
            self._begin()

    def store_entry(self, entry: Entry) -> None:
        """Buffer an entry to be written later. Only the winning entry for each key is kept."""
        if entry.supersedes(self._behind_entries.get(entry.key)):
            self._behind_entries[entry.key] = entry
        if not entry.supersedes(self._behind_forgotten.get(entry.key)):
            del self._behind_forgotten[entry.key]
        self._schedule_behind()

    def forget_entry(self, tombstone: Entry) -> None:
        """Schedule replacing this tombstone with its hash. A newer entry for the key is kept."""
        self._behind_forgotten[tombstone.key] = tombstone
        self._schedule_behind()

    def store_peer(self, node_id: str, peer: PeerRecord | None) -> None:
        """Schedule storing this member, or deleting it if `peer` is None."""
        self._behind_peers[node_id] = peer
        self._schedule_behind()

    def store_sync_status(self, effect: StoreSyncStatus) -> None:
        """Store the sync status after the buffered entries, and then report `SyncStatusStored`.

        If this is called again before the write, only the later status is stored.
        """
        self._behind_sync_status = effect.sync_status
        self._schedule_behind()

    def crash(self, rng: random.Random) -> None:
        """Discard all pending writes. A commit in progress may or may not reach the disk."""
        self._open = False
        if self._writing and rng.random() < 0.5:
            self._apply(self._writing)

    def close(self) -> None:
        """Write the pending commits and buffered changes. A disk fault can prevent either."""
        self._open = False
        self._apply(self._writing + self._waiting)
        self._write_behind()

    def _begin(self) -> None:
        self._writing, self._waiting = self._waiting, []
        self._scheduler.after(self._conditions.fsync, self._synced)

    def _synced(self) -> None:
        if not self._open:
            return
        self._in_doubt = self._disk.unsynced or (self._in_doubt and self._disk.failing)
        if self._in_doubt:
            self._scheduler.after(_RETRY_DELAY, self._synced)
            later, self._waiting = self._waiting, []
            if later:
                self._report(CommitFailed(tuple(effect.request for effect in later), _FAILURE))
            return
        group, self._writing = self._writing, []
        requests = tuple(effect.request for effect in group)
        if self._disk.failing:
            self._report(CommitFailed(requests, _FAILURE))
        else:
            self._apply(group)
            self._report(Committed(requests))
        # A callback may already have started the next commit, so check `_writing` again.
        if self._waiting and not self._writing:
            self._begin()

    def _apply(self, group: list[Commit]) -> None:
        if self._disk.failing:
            return
        for effect in group:
            for entry in effect.entries:
                self._disk.upsert(entry)

    def _schedule_behind(self) -> None:
        if not self._behind_due:
            self._behind_due = True
            self._scheduler.after(self._conditions.write_behind, self._behind)

    def _behind(self) -> None:
        self._behind_due = False
        if self._open:
            self._write_behind()

    def _write_behind(self) -> None:
        if self._disk.failing or self._disk.unsynced:
            if self._open:
                self._schedule_behind()
            return
        for entry in self._behind_entries.values():
            self._disk.upsert(entry)
        self._behind_entries.clear()
        for key, tombstone in self._behind_forgotten.items():
            if self._disk.holds(tombstone) and self._disk.entries[key] == tombstone:
                del self._disk.entries[key]
            self._disk.dropped.append(tombstone)
            self._disk.damaged.discard(key)
        self._behind_forgotten.clear()
        for node_id, peer in self._behind_peers.items():
            if peer is None:
                self._disk.peers.pop(node_id, None)
            else:
                self._disk.peers[node_id] = peer
        self._behind_peers.clear()
        if self._behind_sync_status is not None:
            self._disk.sync_status, self._behind_sync_status = self._behind_sync_status, None
            if self._open:
                self._report(SyncStatusStored(self._disk.sync_status))
