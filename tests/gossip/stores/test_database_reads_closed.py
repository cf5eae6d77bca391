"""`StoredEntries` reopens a replaced database, and rejects reads if it is closed or has none."""

import asyncio
import threading
from contextlib import closing

import pytest

from gossip.core.errors import Unavailable
from gossip.core.replica.entries import Entry
from gossip.stores import database_reads
from gossip.stores.database_reads import StoredEntries
from gossip.stores.rows import upsert_entries
from tests.gossip.stores.databases import database_at
from tests.support.waiting import DEADLINE, until


def test_read_without_database_raises_unavailable():
    with (
        closing(StoredEntries(None)) as stored,
        pytest.raises(Unavailable, match="not this project"),
    ):
        stored.get_now(["k"])


async def test_close_finishes_running_read_and_rejects_queued_read(monkeypatch):
    def contents(**_):
        started.set()
        resumed.wait(DEADLINE)
        return "contents"

    started, resumed = threading.Event(), threading.Event()
    monkeypatch.setattr(database_reads, "contents", contents)
    monkeypatch.setattr(database_reads, "READ_TIMEOUT", DEADLINE)
    with closing(StoredEntries("default")) as stored:
        running, queued = (asyncio.create_task(stored.contents()) for _ in range(2))
        await until(started.is_set)
        stored.disconnect()
    resumed.set()
    assert await running == "contents"
    with pytest.raises(Unavailable, match="this process is stopping"):
        await queued


def test_read_after_database_file_is_replaced_returns_new_data(
    tmp_path, django_db_blocker, monkeypatch
):
    # Keep the connection open between the reads, as on a busy site.
    monkeypatch.setattr(database_reads, "KEEP_OPEN", DEADLINE)
    monkeypatch.setattr(database_reads, "READ_TIMEOUT", DEADLINE)
    file, backup = tmp_path / "gossip.sqlite3", tmp_path / "backup.sqlite3"
    current, restored = Entry("k", 2, b'"current"'), Entry("k", 1, b'"restored"')
    with django_db_blocker.unblock():
        for path, entry in ((file, current), (backup, restored)):
            with database_at(path) as alias:
                upsert_entries(alias, [entry])
        with database_at(file) as alias, closing(StoredEntries(alias)) as stored:
            try:
                assert stored.get_now(["k"]) == [current]
                backup.replace(file)
                assert stored.get_now(["k"]) == [restored]
            finally:
                stored.disconnect()
