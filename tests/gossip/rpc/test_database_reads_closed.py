"""`StoredEntries` rejects reads once it is closed, or if it has no database."""

import asyncio
import threading
from contextlib import closing

import pytest

from gossip.core.errors import Unavailable
from gossip.rpc import database_reads
from gossip.rpc.database_reads import StoredEntries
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
