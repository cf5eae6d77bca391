"""Export of the state to a file, and its import."""

import json
from collections.abc import Iterable, Iterator
from pathlib import Path

import pytest
from pytest_django import DjangoDbBlocker

from gossip.core.errors import ConfigurationError
from gossip.core.limits import Limits
from gossip.core.replica.entries import MAX_VERSION, Entry
from gossip.formats.json_scanner import ArchiveFault
from gossip.stores.archive import BATCH_SIZE, ImportProgress, export_chunks, has_table
from gossip.stores.loading import begin_epoch
from gossip.stores.rows import stored_epoch, upsert_entries
from tests.gossip.stores.databases import database_at, stored
from tests.gossip.stores.exports import read

LATEST = 10**13
ENTRIES = [
    Entry("a", 5, b'{"n":[1,null]}', timestamp=4, origin="0xa"),
    Entry("b\n\u2028", 6, None, timestamp=6),
    Entry("c", 7, b'"\\n"', expires_at=9_000, timestamp=7, signature="s" * 256),
]


def exported(alias: str) -> list[bytes]:
    return b"".join(part for _, part in export_chunks(alias=alias)).splitlines(keepends=True)


def imported(alias: str, lines: Iterable[bytes]) -> ImportProgress:
    [*_, taken] = read(lines, Limits(), LATEST, alias=alias)
    return taken


@pytest.fixture
def archive(tmp_path: Path, django_db_blocker: DjangoDbBlocker) -> list[bytes]:
    """The lines of an export of `ENTRIES`, created from a separate database."""
    with django_db_blocker.unblock(), database_at(tmp_path / "exported.sqlite3") as alias:
        upsert_entries(alias, ENTRIES)
        lines = exported(alias)
    assert len(lines) == 1 + len(ENTRIES) + 1
    return lines


@pytest.fixture
def other(archive: list[bytes], alias: str) -> str:  # `archive` must release the alias first.
    """A database with a newer version of key `a` than the export, and an older version of `c`."""
    upsert_entries(alias, [Entry("a", 6, b"6"), Entry("c", 6, b"6"), Entry("d", 1, b"1")])
    return alias


def test_import_merges_entries_and_keeps_newer_versions(other: str, archive: list[bytes]) -> None:
    taken = imported(other, archive)
    assert (taken.entries, taken.newer) == (3, 2)
    held = stored(other)
    assert held == [Entry("a", 6, b"6"), *ENTRIES[1:], Entry("d", 1, b"1")]
    assert [(entry.timestamp, entry.origin) for entry in held[1:3]] == [(6, None), (7, None)]
    assert [entry.signature for entry in held] == [None, None, "s" * 256, None]
    assert imported(other, archive).newer == 0
    assert stored(other) == held


def test_export_has_header_one_json_line_per_entry_and_count(archive: list[bytes]) -> None:
    first, a, b, _, last = map(json.loads, archive)
    assert first == {"format": "gossipnode-state", "release": 1}
    assert last == {"entries": 3}
    assert a["value"] == {"n": [1, None]}
    assert (a["key"], a["version"], a["origin"]) == ("a", 5, "0xa")
    assert "value" not in b
    assert b["deleted"] is True


@pytest.mark.slow
def test_many_entries_are_exported_in_batches(alias: str) -> None:
    many = [Entry(f"{number:05}", 1, b"1") for number in range(2 * BATCH_SIZE + 1)]
    upsert_entries(alias, many)
    assert [count for count, _ in export_chunks(alias=alias)] == [
        0,
        BATCH_SIZE,
        2 * BATCH_SIZE,
        2 * BATCH_SIZE + 1,
        2 * BATCH_SIZE + 1,
    ]
    assert imported(alias, exported(alias)).entries == len(many)


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        (lambda lines: [], "The input is empty"),
        (lambda lines: lines[1:], "doesn't begin"),
        (lambda lines: [b"\xff\n", *lines[1:]], "line 1: invalid JSON"),
        (lambda lines: [lines[0].replace(b":1", b":2"), *lines[1:]], "format version 2"),
        (lambda lines: lines[:-1], "ends unexpectedly after 3 entries.* should be on line 5"),
        (lambda lines: [*lines[:-2], lines[-1]], "has 2 entries, but the count on this line is 3"),
        (lambda lines: [*lines[:-1], lines[-1][:-3]], "line 5: "),
        (
            lambda lines: [lines[0], lines[1][:20], *lines[2:]],
            "line 2: invalid JSON",
        ),
        (lambda lines: [*lines, lines[1]], "line 6: "),
        (lambda lines: [*lines[:2], b"\n", b"-", *lines[2:]], "line 4: "),
        (
            lambda lines: [lines[0], b'{"key":"a","valeu":1,"version":9}', *lines[1:]],
            "line 2: `valeu` isn't a field of an entry",
        ),
        (
            lambda lines: [lines[0], b'{"key":"x","value":1,"version":%d}' % (LATEST + 1)],
            f"version {LATEST + 1} is too far ahead",
        ),
    ],
)
def test_damaged_export_file_is_rejected_without_importing_anything(
    other: str, archive: list[bytes], change: object, expected: str
) -> None:
    before = stored(other)
    with pytest.raises(ArchiveFault, match=expected):
        imported(other, change(archive))  # type: ignore[operator]
    assert stored(other) == before


def test_export_with_blank_lines_can_be_imported(archive: list[bytes], alias: str) -> None:
    again = b"\n".join(archive).splitlines(keepends=True)
    assert imported(alias, again).newer == len(ENTRIES)
    assert stored(alias) == ENTRIES


def test_an_interrupted_import_changes_nothing(other: str, archive: list[bytes]) -> None:
    def lines() -> Iterator[bytes]:
        yield archive[0]
        for number in range(BATCH_SIZE):
            yield b'{"key":"%d","value":1,"version":%d}' % (number, MAX_VERSION // 1_000)
        raise KeyboardInterrupt

    before = stored(other)
    with pytest.raises(KeyboardInterrupt):
        imported(other, lines())
    assert stored(other) == before


def test_exporting_a_missing_database_fails_and_does_not_create_it(
    tmp_path: Path, django_db_blocker: DjangoDbBlocker
) -> None:
    file = tmp_path / "missing.sqlite3"
    missing = pytest.raises(ConfigurationError, match="the file doesn't exist")
    with django_db_blocker.unblock(), database_at(file, tables=False) as alias, missing:
        exported(alias)
    assert not file.exists()


def test_import_increments_epoch_only_if_it_succeeds(alias: str) -> None:
    epoch = begin_epoch("me", 1, alias=alias).epoch
    lines = exported(alias)
    with pytest.raises(ArchiveFault):
        imported(alias, lines[:-1])
    assert stored_epoch(alias) == epoch
    imported(alias, lines)
    assert stored_epoch(alias) == epoch + 1


def test_has_table_reports_database_that_cannot_be_opened(
    tmp_path: Path, django_db_blocker: DjangoDbBlocker
) -> None:
    (tmp_path / "file").touch()
    with (
        django_db_blocker.unblock(),
        database_at(tmp_path / "file" / "gossip.sqlite3", tables=False) as alias,
        pytest.raises(ConfigurationError, match="cannot be used"),
    ):
        has_table(alias=alias)
