"""The journal's write-behind queue, which holds the latest change to each key and member."""

from collections.abc import Callable, Iterable
from itertools import islice
from typing import NamedTuple

from gossip.core.members.record import PeerRecord
from gossip.core.replica.entries import Entry
from gossip.core.replica.sync_status import SyncStatus
from gossip.runtime.history import Record

MAX_QUEUED_RECORDS = 1_000
"""The maximum number of queued history records. Beyond this, the oldest are dropped."""


class QueuedSyncStatus(NamedTuple):
    """A sync status to save, and the callback to run once it has been committed."""

    sync_status: SyncStatus
    stored: Callable[[SyncStatus], None]


class BacklogBatch(NamedTuple):
    """The part of the backlog that one transaction writes."""

    entries: dict[str, Entry]
    dropped: dict[str, Entry]
    """Tombstones whose rows are deleted after `entries` are written."""
    peers: dict[str, PeerRecord | None]
    """Maps each node ID to the member to save, or to None to delete that member."""
    records: dict[int, Record]
    """The history records to save, keyed by `Record.number`."""
    sync_status: QueuedSyncStatus | None = None

    @property
    def size(self) -> int:
        rows = len(self.entries) + len(self.dropped) + len(self.peers) + len(self.records)
        return rows + (self.sync_status is not None)


class Backlog:
    """A queue of the changes that the journal saves in the background.

    Entries and members are ordered by when their key or ID was first queued. The queue has no limit
    for them, so the caller must apply backpressure. It isn't thread-safe.
    """

    def __init__(self) -> None:
        self._waiting = BacklogBatch({}, {}, {}, {})
        self._sync_status: QueuedSyncStatus | None = None
        self._ahead = 0
        """How many entries at the head of the queue must be saved before the sync status."""

    def __len__(self) -> int:
        return self._waiting.size + (self._sync_status is not None)

    def __bool__(self) -> bool:
        # Try a shortcut first, because the journal calls this for every entry and `len` is slow.
        return bool(self._waiting.entries) or len(self) > 0

    def add_entry(self, entry: Entry) -> None:
        """Queue an entry, replacing any queued entry for the same key."""
        self._waiting.entries[entry.key] = entry
        # The key may have a tombstone that is queued for removal. Cancel the removal unless this
        # entry supersedes the tombstone. Otherwise, the database would reject the entry and then
        # delete the tombstone, leaving the key with no row.
        dropped = self._waiting.dropped.get(entry.key)
        if dropped is not None and not entry.supersedes(dropped):
            del self._waiting.dropped[entry.key]

    def forget_entry(self, tombstone: Entry) -> None:
        """Queue the removal of a tombstone."""
        self._waiting.dropped[tombstone.key] = tombstone

    def add_peer(self, node_id: str, peer: PeerRecord | None) -> None:
        """Queue the latest record of a member, or None to delete it."""
        self._waiting.peers[node_id] = peer

    def add_record(self, record: Record) -> None:
        """Queue a history record; drop the oldest if there are too many."""
        records = self._waiting.records
        records[record.number] = record
        if len(records) > MAX_QUEUED_RECORDS:
            del records[min(records)]

    def add_sync_status(self, sync_status: QueuedSyncStatus) -> None:
        """Queue a sync status after all currently queued entries, replacing any earlier status."""
        self._sync_status, self._ahead = sync_status, len(self._waiting.entries)

    def take(self, limit: int, written: Iterable[str] = ()) -> BacklogBatch:
        """Remove and return the changes for the next transaction, oldest first.

        The batch has up to `limit` members, entries and tombstone removals. Members come first,
        because there are few of them.

        `written` lists the keys that local writes change in the same transaction. Tombstone
        removals for those keys are included regardless of `limit`. Otherwise, the tombstone's row
        could win over an imported entry with an older version.
        """
        peers = _take(self._waiting.peers, limit)
        entries = _take(self._waiting.entries, limit - len(peers))
        # Fill the remaining room with tombstone removals only if no entries are left in the queue,
        # so that a removal never runs before an entry that was queued earlier for the same key.
        room = limit - len(peers) - len(entries)
        dropped = {} if self._waiting.entries else _take(self._waiting.dropped, room)
        records = _take(self._waiting.records, MAX_QUEUED_RECORDS)
        ahead = max(0, self._ahead - len(entries))
        for key in self._waiting.dropped.keys() & written:
            dropped[key] = self._waiting.dropped.pop(key)
            if key in self._waiting.entries:
                entries[key] = self._waiting.entries.pop(key)
        self._ahead = min(ahead, len(self._waiting.entries))
        sync_status = None
        if not self._ahead:
            sync_status, self._sync_status = self._sync_status, None
        return BacklogBatch(entries, dropped, peers, records, sync_status)

    def put_back(self, learned: BacklogBatch) -> None:
        """Requeue a batch that failed to commit, without overwriting changes queued since then."""
        # Put the entries back at the front of the queue. A queued sync status must not be saved
        # before them, because it may declare that the stored data is complete.
        since = self._waiting.entries
        entries = learned.entries | since
        self._waiting = self._waiting._replace(entries=entries)
        self._ahead = min(self._ahead + len(learned.entries), len(entries))
        self._sync_status = self._sync_status or learned.sync_status
        for key, tombstone in learned.dropped.items():
            # Cancel the removal if an entry that doesn't supersede the tombstone has been queued
            # in the meantime. `add_entry` couldn't cancel it while the batch was out of the queue.
            if key not in since or since[key].supersedes(tombstone):
                self._waiting.dropped.setdefault(key, tombstone)
        for node_id, peer in learned.peers.items():
            self._waiting.peers.setdefault(node_id, peer)
        for record in learned.records.values():
            self.add_record(record)


def _take[K, T](waiting: dict[K, T], limit: int) -> dict[K, T]:
    return {key: waiting.pop(key) for key in list(islice(waiting, limit))}
