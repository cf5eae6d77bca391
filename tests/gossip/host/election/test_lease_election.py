"""Tests for a worker and its standbys, with a lease in Redis."""

import asyncio
import os
import socket
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import msgspec
import pytest
from redis.asyncio import Redis
from structlog.testing import capture_logs

from gossip.conf import NodeSettings, load
from gossip.core.errors import Unavailable
from gossip.host.connect import connect
from gossip.host.election import lease_election
from gossip.host.election.lease_election import LeaseElection, StandbyMonitor
from gossip.host.redis.backends import open_layer
from gossip.host.redis.client import open_redis
from gossip.host.redis.lease import Lease, worker_address
from gossip.rpc.client import RpcClient
from gossip.rpc.protocol import SUBSCRIPTIONS, Worker
from gossip.rpc.server import Address
from gossip.runtime.engine import Engine
from gossip.runtime.interfaces import TakenOver
from gossip.stores.loading import begin_epoch
from tests.gossip.stores.databases import execute
from tests.support.fakes.fake_node import FakeNode
from tests.support.fakes.runtime_fakes import memory_components
from tests.support.servers.redis_server import Valkey
from tests.support.waiting import DEADLINE, until

EPOCH = 1


class World:
    """A worker that has the lease."""

    def __init__(self, redis: Redis, layer: Any, settings: NodeSettings) -> None:
        parts = memory_components()
        self.node = parts.node
        self.engine = Engine(parts)
        self.redis = redis
        self.settings = settings
        self.epoch_holds = True
        self.election = LeaseElection(settings, redis, layer, "me")

    async def start(self) -> None:
        """Run the node, and let other processes reach it."""
        assert await self.election.campaign()
        await self.engine.prepare()
        self.served = self.election.lead(self.engine, EPOCH)
        await self.served.__aenter__()
        await self.engine.begin()
        async with asyncio.timeout(DEADLINE):
            while await self.find() is None:
                await asyncio.sleep(0.01)

    async def finish(self) -> None:
        await self.engine.finish()
        await self.served.__aexit__(None, None, None)

    async def ask_database(self, *_: object) -> bool:
        return self.epoch_holds

    async def find(self) -> Address | None:
        found = await worker_address(self.redis, "p")
        return None if found is None else msgspec.msgpack.decode(found, type=Address)


@pytest.fixture
def term() -> str:
    """The lease term in milliseconds. It is long, so that a pause doesn't make the lease expire."""
    return "60000"


