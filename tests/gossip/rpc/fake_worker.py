"""Fixtures for a `RemoteNode` that is connected to a fake worker."""

from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest
from pytest_django.plugin import DjangoDbBlocker

from gossip.core.replica.entries import Entry
from gossip.core.replica.sync_status import SyncStatus
from gossip.rpc.remote import RemoteNode
from gossip.rpc.server import Address, RpcServer, local_address, serve_locally
from gossip.runtime.interfaces import STEP
from gossip.runtime.scans import Scan
from gossip.stores.rows import upsert_entries
from gossip.stores.sync_status import write_sync_status
from tests.gossip.stores.databases import database_at
from tests.support.fakes.fake_hub import Listening
from tests.support.fakes.fake_node import FakeNode
from tests.support.waiting import until

STORED = [Entry(f"k{number:04}", 1, b"0") for number in range(STEP + 2)]


class World:
    """A fake worker and a `RemoteNode` that is connected to it.

    The database has different entries from the worker, which shows where a result came from.
    """

    def __init__(self, alias: str, path: Path) -> None:
        self.node = FakeNode()
        self.path = path
        self.remote = RemoteNode(self._find, alias)
        self._serving = serve_locally(RpcServer(Listening(), self.node), path)

    async def _find(self) -> Address | None:
        return local_address(self.path)

    async def start(self) -> None:
        await self._serving.__aenter__()
        await self.remote.client.begin()

    async def stop(self) -> None:
        await self._serving.__aexit__(None, None, None)
        await until(lambda: not self.remote.client.connected)

    async def listed(self, prefix: str = "", after: str = "") -> list[Entry]:
        return [each async for step in self.remote.scan(Scan(prefix, after)) for each in step]


@pytest.fixture
def alias(tmp_path: Path, django_db_blocker: DjangoDbBlocker) -> Iterator[str]:
    with django_db_blocker.unblock(), database_at(tmp_path / "gossip.sqlite3") as alias:
        upsert_entries(alias, [*STORED, Entry("x", 1, None)])
        write_sync_status(alias, SyncStatus())
        yield alias


@pytest.fixture
async def world(alias: str, tmp_path: Path) -> AsyncIterator[World]:
    # Use a directory whose path exceeds the length limit for Unix sockets.
    directory = tmp_path / ("long" * 40)
    directory.mkdir()
    made = World(alias, directory)
    await made.start()
    yield made
    await made.remote.close()
