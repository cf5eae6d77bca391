"""The reading of raw rows from SQLite, and from a mock of PostgreSQL's driver."""

from unittest.mock import MagicMock

import pytest

from gossip.columns import escaped
from gossip.core.replica.entries import Entry
from gossip.stores import row_scan
from gossip.stores.row_scan import select_after, select_keys, select_rows
from gossip.stores.rows import upsert_entries
from tests.gossip.stores.databases import execute


def test_sqlite_scan_finds_row_with_damaged_empty_key(alias):
    upsert_entries(alias, [Entry("k", 1, b"1")])
    execute(alias, "UPDATE gossip_entry SET key = ''")
    assert [row[0] for _, row in select_after(alias, None, 10)] == [""]


def test_keys_are_selected_in_several_queries(alias, monkeypatch):
    monkeypatch.setattr(row_scan, "_MAX_QUERY_KEYS", 2)
    upsert_entries(alias, [Entry(key, 1, b"1") for key in "abde"])
    assert sorted(row[0] for _, row in select_keys(alias, list("abcde"))) == list("abde")


@pytest.fixture
def cursor(monkeypatch):
    """The cursor of a mock PostgreSQL connection, whose alias is `server`."""
    connection = MagicMock(vendor="postgresql")
    monkeypatch.setattr(row_scan, "connections", {"server": connection})
    return connection.cursor().__enter__()


def test_null_character_is_escaped_in_postgres_parameters(cursor):
    select_rows("server", "WHERE key = %s AND version = %s", ["a\0", 7], 10)
    _, parameters = cursor.execute.call_args.args
    assert parameters[:2] == [escaped("a\0"), 7]


def test_postgres_scan_continues_after_last_key(cursor):
    select_after("server", ("(0,1)", ("k",)), 10)
    _, parameters = cursor.execute.call_args.args
    assert parameters[0] == "k"


def test_postgres_text_columns_are_decoded(cursor):
    key, origin = escaped("k\0").encode(), escaped("me\0").encode()
    cursor.fetchall.return_value = [("(0,1)", key, 1, b"2", 3, 4, origin, b"hash", 5, b"signed", 6)]
    [(_, row)] = select_after("server", None, 10, checksums=True)
    assert row == ("k\0", 1, "2", 3, 4, "me\0", b"hash", 5, "signed", 6)


def test_postgres_null_columns_are_returned_as_none(cursor):
    cursor.fetchall.return_value = [("(0,1)", b"k", 1, None, None, 4, None, b"hash", 5, None)]
    [(_, row)] = select_after("server", None, 10)
    assert row == ("k", 1, None, None, 4, None, b"hash", 5, None)
