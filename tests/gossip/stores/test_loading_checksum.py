"""A row's checksum lets startup skip its hashes, but never decides that the row is damaged.

The rows that `test_damage.py` edits by hand have a checksum too.
"""

import pytest
from django.db import connections
from msgspec.structs import astuple

from gossip.core.replica.entries import Entry
from gossip.models import DamagedRow, EntryRow
from gossip.stores import integrity
from gossip.stores.loading import load_damaged, restore_entries
from gossip.stores.rows import upsert_entries
from tests.gossip.stores.databases import execute, stored

HASHED = {"key", "version", "value", "expires_at", "value_hash", "entry_hash"}
"""The columns in which the hashes reveal damage."""
ENTRY = Entry("k", 5, b'{"b":1,"a":2}', 900, 7, "me", "c2ln")


def restored(alias):
    found = [entry for step in restore_entries(alias=alias) for entry in step]
    return sorted(found, key=lambda entry: entry.key)


def flip_last_bit(alias, column):
    with connections[alias].cursor() as cursor:
        cursor.execute(f"SELECT {column} FROM gossip_entry")
        [value] = cursor.fetchone()
        if isinstance(value, int):
            flipped = value ^ 1
        elif isinstance(value, str):
            flipped = value[:-1] + chr(ord(value[-1]) ^ 1)
        else:
            flipped = bytes([*value[:-1], value[-1] ^ 1])
        cursor.execute(f"UPDATE gossip_entry SET {column} = %s", [flipped])


@pytest.mark.parametrize("column", [field.column for field in EntryRow._meta.fields])
def test_flipped_bit_is_damage_only_in_column_that_hashes_cover(either, column):
    upsert_entries(either, [ENTRY])
    flip_last_bit(either, column)
    expected = ([], ("k",)) if column in HASHED else ([ENTRY], ())
    assert (restored(either), load_damaged(alias=either)) == expected


@pytest.mark.parametrize("wrong", ["NULL", "1.5", "'text'", "x'00'", "CAST(x'ff' AS TEXT)"])
def test_sqlite_checksum_of_wrong_type_is_not_damage(alias, wrong):
    upsert_entries(alias, [ENTRY])
    execute(alias, f"UPDATE gossip_entry SET checksum = {wrong}")
    assert restored(alias) == [ENTRY]
    assert not DamagedRow.objects.using(alias).exists()


def test_intact_rows_skip_full_check_and_restore_same_fields_and_hashes(either, monkeypatch):
    entries = [
        ENTRY,
        Entry("\x00\x01nul", 2**53 - 1, b'"\\u0000"', 2**53 - 1, 2**53 - 1, "\x01\x00"),
        Entry("clé/😀", 1, '{"\uffff":1e+21,"😀":"é"}'.encode(), origin="nœud"),
        Entry("deleted", 3, None),
        Entry("deleted/signed", 3, None, 5, 4, "me", "c2ln"),
        # These fill a multi-row statement, and have entry hashes of both signs.
        *(Entry(f"many/{number}", 1, b"null") for number in range(150)),
    ]
    # Overwriting a row must replace its checksum too.
    upsert_entries(either, [Entry("k", 1, b"0")])
    upsert_entries(either, entries)
    checked = stored(either)
    assert len(checked) == len(entries)

    monkeypatch.setattr(integrity, "entry_from_row", lambda row: pytest.fail(f"checked {row}"))
    assert list(map(astuple, restored(either))) == list(map(astuple, checked))
