"""Damaged rows are never returned. Startup quarantines them and reports their keys."""

import asyncio
import sqlite3
from ast import literal_eval
from contextlib import closing, suppress
from pathlib import Path

import pytest
from django.db import connections, transaction
from hypothesis import given
from hypothesis import strategies as st
from msgspec.json import encode
from structlog.testing import capture_logs

from gossip.core.errors import ConfigurationError, Unavailable
from gossip.core.limits import Limits
from gossip.core.machine.events import RequestId
from gossip.core.replica.canonical_json import normalise
from gossip.core.replica.entries import Entry
from gossip.core.replica.sync_status import SyncStatus
from gossip.models import DamagedRow
from gossip.stores import archive
from gossip.stores.database_reads import StoredEntries
from gossip.stores.entry_row import entry_to_row
from gossip.stores.integrity import entry_from_row
from gossip.stores.loading import begin_epoch, load_damaged, load_entries, restore_entries
from gossip.stores.rows import upsert_entries
from gossip.stores.sync_status import write_sync_status
from tests.gossip.stores import exports
from tests.gossip.stores.databases import execute
from tests.gossip.stores.journals import running

A, K, Z = (Entry(key, 5, b'{"b":1,"a":2}', 900, 7, "me") for key in "akz")
ANYWHERE = [
    'value = \'{"b":1,"a":3}\'',
    "value = '{\"b\":1,'",
    "value = NULL",
    "version = 4",
    "version = 1099511627781",
    "expires_at = 901",
    "expires_at = NULL",
    "entry_hash = entry_hash + 1",
    "value_hash = substr(value_hash, 2)",
    "key = 'j'",
]
ON_SQLITE = [
    "version = 'x'",
    "version = CAST(x'ff' AS TEXT)",
    "timestamp = 1.5",
    "entry_hash = x'00'",
    "expires_at = 'soon'",
    "value = CAST(value AS BLOB)",
    "value = CAST(x'22ff22' AS TEXT)",
    "value = replace(hex(zeroblob(5000)), '0', '[')",
    "value_hash = 'text'",
    "value = NULL, value_hash = ''",
    "origin = x'ff'",
    "origin = CAST(x'ff' AS TEXT)",
    "signature = x'ff'",
    "signature = CAST(x'ff' AS TEXT)",
    "key = CAST(key AS BLOB)",
    "key = CAST(x'eb' AS TEXT)",
]

values = st.recursive(
    st.none()
    | st.booleans()
    | st.integers(-(2**70), 2**70)
    | st.floats(allow_nan=False, allow_infinity=False)
    | st.text(max_size=4),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=2), inner),
    max_leaves=6,
)


def start(alias: str, batch: int = 2) -> tuple[list[Entry], tuple[str, ...]]:
    """Load the database as a starting node does, and return the entries and the damaged keys."""
    found = [entry for step in restore_entries(batch, alias=alias) for entry in step]
    return sorted(found, key=lambda entry: entry.key), load_damaged(alias=alias)


def damage(alias: str, change: str = "version = 1099511627781") -> None:
    """Save `A`, `K` and `Z` in a fully synced database, and then corrupt the row of `K`."""
    begin_epoch("me", 1, alias=alias)
    write_sync_status(alias, SyncStatus())
    upsert_entries(alias, [A, K, Z])
    execute(alias, f"UPDATE gossip_entry SET {change} WHERE key = 'k'")


@pytest.mark.slow
@given(values)
def test_intact_values_are_never_reported_as_damaged(value: object) -> None:
    entry = Entry("k", 1, normalise(encode(value), Limits()))
    assert entry_from_row(entry_to_row(entry)).raw == entry.raw


def test_rows_with_old_number_formats_or_unusual_strings_are_not_damaged(either: str) -> None:
    spelled = [b"9007199254740992.0", b"[1e18,1e-7,1e21]", '{"\uffff":1,"😀":"\\u0000"}'.encode()]
    entries = [Entry(f"\x00\x01{n}", 1, text, origin="\x01\x00") for n, text in enumerate(spelled)]
    entries.append(Entry("gone", 1, None, 5, signature="c2ln"))
    upsert_entries(either, entries)
    # The releases that wrote these formats saved no checksum.
    execute(either, "UPDATE gossip_entry SET checksum = NULL")
    found, damaged = start(either)
    assert (found, damaged) == (entries, ())
    assert found[0].raw == b"9007199254740992"
    assert found[1].raw == b"[1000000000000000000,1e-7,1e21]"
    assert [(each.origin, each.signature) for each in found[2:]] == [
        ("\x01\x00", None),
        (None, "c2ln"),
    ]


