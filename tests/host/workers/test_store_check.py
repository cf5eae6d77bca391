"""A web process whose worker is on another machine, where names and paths say nothing."""

import asyncio
from dataclasses import replace

import msgspec
import pytest

from gossip.conf import load
from gossip.host.workers.connect import connect
from gossip.rpc.server import Address, RpcServer, Store
from gossip.runtime import registry
from gossip.stores.loading import begin_epoch
from tests.stores.databases import database_at
from tests.support.fake_port import FakePort
from tests.support.hub import Listening


@pytest.fixture
def alias(tmp_path, django_db_blocker):
    with django_db_blocker.unblock(), database_at(tmp_path / "gossip.sqlite3") as alias:
        yield alias


@pytest.mark.parametrize(
    ("last_start", "serves"),
    [(("a", 5), True), (("a", 6), True), (None, True), (("a", 4), False), (("b", 5), False)],
    ids=["same", "takeover", "no store", "old copy", "another node"],
)
async def test_the_content_of_the_store_decides(
    server, redis, alias, tmp_path, monkeypatch, last_start, serves
):
    monkeypatch.setattr(registry, "has_own_node", lambda: True)
    if last_start:
        await asyncio.to_thread(begin_epoch, *last_start, alias=alias)
    worker = RpcServer(Listening(), FakePort())
    store = Store("a", 5, "elsewhere", str(tmp_path), str(tmp_path / "gossip.sqlite3"))
    address = Address(1, "127.0.0.1", await worker.open("127.0.0.1"), store=store)
    await redis.set("{gossip}:place", msgspec.msgpack.encode(address))
    settings = load({"GOSSIP_REDIS_URL": server.url}, tmp_path)
    node = await connect(replace(settings, database_alias=alias))
    try:
        assert node.client.connected == serves
        assert serves or "GOSSIP_REDIS_PREFIX" in node.reasons[0]
    finally:
        await node.close()
        await worker.close()
