import gc
import sqlite3
from collections.abc import Iterator
from pathlib import Path

import pytest
from django.db import DatabaseError, connections
from pytest_django import DjangoDbBlocker

from gossip.stores.migrating import prepare_database
from gossip.stores.sqlite import uri_to_read
from tests.gossip.stores.databases import database_at


@pytest.fixture
def no_collection() -> Iterator[None]:
    """Disable garbage collection, which could close a leaked file and so hide the leak."""
    gc.collect()
    gc.disable()
    yield
    gc.enable()


@pytest.mark.slow
@pytest.mark.usefixtures("no_collection")
def test_a_connection_that_cannot_be_set_up_leaves_no_file_open(file: Path, empty: str) -> None:
    file.write_bytes(b"no database, and long enough to be read as one" * 100)
    for _ in range(3):
        with pytest.raises(DatabaseError, match="not a database"):
            connections[empty].ensure_connection()
    assert _open_files().count(str(file)) == 0


def test_sqlite_flushes_commits_to_disk_and_waits_five_seconds_for_a_lock(
    file: Path, django_db_blocker: DjangoDbBlocker
) -> None:
    timeout = connections.databases["default"]["OPTIONS"]["timeout"]
    with django_db_blocker.unblock(), database_at(file, timeout=timeout, tables=False) as alias:
        values = []
        for pragma in (
            "journal_mode",
            "synchronous",
            "fullfsync",
            "checkpoint_fullfsync",
            "busy_timeout",
        ):
            with connections[alias].cursor() as cursor:
                cursor.execute(f"PRAGMA {pragma}")
                values += cursor.fetchone()
    assert values == ["wal", 2, 1, 1, 5_000]


def _open_files() -> list[str]:
    links = Path("/proc/self/fd").iterdir()
    return [str(link.readlink()) for link in links if link.is_symlink()]


def test_file_permissions_of_host_project_database_are_not_changed(
    file: Path, alias: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    file.chmod(0o664)
    monkeypatch.delitem(connections.databases[alias]["OPTIONS"], "factory")
    prepare_database(alias=alias)
    assert file.stat().st_mode & 0o777 == 0o664


def test_reading_a_missing_database_does_not_create_it(file: Path) -> None:
    with pytest.raises(sqlite3.OperationalError, match="unable to open"):
        sqlite3.connect(uri_to_read(file), uri=True).close()
    assert not file.exists()
