"""Saves the hashes that replace discarded tombstones. See `gossip.core.replica.tombstone_hashes`.

Each row holds a block of hashes and a checksum, so a million hashes need only a thousand rows.
Signed tombstones are saved in full instead, as JSON lines in separate blocks.

If a block's checksum is wrong, the node skips the whole block and logs `hashes_damaged`, because a
corrupted version number could delete a live key.
"""

from collections.abc import Collection
from typing import Final
from zlib import crc32

from django.db import connections
from django.db.models import BinaryField, QuerySet
from django.db.models.functions import Cast

from gossip.core.limits import Limits
from gossip.core.machine.events import Restored
from gossip.core.replica.entries import Entry
from gossip.core.replica.tombstone_hashes import RECORD_BYTES, TombstoneHashes, record_of
from gossip.core.wire.decoding import decode_entry
from gossip.core.wire.encoding import encode_entry
from gossip.logs.logger import get_logger
from gossip.models import HashBlockRow

log = get_logger()

_LIMITS: Final = Limits()
_HASHES_PER_BLOCK: Final = 1_000
"""The number of hashes in a full block (one database row). New hashes fill the last block first."""
BLOCKS: Final = _LIMITS.tombstone_hashes // _HASHES_PER_BLOCK + 1
"""The maximum number of blocks to keep, including one extra for the partly filled last block.

The limit applies separately to blocks of hashes and blocks of signed tombstones.
"""
_MAX_BATCH: Final = 50
"""The maximum number of rows of tombstone hashes to fetch in one query."""


def append_hashes(alias: str, tombstones: Collection[Entry]) -> None:
    """Save a hash of each unsigned tombstone, and a full copy of each signed one.

    Call this in a transaction.
    """
    for signed in False, True:
        items = [_item(it) for it in tombstones if (it.signature is not None) == signed]
        if items:
            _append(HashBlockRow.objects.using(alias).filter(signed=signed), signed, items)


def _item(tombstone: Entry) -> bytes:
    return record_of(tombstone) if tombstone.signature is None else encode_entry(tombstone) + b"\n"


def _append(rows: QuerySet[HashBlockRow], signed: bool, items: list[bytes]) -> None:
    full, blocks = _HASHES_PER_BLOCK * RECORD_BYTES, [bytearray()]
    for number, _, content in _blocks(rows.order_by("-id"), 1):
        if content is not None and len(content) < full:
            blocks[0] += content
            rows.filter(id=number).delete()
    for item in items:
        if len(blocks[-1]) >= full:
            blocks.append(bytearray())
        blocks[-1] += item
    for block in map(bytearray.take_bytes, blocks):
        rows.create(signed=signed, content=block, checksum=crc32(block, signed))
    for number in rows.order_by("-id").values_list("id", flat=True)[BLOCKS : BLOCKS + 1]:
        rows.filter(id__lte=number).delete()


def _blocks(rows: QuerySet[HashBlockRow], most: int) -> list[tuple[int, bool, bytes | None]]:
    """Return the ID, `signed` flag and content (None if damaged) of the first `most` rows."""
    # Cast the content, because SQLite allows a value of any type in any column.
    columns = rows.values_list("id", "signed", Cast("content", BinaryField()), "checksum")
    return [
        (number, signed, bytes(content) if _is_intact(signed, content, checksum) else None)
        for number, signed, content, checksum in columns[:most]
    ]


def _is_intact(signed: object, content: bytes | None, checksum: object) -> bool:
    # The checksum covers the `signed` flag, so a damaged flag can't make us read JSON as hashes.
    return content is not None and crc32(content, bool(signed)) == checksum


def hashes_after(alias: str, last: int) -> tuple[Restored, int] | None:
    """Read the next batch of hash blocks, whose IDs are greater than `last`.

    Returns their content and the ID to pass as `last` next time, or None if no blocks are left.
    """
    rows = HashBlockRow.objects.using(alias).filter(id__gt=last).order_by("id")
    if not (blocks := _blocks(rows, _MAX_BATCH)):
        return None
    records, lines = list[bytes](), list[bytes]()
    for number, signed, content in blocks:
        if content is None:
            detail = (
                f"The node has forgotten up to {_HASHES_PER_BLOCK:,} old deletes, because their"
                " record is damaged. Those keys could return if you import an old export or start a"
                " node that was offline for a long time. Check the disk for errors."
            )
            log.warning("hashes_damaged", block=number, detail=detail)
        elif signed:
            lines += content.splitlines()
        else:
            records.append(content)
    tombstones = tuple(decode_entry(line, _LIMITS) for line in lines)
    return Restored((), b"".join(records), tombstones), blocks[-1][0]


def load_hashes(alias: str) -> TombstoneHashes:
    """Return the stored hashes of discarded tombstones, so that imports can skip deleted entries.

    The result is empty if the database is too old to have the table of hashes.
    """
    hashes, last = TombstoneHashes(_LIMITS.tombstone_hashes), 0
    if HashBlockRow._meta.db_table in connections[alias].introspection.table_names():  # noqa: SLF001
        while (found := hashes_after(alias, last)) is not None:
            restored, last = found
            hashes.restore(restored.hashes, restored.signed)
    return hashes