def _is_moved_aside(alias: str) -> None:
    with pytest.raises(ConfigurationError, match="the row of key 'k' is damaged"):
        list(archive.export_chunks(alias=alias))
    with capture_logs() as logs:
        assert [start(alias), start(alias)] == [([A, Z], ("k",))] * 2
    assert [(line["event"], line["key"]) for line in logs] == [("row_damaged", "k")]
    upsert_entries(alias, [K])
    assert start(alias) == ([A, K, Z], ())


@pytest.mark.slow
@pytest.mark.parametrize("change", ANYWHERE)
def test_damaged_row_fails_export_and_is_quarantined_at_startup(either: str, change: str) -> None:
    damage(either, change)
    _is_moved_aside(either)


@pytest.mark.parametrize("change", ON_SQLITE)
def test_sqlite_row_with_wrong_type_or_invalid_utf8_is_quarantined(alias: str, change: str) -> None:
    damage(alias, change)
    _is_moved_aside(alias)


@pytest.mark.full
def test_postgres_row_with_invalid_utf8_is_quarantined(on_postgres: str) -> None:
    execute(on_postgres, "CREATE CAST (bytea AS text) WITHOUT FUNCTION")
    try:
        damage(on_postgres, "value = '\\x22ff22'::bytea::text")
    finally:
        execute(on_postgres, "DROP CAST (bytea AS text)")
    _is_moved_aside(on_postgres)


def test_quarantined_row_keeps_all_columns(alias: str) -> None:
    damage(alias, "value = CAST(x'22ff22' AS TEXT)")
    start(alias)
    key, version, value, *rest = literal_eval(DamagedRow.objects.using(alias).get().content)
    assert (key, version, value.encode(errors="surrogateescape")) == ("k", 5, b'"\xff"')
    assert rest == [*entry_to_row(K)[3:]]


def test_loading_continues_after_whole_batch_of_damaged_rows(either: str) -> None:
    upsert_entries(either, [A, K, Z])
    execute(either, "UPDATE gossip_entry SET version = 6 WHERE key < 'z'")
    assert start(either, batch=1) == ([Z], ("a", "k"))


def test_row_with_unreadable_key_is_quarantined_without_reporting_a_damaged_key(alias: str) -> None:
    damage(alias, "key = CAST(x'ffff' AS TEXT)")
    assert start(alias) == ([A, Z], ())
    assert DamagedRow.objects.using(alias).count() == 1


