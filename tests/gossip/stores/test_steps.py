"""Bulk database operations work in chunks, so large values don't exhaust the memory."""

import tracemalloc
from collections import deque
from contextlib import closing

import pytest

from gossip.core.replica.entries import Entry
from gossip.formats.spool import Spool
from gossip.stores.archive import export_chunks, merge, with_stored
from gossip.stores.loading import load_entries, restore_entries
from gossip.stores.rows import upsert_entries

pytestmark = pytest.mark.slow

COUNT = 120
VALUE = b'"%b"' % (b"x" * 130_000)
KEYS = [f"{number:03}" for number in range(COUNT)]


def large(version=2):
    """Yield large entries that each have a separate copy of the value, as if read from a file."""
    return (Entry(key, version, bytes(bytearray(VALUE))) for key in KEYS)


def spooled(_alias):
    with closing(Spool()) as spool:
        for entry in large():
            spool.add(entry, 1, by_version=True)
        yield from spool


WORK = {
    "start": lambda alias: restore_entries(alias=alias),
    "export": lambda alias: export_chunks(alias=alias),
    "spool": spooled,
    "import": lambda alias: merge(large(3), alias=alias),
    "import of small, older values": lambda alias: merge(
        (Entry(key, 1, b"1") for key in KEYS), alias=alias
    ),
    "comparison": lambda alias: with_stored((Entry(key, 1, b"1") for key in KEYS), alias=alias),
    "commit": lambda alias: [upsert_entries(alias, [Entry(key, 3, VALUE) for key in KEYS])],
}


@pytest.mark.parametrize("work", WORK)
def test_bulk_operations_keep_few_large_values_in_memory(either, work):
    upsert_entries(either, large())
    tracemalloc.start()
    try:
        deque(WORK[work](either), maxlen=0)
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < COUNT * len(VALUE) / 2


def test_chunks_cut_short_by_size_limit_skip_no_entries(either):
    upsert_entries(either, large())
    for steps in (load_entries(alias=either), restore_entries(alias=either)):
        assert [entry.key for step in steps for entry in step] == KEYS
    pairs = with_stored((Entry(key, 1, b"1") for key in ("absent", *KEYS)), alias=either)
    found = [(entry.key, stored and stored.version) for entry, stored in pairs]
    assert sorted(found) == [*((key, 2) for key in KEYS), ("absent", None)]
