"""Compact records of discarded tombstones. Each has the tombstone's version and a hash of its key.

A record is enough to recognize a deleted value when a peer offers it, and to recreate the
tombstone. The records are local to this node, and are never compared with or sent to peers.

A million Python objects would take over 100 MB. So the records are packed into 4,096 buckets, each
of which is a `bytearray`. A lookup searches only one bucket.
"""

import struct
import sys
from collections import OrderedDict, defaultdict
from collections.abc import Iterable
from hashlib import sha256
from typing import Final

from gossip.core.replica.entries import Entry
from gossip.core.replica.state import size_of

_HASH_BYTES: Final = 12
"""How many bytes of the key's SHA-256 a record keeps. A collision would delete the wrong key, but
with a million records the chance is less than one in 10^22 per lookup.
"""
_RECORD: Final = struct.Struct(f">{_HASH_BYTES}sQ")
"""The layout of a record: the key's hash, then the version. The database uses the same layout."""
_BUCKETS: Final = 4_096
RECORD_BYTES: Final = _RECORD.size
COST: Final = 25
"""The memory per record in bytes, including its queue slot and the arrays' spare capacity."""


def record_of(tombstone: Entry) -> bytes:
    """Return the compact record that replaces an unsigned tombstone when it is discarded."""
    return _RECORD.pack(_hash_of(tombstone.key), tombstone.version)


def _hash_of(key: str) -> bytes:
    return sha256(key.encode()).digest()[:_HASH_BYTES]


def _bucket_of(record: bytes | bytearray) -> int:
    return int.from_bytes(record[:2], sys.byteorder) % _BUCKETS


class TombstoneHashes:
    """Remembers the most recently discarded tombstones, and evicts the oldest record when full."""

    def __init__(self, most: int) -> None:
        """Keep the hashes of up to `most` tombstones.

        Signed tombstones are kept whole, and have a separate budget of `most * COST` bytes.
        """
        self._most = most
        self._buckets = defaultdict[int, bytearray](bytearray)
        self._queue = bytearray()
        """The order in which to evict records, oldest first. Only the first two bytes of each
        record are queued, which is enough to find the record's bucket.
        """
        self._signed = OrderedDict[str, Entry]()
        """Signed tombstones are kept in full, because only the key's owner could sign them
        again.
        """
        self._signed_size = 0
        self._highest = 0
        """The highest version added so far. An entry with a higher version needs no lookup."""

    def add(self, tombstone: Entry) -> None:
        """Remember a tombstone that is being discarded from the data."""
        if tombstone.signature is None:
            self._extend(record_of(tombstone))
            return
        self._highest = max(self._highest, tombstone.version)
        if tombstone.supersedes(self._signed.get(tombstone.key)):
            self._signed_size += size_of(tombstone) - size_of(self._signed.pop(tombstone.key, None))
            self._signed[tombstone.key] = tombstone
        while self._signed_size > self._most * COST:
            self._signed_size -= size_of(self._signed.popitem(last=False)[1])

    def restore(self, records: bytes, signed: Iterable[Entry]) -> None:
        """Load the records and signed tombstones from the database. Both must be oldest first."""
        self._extend(records)
        for tombstone in signed:
            self.add(tombstone)

    def _extend(self, records: bytes) -> None:
        # Keep the Python work per record to a minimum, because startup may load a million records.
        [highest] = max(struct.iter_unpack(f">{_HASH_BYTES}xQ", records), default=[0])
        self._highest = max(self._highest, highest)
        starts, buckets = memoryview(records).cast("H")[:: RECORD_BYTES // 2], self._buckets
        for start, [record] in zip(
            starts, struct.iter_unpack(f"{RECORD_BYTES}s", records), strict=True
        ):
            buckets[start % _BUCKETS] += record
        self._queue += starts.tobytes()
        while len(self._queue) > 2 * self._most:
            del buckets[_bucket_of(self._queue)][:RECORD_BYTES]
            del self._queue[:2]

    def get(self, key: str) -> Entry | None:
        """Return the newest discarded tombstone that we remember for this key, or None.

        An unsigned tombstone is recreated from its record, with its version as the timestamp.
        """
        wanted, version = _hash_of(key), 0
        bucket = self._buckets.get(_bucket_of(wanted), b"")
        at = bucket.find(wanted)
        # A key that was deleted several times has several records.
        while at >= 0:
            if at % RECORD_BYTES == 0:
                version = max(version, _RECORD.unpack_from(bucket, at)[1])
            at = bucket.find(wanted, at + 1)
        signed = self._signed.get(key)
        if signed is not None and signed.version >= version:
            return signed
        # Use the version as the timestamp. If the tombstone had no timestamp, a legacy node would
        # add the current time, and send it back as a recent delete.
        return Entry(key, version, None, timestamp=version) if version else None

    def covering(self, entry: Entry) -> Entry | None:
        """Return the remembered tombstone that wins against or equals this entry, if any."""
        tombstone = self.get(entry.key) if entry.version <= self._highest else None
        return None if entry.supersedes(tombstone) else tombstone