@pytest.fixture
async def world(
    server: Valkey, redis: Redis, term: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[World]:
    variables = {"GOSSIP_REDIS_PREFIX": "p", "GOSSIP_LEASE_TERM": term, "GOSSIP_DATA_DIR": "."}
    settings = load(variables | {"GOSSIP_REDIS_URL": server.url}, tmp_path)
    async with open_layer(settings) as layer:
        made = World(redis, layer, settings)
        monkeypatch.setattr(lease_election, "_epoch_holds", made.ask_database)
        await made.start()
        yield made
        await made.finish()


async def test_other_processes_find_active_worker_and_receive_its_status(world: World) -> None:
    upstream = RpcClient(world.find)
    await upstream.begin()
    vitals = upstream.last(Worker.vitals)
    assert vitals.worker.endswith(f":{os.getpid()}")
    assert (vitals.ready, vitals.standby_since, vitals.web_processes) == (True, None, 1)
    await world.finish()
    await until(lambda: not upstream.connected)
    await upstream.close()


# The worker notices the change when it next renews its lease, so a short term saves time.
@pytest.mark.slow
@pytest.mark.parametrize(
    ("how", "term"), [("lease", "1000"), ("epoch", "1000")], ids=["lease", "epoch"]
)
async def test_worker_fails_if_another_worker_overwrites_its_lease_or_epoch_in_redis(
    world: World, how: str
) -> None:
    if how == "lease":
        await world.redis.set("{p}:lease", "another")
    else:
        await world.redis.set("{p}:epoch", EPOCH + 1)
    with pytest.raises(TakenOver):
        await asyncio.wait_for(world.engine.wait_failed(), DEADLINE)


async def test_replaced_worker_refuses_reads(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    await world.engine.interface.write("k", b"1")
    upstream = RpcClient(world.find)
    await upstream.begin()
    assert await upstream.call(Worker.get, "k")
    # Simulate a worker whose lease has expired, but that hasn't noticed the takeover yet.
    monkeypatch.setattr(Lease, "held", False)
    monkeypatch.setattr(Lease, "renew", lambda *_: asyncio.Event().wait())
    world.epoch_holds = False
    with pytest.raises(Unavailable, match="taken over"):
        await upstream.call(Worker.get, "k")
    await upstream.close()


async def test_lost_election_reports_whether_cause_is_other_worker_or_redis(
    world: World, server: Valkey, tmp_path: Path
) -> None:
    settings = load({"GOSSIP_REDIS_PREFIX": "p", "GOSSIP_REDIS_URL": server.url}, tmp_path)
    async with open_layer(settings) as layer, open_redis(f"unix://{tmp_path}/none") as down:
        for redis, why in (world.redis, "Another process runs"), (down, "Redis"):
            election = LeaseElection(settings, redis, layer, "me")
            assert not await election.campaign()
            assert why in election.why_lost


@pytest.mark.slow
async def test_temporary_database_failure_does_not_count_as_takeover(alias: str) -> None:
    life = await asyncio.to_thread(begin_epoch, "me", 1, alias=alias)
    with capture_logs() as logs:
        await asyncio.to_thread(execute, alias, "ALTER TABLE gossip_node RENAME TO away")
        holds = asyncio.create_task(lease_election._epoch_holds(life.epoch, alias))
        await until(lambda: bool(logs) or holds.done())
    await asyncio.to_thread(execute, alias, "ALTER TABLE away RENAME TO gossip_node")
    assert await holds
    assert logs[0]["event"] == "epoch_unknown"


@pytest.fixture
def closed_ports():
    """Two ports that refuse connections."""
    with socket.socket() as first, socket.socket() as second:
        first.bind(("127.0.0.1", 0))
        second.bind(("127.0.0.1", 0))
        yield first.getsockname()[1], second.getsockname()[1]


async def republish(world, **changes):
    """Replace the worker's address in Redis, and return the settings that find the new one."""
    address = msgspec.structs.replace(await world.find(), **changes)
    # Use another prefix, so that the worker's next renewal doesn't restore the address.
    await world.redis.set("{moved}:place", msgspec.msgpack.encode(address))
    return replace(world.settings, redis_prefix="moved")


async def test_client_uses_socket_of_lease_holder_if_tcp_address_is_unreachable(
    world, closed_ports
):
    node = await connect(await republish(world, port=closed_ports[0]), foreign=True)
    try:
        await node.client.wait_connected(DEADLINE)
        # Subscriptions use a connection of their own.
        await (await node.client.connect(SUBSCRIPTIONS)).close()
    finally:
        await node.close()


async def test_client_avoids_socket_of_deposed_worker_and_logs_each_unreachable_address(
    world, closed_ports, monkeypatch
):
    monkeypatch.setattr("gossip.rpc.client.RESTART_TIMEOUT", 0)
    first, second = closed_ports
    with capture_logs() as logs:
        settings = await republish(world, port=first, epoch=EPOCH + 1, secret="successor")
        node = await connect(settings, foreign=True)
        try:
            assert not node.client.connected
            await until(lambda: f"at 127.0.0.1:{first}," in str(logs))
            await republish(world, port=second, epoch=EPOCH + 2, secret="next")
            await until(lambda: f"at 127.0.0.1:{second}," in str(logs))
            assert not node.client.connected
        finally:
            await node.close()
    assert [line["event"] for line in logs].count("worker_failing") == 2


class Standby:
    """A fake lease and a fake clock for `StandbyMonitor`."""

    term = 3.0
    has_standby = False
    now = 1_000

    def wall(self) -> int:
        return self.now


def test_prolonged_absence_of_standby_causes_health_warning() -> None:
    lease = Standby()
    monitor = StandbyMonitor(lease, wall=lease.wall)
    assert (monitor.since, monitor.reasons) == (None, ())
    lease.now, lease.has_standby = 2_000, True
    assert (monitor.since, monitor.reasons) == (2_000, ())
    # Redis has restarted, and the standby has not yet written to it again.
    lease.now, lease.has_standby = 3_000, False
    assert (monitor.since, monitor.reasons) == (2_000, ())
    lease.now = 9_000
    assert monitor.since is None
    assert monitor.reasons == (
        "standby: none since 1970-01-01T00:00:02Z, so nothing would take over",
    )
    lease.now, lease.has_standby = 10_000, True
    assert (monitor.since, monitor.reasons) == (10_000, ())


def test_standby_that_took_over_warns_until_node_has_another_standby() -> None:
    lease = Standby()
    monitor = StandbyMonitor(lease, was_standby=True, wall=lease.wall)
    assert len(monitor.reasons) == 1
    lease.has_standby = True
    assert monitor.reasons == ()


@pytest.mark.parametrize(
    ("held", "has_standby", "connected", "expected"),
    [
        (True, True, 1, True),
        (False, True, 1, False),
        (True, False, 1, False),
        (True, True, 0, False),
    ],
    ids=["ready", "expired lease", "not polling", "not connected"],
)
async def test_successor_requires_valid_lease_and_polling_connected_standby(
    tmp_path, monkeypatch, held, has_standby, connected, expected
):
    lease = Mock(held=held, has_standby=has_standby, was_standby=False, term=3.0)
    monkeypatch.setattr(lease_election, "Lease", Mock(return_value=lease))
    monkeypatch.setattr(lease_election, "worker_hosts", lambda _: ("127.0.0.1", "127.0.0.1"))
    monkeypatch.setattr(lease_election.snapshot_cache, "publish_snapshots", lambda *_: AsyncMock())
    settings = replace(load({}, tmp_path), data_dir=tmp_path, worker_port=0)
    election = LeaseElection(settings, Mock(), Mock(), "a")
    async with election.lead(Mock(interface=FakeNode(), incarnation=1), 1):
        election._servers[0].standbys = connected
        assert election.has_successor is expected
