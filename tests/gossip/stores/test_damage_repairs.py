"""Repairs at startup, and how damaged rows are reported until they are repaired."""

import pytest
from django.db import OperationalError, connections

from gossip.core.errors import ConfigurationError
from gossip.core.limits import Limits
from gossip.core.replica.entries import Entry
from gossip.core.replica.sync_status import SyncStatus
from gossip.stores import archive
from gossip.stores.damage import MAX_LISTED_KEYS, export_gap, gap, named
from gossip.stores.entry_row import entry_to_row
from gossip.stores.integrity import entry_from_row, key_of
from gossip.stores.loading import (
    begin_epoch,
    lacks_file,
    load_damaged,
    load_entry,
    restore_entries,
    table_names,
)
from gossip.stores.row_scan import select_after
from gossip.stores.rows import upsert_entries
from gossip.stores.sync_status import write_sync_status
from tests.gossip.stores.databases import execute
from tests.gossip.stores.driver_errors import django_error

ENTRY = Entry("app/key", 1, b"1")


def restored(alias):
    return [entry for batch in restore_entries(alias=alias) for entry in batch]


def damage_index(alias, file):
    """Change the key of `ENTRY` in the index, and leave the table's copy intact."""
    execute(alias, "VACUUM")
    content = bytearray(file.read_bytes())
    places = content.index(b"app/key"), content.rindex(b"app/key")
    # The first byte of a SQLite page is its type, and 10 means a leaf page of an index.
    [at] = [at for at in places if content[at // 4096 * 4096] == 10]
    content[at] ^= 1
    file.write_bytes(content)


@pytest.fixture
def damaged(alias):
    """The alias of a fully synced database in which the row of `ENTRY` is damaged."""
    begin_epoch("me", 1, alias=alias)
    write_sync_status(alias, SyncStatus())
    upsert_entries(alias, [ENTRY])
    execute(alias, "UPDATE gossip_entry SET value = '2'")
    return alias


def test_index_can_be_repaired_repeatedly_and_leaves_no_table_behind(alias, file):
    upsert_entries(alias, [ENTRY])
    tables = table_names(alias)
    for _ in range(2):
        damage_index(alias, file)
        assert restored(alias) == [ENTRY]
        assert load_entry(ENTRY.key, alias=alias) == ENTRY
    assert table_names(alias) == tables


@pytest.mark.parametrize("key", [None, 7, 1.5, "", b"", "k" * (Limits().key + 1)], ids=range(6))
def test_key_of_is_none_for_impossible_key(key):
    assert key_of((key, *entry_to_row(ENTRY)[1:])) is None


def test_key_of_accepts_longest_key():
    entry = Entry("k" * Limits().key, 1, b"1")
    assert key_of(entry_to_row(entry)) == entry.key


def test_row_with_truncated_json_is_reported_as_hash_mismatch():
    key, version, _, *rest = entry_to_row(ENTRY)
    with pytest.raises(ValueError, match="the value does not match its hash"):
        entry_from_row((key, version, '{"a":', *rest))


def test_sqlite_error_during_scan_is_raised_without_retry(alias):
    errors = [django_error("SQLITE_IOERR_READ", "disk I/O error")]

    def fail_once(run, *arguments):
        if errors:
            raise errors.pop()
        return run(*arguments)

    connections[alias].ensure_connection()
    with (
        connections[alias].execute_wrapper(fail_once),
        pytest.raises(OperationalError, match="I/O"),
    ):
        select_after(alias, None, 10)


def test_scan_restores_strict_decoding_after_invalid_utf8(damaged):
    execute(damaged, "UPDATE gossip_entry SET value = CAST(x'ff' AS TEXT)")
    assert len(select_after(damaged, None, 10)) == 1
    assert connections[damaged].connection.text_factory is str


def test_import_preview_treats_damaged_row_as_missing(damaged):
    assert list(archive.with_stored([ENTRY], alias=damaged)) == [(ENTRY, None)]


def test_reading_damaged_row_suggests_restart(damaged):
    with pytest.raises(ConfigurationError, match=r"'app/key' is damaged .* Restart the node"):
        load_entry(ENTRY.key, alias=damaged)


def test_gap_is_reported_only_for_reads_that_include_damaged_key(damaged):
    restored(damaged)
    message = "damaged and not yet repaired: 'app/key'"
    assert export_gap(damaged) == message
    assert gap(key="app/key", alias=damaged) == message
    assert gap("app/", "app/a", alias=damaged) == message
    assert gap(key="app/other", alias=damaged) is None
    assert gap("other/", alias=damaged) is None
    assert gap("app/", "app/key", alias=damaged) is None


def test_key_repaired_before_start_stays_repaired_after_row_is_removed(damaged):
    restored(damaged)
    upsert_entries(damaged, [ENTRY])
    restored(damaged)
    execute(damaged, "DELETE FROM gossip_entry")
    assert load_damaged(alias=damaged) == ()


def test_message_counts_keys_beyond_limit():
    assert named(["k"] * MAX_LISTED_KEYS).endswith("'k'")
    assert named(["k"] * (MAX_LISTED_KEYS + 1)) == f"{named(['k'] * MAX_LISTED_KEYS)} and 1 more"


def test_database_path_that_cannot_be_checked_does_not_count_as_missing(empty, file):
    assert lacks_file(empty)
    file.symlink_to(file)
    assert not lacks_file(empty)
