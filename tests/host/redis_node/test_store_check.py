"""A process whose worker is on another machine, where names and paths say nothing."""

import asyncio
from contextlib import asynccontextmanager
from dataclasses import replace

import msgspec
import pytest
from structlog.testing import capture_logs

from gossip.conf import load
from gossip.host.connect import connect
from gossip.host.redis.backends import open_layer
from gossip.host.redis.lease import Lease
from gossip.host.redis.lease_election import LeaseElection
from gossip.rpc.server import Address, RpcServer, Store
from gossip.runtime import registry
from gossip.stores.loading import begin_epoch
from tests.support.fake_port import FakePort
from tests.support.hub import Listening


@pytest.fixture
def ours(server, alias, tmp_path):
    return replace(load({"GOSSIP_REDIS_URL": server.url}, tmp_path), database_alias=alias)


@pytest.fixture
def store(tmp_path):
    return Store("a", 5, "elsewhere", str(tmp_path), str(tmp_path / "gossip.sqlite3"))


@asynccontextmanager
async def connected(redis, settings, store):
    """Connect to a worker that has published this store."""
    worker = RpcServer(Listening(), FakePort())
    address = Address(1, "127.0.0.1", await worker.open("127.0.0.1"), store=store)
    await redis.set("{gossip}:place", msgspec.msgpack.encode(address))
    node = await connect(settings)
    try:
        yield node
    finally:
        await node.close()
        await worker.close()


@pytest.mark.parametrize(
    ("last_start", "serves"),
    [(("a", 5), True), (("a", 6), True), (None, True), (("a", 4), False), (("b", 5), False)],
    ids=["same", "takeover", "no store", "old copy", "another node"],
)
async def test_the_content_of_the_store_decides(
    redis, ours, store, alias, monkeypatch, last_start, serves
):
    monkeypatch.setattr(registry, "has_own_node", lambda: True)
    if last_start:
        await asyncio.to_thread(begin_epoch, *last_start, alias=alias)
    async with connected(redis, ours, store) as node:
        assert node.client.connected == serves
        assert serves or "GOSSIP_REDIS_PREFIX" in node.reasons[0]


@pytest.mark.parametrize("is_server", [True, False], ids=["server", "shell"])
async def test_a_process_whose_database_fails_trusts_the_worker_and_only_a_server_warns(
    redis, ours, store, tmp_path, monkeypatch, is_server
):
    monkeypatch.setattr(registry, "has_own_node", lambda: is_server)
    (tmp_path / "gossip.sqlite3").write_bytes(b"no database" * 100)
    with capture_logs() as logs:
        async with connected(redis, ours, store) as node:
            assert node.client.connected
    assert any(line["event"] == "store_unchecked" for line in logs) == is_server


async def test_a_standby_with_another_store_replaces_a_dead_worker(redis, ours, store):
    assert await Lease(redis, "gossip", "dead", node_id="a", term=1).acquire()
    await redis.set("{gossip}:place", msgspec.msgpack.encode(Address(1, store=store)))
    async with open_layer(ours) as layer:
        standby = LeaseElection(ours, redis, layer, "a")
        await asyncio.wait_for(standby.wait_won(), 10)
        await standby.resign()