@pytest.mark.parametrize("copy", ["table", "index"])
@pytest.mark.parametrize("flipped", [b"key-0301", b"Key-0300", b"{ey-0300", b"\xebey-0300"])
@pytest.mark.full
def test_bit_flip_in_table_or_index_copy_of_key_loses_no_other_key(
    alias: str, file: Path, copy: str, flipped: bytes
) -> None:
    entries = [Entry(f"key-{number:04}", 1, b"0") for number in range(1_200)]
    with transaction.atomic(using=alias):
        upsert_entries(alias, entries)
    execute(alias, "VACUUM")
    content = bytearray(file.read_bytes())
    first, last = content.index(b"key-0300"), content.rindex(b"key-0300")
    # The first byte of a SQLite page is its type, and 13 means a leaf page of a table.
    [at] = [at for at in (first, last) if (content[at // 4096 * 4096] == 13) == (copy == "table")]
    content[at : at + 8] = flipped
    file.write_bytes(content)
    lost = [entries.pop(300).key] if copy == "table" else []
    assert start(alias, batch=7) == (entries, tuple(lost))
    with closing(sqlite3.connect(file)) as database:
        assert database.execute("PRAGMA integrity_check").fetchall() == [("ok",)]


def test_rows_missing_from_sqlite_file_fail_startup(alias: str, file: Path) -> None:
    upsert_entries(alias, [A, K, Z])
    execute(alias, "VACUUM")
    content = bytearray(file.read_bytes())
    # Corrupt the page's row count, whose low byte is the fifth byte of the page.
    content[content.index(b'{"b":1,"a":2}') // 4096 * 4096 + 4] ^= 1
    file.write_bytes(content)
    with pytest.raises(ConfigurationError, match="malformed"):
        start(alias)


async def test_deleting_a_damaged_key_clears_the_damage_report_permanently(
    either: str,
) -> None:
    """The key isn't reported at the next start, even though its tombstone was discarded."""
    await asyncio.to_thread(damage, either)
    await asyncio.to_thread(start, either)
    async with running(either) as (journal, _):
        journal.store_entry(Entry("k", 9, None))
        journal.forget_entry(Entry("k", 9, None))
    assert await asyncio.to_thread(start, either) == ([A, Z], ())


async def test_write_replaces_row_whose_version_was_corrupted_to_a_higher_number(
    either: str,
) -> None:
    def flip() -> None:
        upsert_entries(either, [K])
        execute(either, "UPDATE gossip_entry SET version = 1099511627781")

    later = Entry("k", 7, b"1")
    async with running(either) as (journal, answers):
        await asyncio.to_thread(flip)
        journal.commit(RequestId(1), later)
        await answers.wait(1)
    assert answers.committed == [1]
    assert await asyncio.to_thread(start, either) == ([later], ())


def test_an_import_replaces_a_damaged_row(either: str) -> None:
    upsert_entries(either, [A, K, Z])
    lines = b"".join(part for _, part in archive.export_chunks(alias=either)).splitlines()
    execute(either, "UPDATE gossip_entry SET value = '1' WHERE key = 'k'")
    [*_, taken] = exports.read(lines, Limits(), 10, alias=either)
    assert (taken.newer, list(load_entries(alias=either))) == (1, [(A, K, Z)])


async def listed(stored: StoredEntries, prefix: str = "", after: str = "") -> list[Entry]:
    return [entry async for step in stored.entries(prefix, after) for entry in step]


@pytest.mark.parametrize("moved", [False, True])
async def test_database_read_of_damaged_key_raises_unavailable(either: str, moved: bool) -> None:
    await asyncio.to_thread(damage, either)
    if moved:
        await asyncio.to_thread(start, either)
    with closing(StoredEntries(either)) as stored:
        for read in (stored.get_many(["k"]), listed(stored), listed(stored, "k")):
            with pytest.raises(Unavailable, match="damaged"):
                await read
        assert await stored.get_many(["a", "absent"]) == [A, None]
        assert (await listed(stored, "a"), await listed(stored, after="k")) == ([A], [Z])


async def test_database_read_of_missing_key_raises_unavailable_during_initial_sync(
    either: str,
) -> None:
    def fill() -> None:
        upsert_entries(either, [A])
        begin_epoch("me", 1, alias=either)

    await asyncio.to_thread(fill)
    with closing(StoredEntries(either)) as stored:
        assert await stored.get_many(["a"]) == [A]
        for read in (stored.get_many(["absent"]), listed(stored), listed(stored, "absent")):
            with pytest.raises(Unavailable, match="not caught up"):
                await read


@pytest.mark.full
def test_bit_flips_in_sqlite_page_never_cause_wrong_entry_or_unhandled_error(
    alias: str, file: Path
) -> None:
    upsert_entries(alias, [A, K, Z])
    execute(alias, "VACUUM")
    sound = file.read_bytes()
    page = sound.index(b'{"b":1,"a":2}') // 4096 * 4096
    # Flip bits in the page's header, and in the row data at the end of the page.
    for at in (*range(page, page + 14), *range(page + 4096 - 80, page + 4096)):
        file.write_bytes(sound[:at] + bytes([sound[at] ^ 1 << at % 8]) + sound[at + 1 :])
        with suppress(ConfigurationError):
            found, _ = start(alias)
            assert all(entry in (A, K, Z) for entry in found), at - page
            assert len(found) + DamagedRow.objects.using(alias).count() >= 3, at - page
            connections[alias].close()
