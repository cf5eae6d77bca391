"""The data directory records which database holds the node's data."""

from pathlib import Path

import pytest
from pytest_django import DjangoDbBlocker

from gossip.core.replica.entries import Entry
from gossip.stores.location import database_name, external_database, keep_location, unused_state
from gossip.stores.rows import upsert_entries
from tests.gossip.stores.databases import database_at, database_on

SERVER = "postgres://me:secret@db.example/node?sslmode=require"
"""A database URL that the tests only parse, and never connect to."""


@pytest.mark.parametrize(
    ("url", "name"),
    [
        (SERVER, "postgres://db.example/node"),
        ("postgres://me:secret@db.example:5433/node", "postgres://db.example:5433/node"),
        ("postgres://[::1]:5433/node", "postgres://[::1]:5433/node"),
        ("postgres:///node?host=/run/postgresql", "postgres:///node?host=/run/postgresql"),
        ("postgres:///node", "postgres:///node"),
    ],
)
def test_database_name_omits_user_and_password(url: str, name: str) -> None:
    with database_on(url) as alias:
        assert database_name(alias) == name


def test_data_directory_records_url_of_database_server(tmp_path: Path) -> None:
    assert external_database(tmp_path) is None
    for url in (SERVER, SERVER.replace("db", "new")):
        with database_on(url) as alias:
            keep_location(tmp_path, alias=alias)
            assert external_database(tmp_path) == database_name(alias)


def test_data_directory_records_no_database_url_for_sqlite(tmp_path: Path) -> None:
    keep_location(tmp_path)
    assert list(tmp_path.iterdir()) == []


def test_an_unused_sqlite_file_is_reported_only_if_it_has_entries(
    tmp_path: Path, django_db_blocker: DjangoDbBlocker
) -> None:
    file = tmp_path / "gossip.sqlite3"

    def warning() -> str | None:
        with database_on(SERVER) as alias:
            return unused_state(tmp_path, alias=alias)

    assert warning() is None
    assert not file.exists()
    with django_db_blocker.unblock():
        with database_at(file):
            pass
        assert warning() is None
        with database_at(file) as alias:
            upsert_entries(alias, [Entry("k", 1, b"1")])
        assert str(file) in (warning() or "")
    assert list(tmp_path.iterdir()) == [file]
