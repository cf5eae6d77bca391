"""Every field of an entry survives each way of storing it."""

import sqlite3
from contextlib import closing
from types import NoneType

from django.db import connections
from msgspec.structs import fields, replace

from gossip.core.limits import Limits
from gossip.core.replica.entries import FIELDS, MAX_VERSION, SIGNATURE_LENGTH, Entry, field_values
from gossip.formats.reading import Reader
from gossip.formats.spool import Spool
from gossip.models import EntryRow
from gossip.stores.archive import export_chunks
from gossip.stores.entry_row import COLUMNS
from gossip.stores.loading import restore_entries
from gossip.stores.rows import upsert_entries
from gossip.transfer.files import backup_entries

ENTRY = Entry(
    key="a\x00b",
    version=5,
    raw=b'{"a":1}',
    expires_at=9,
    timestamp=4,
    origin="c\x00d",
    signature="A" * SIGNATURE_LENGTH,
)


def assert_only_entry(found):
    # `Entry.__eq__` ignores some fields.
    assert [field_values(entry) for entry in found] == [field_values(ENTRY)]


def test_sample_entry_sets_every_field():
    public = [field for field in fields(Entry) if field.name in FIELDS]
    assert [field.name for field in public if getattr(ENTRY, field.name) == field.default] == []


def test_columns_match_model():
    nullable = {name: NoneType in types for name, types in COLUMNS.items()} | {"checksum": True}
    assert nullable == {field.name: field.null for field in EntryRow._meta.fields}


def test_every_field_survives_restart_with_and_without_checksum(either):
    upsert_entries(either, [Entry(ENTRY.key, 1, None)])
    upsert_entries(either, [ENTRY])
    assert_only_entry(*restore_entries(alias=either))
    EntryRow.objects.using(either).update(checksum=None)
    assert_only_entry(*restore_entries(alias=either))


def test_every_field_survives_backup(alias, tmp_path):
    upsert_entries(alias, [ENTRY])
    with closing(sqlite3.connect(tmp_path / "backup")) as copy:
        connections[alias].connection.backup(copy)
    assert_only_entry(backup_entries(tmp_path / "backup", ""))


def test_backup_without_later_column_is_read(alias, tmp_path):
    upsert_entries(alias, [ENTRY])
    with closing(sqlite3.connect(tmp_path / "backup")) as copy:
        connections[alias].connection.backup(copy)
        copy.execute("ALTER TABLE gossip_entry DROP COLUMN signature")
    [found] = backup_entries(tmp_path / "backup", "")
    assert field_values(found) == field_values(replace(ENTRY, signature=None))


def test_backup_with_damaged_signature_keeps_value(alias, tmp_path):
    upsert_entries(alias, [ENTRY])
    with closing(sqlite3.connect(tmp_path / "backup")) as copy:
        connections[alias].connection.backup(copy)
        copy.execute("UPDATE gossip_entry SET signature = CAST(x'ff41' AS TEXT)")
        copy.commit()
    assert list(backup_entries(tmp_path / "backup", "")) == [replace(ENTRY, signature=None)]


def test_every_field_survives_export_and_import(either):
    upsert_entries(either, [ENTRY])
    export = [chunk.decode() for _, chunk in export_chunks(alias=either)]
    with closing(Spool()) as spool:
        for line, entry in Reader(export, Limits(), MAX_VERSION):
            spool.add(entry, line, by_version=True)
        assert_only_entry(spool)


def test_checksum_equals_one_that_release_0_14_stored(either):
    upsert_entries(either, [Entry("k", 5, b"1", 9, 4, "me", "s")])
    assert EntryRow.objects.using(either).get().checksum == 37_980_360_639_060
