"""What a node keeps of the tombstones that it has dropped: a hash of each key, and the version.

That is enough to recognise a deleted value when a peer offers it, and to make the tombstone again.
The hashes belong to this node: they are neither compared nor sent.

A million Python objects would take over 100 MB. So the records lie side by side in byte arrays, one
for each of 4,096 buckets, and a lookup searches one array.
"""

import struct
import sys
from collections import OrderedDict, defaultdict
from collections.abc import Iterable
from hashlib import sha256
from typing import Final

from gossip.core.replica.entries import Entry
from gossip.core.replica.state import size_of

_HASH: Final = 12
"""Bytes of the key's SHA-256. A false match would delete a key; among a million hashes, one lookup
in 10^22 has one."""
_RECORD: Final = struct.Struct(f">{_HASH}sQ")
"""The hash and the version. Stores keep records in this form."""
_BUCKETS: Final = 4_096
RECORD_BYTES: Final = _RECORD.size
COST: Final = 25
"""Bytes of memory for a record, with its place in the queue and the spare room of the arrays."""


def record_of(tombstone: Entry) -> bytes:
    """Return what stays of a tombstone without a signature."""
    return _RECORD.pack(_hash_of(tombstone.key), tombstone.version)


def _hash_of(key: str) -> bytes:
    return sha256(key.encode()).digest()[:_HASH]


def _bucket_of(record: bytes | bytearray) -> int:
    return int.from_bytes(record[:2], sys.byteorder) % _BUCKETS


class TombstoneHashes:
    """The most recently dropped tombstones. When it is full, it evicts the oldest record."""

    def __init__(self, most: int) -> None:
        """`most`: the number of records. Signed tombstones get as much memory again."""
        self._most = most
        self._buckets = defaultdict[int, bytearray](bytearray)
        self._queue = bytearray()
        """The first two bytes of each record, oldest first."""
        self._signed = OrderedDict[str, Entry]()
        """These stay whole, since only the owner of the key could sign them again."""
        self._signed_size = 0
        self._highest = 0
        """No record has a greater version, so a new write needs no lookup."""

    def add(self, tombstone: Entry) -> None:
        """Keep a tombstone that is being dropped."""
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
        """Keep what a store has kept, oldest first."""
        self._extend(records)
        for tombstone in signed:
            self.add(tombstone)

    def _extend(self, records: bytes) -> None:
        # Each pass does as little as it can in Python, since a start has a million records.
        [highest] = max(struct.iter_unpack(f">{_HASH}xQ", records), default=[0])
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
        """The greatest dropped tombstone of this key. Unsigned, its timestamp is its version."""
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
        # Without a timestamp, a legacy node would add the current time, and send the tombstone back
        # as a recent one.
        return Entry(key, version, None, timestamp=version) if version else None

    def covering(self, entry: Entry) -> Entry | None:
        """The dropped tombstone that beats or equals this entry, if any."""
        tombstone = self.get(entry.key) if entry.version <= self._highest else None
        return None if entry.supersedes(tombstone) else tombstone
