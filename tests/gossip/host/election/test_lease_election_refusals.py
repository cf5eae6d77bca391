"""A standby refuses to wait for a worker that uses another database."""

import asyncio
from dataclasses import replace

import msgspec
import pytest

from gossip.conf import load
from gossip.core.errors import ConfigurationError
from gossip.host.election import lease_election
from gossip.host.election.lease_election import LeaseElection
from gossip.host.redis.backends import open_layer
from gossip.host.redis.client import RedisUnavailable, RedisUnfit
from gossip.host.redis.lease import Lease
from gossip.rpc.server import Address, Store
from gossip.stores.loading import begin_epoch
from tests.support.waiting import DEADLINE

PUBLISHED = msgspec.msgpack.encode(Address(1, store=Store("a", 5, "elsewhere", "/data", "/db")))


@pytest.fixture
async def standby(server, redis, alias, tmp_path):
    settings = replace(load({"GOSSIP_REDIS_URL": server.url}, tmp_path), database_alias=alias)
    async with open_layer(settings) as layer:
        election = LeaseElection(settings, redis, layer, "a")
        yield election
        await election.resign()


@pytest.fixture
def publish(monkeypatch):
    """Return a function that simulates a live worker, which stops after the given addresses.

    The standby finds the next address at each poll. An exception is raised instead of returned.
    """
    waiting = []

    async def worker_address(*_):
        if isinstance(address := waiting.pop(0), Exception):
            raise address
        return address

    async def try_acquire(_):
        return not waiting

    monkeypatch.setattr(lease_election, "POLL_INTERVAL", 0.001)
    monkeypatch.setattr(lease_election, "worker_address", worker_address)
    monkeypatch.setattr(Lease, "was_standby", True)
    monkeypatch.setattr(Lease, "try_acquire", try_acquire)
    return lambda *addresses: waiting.extend(addresses)


@pytest.mark.parametrize(
    "last_start", [None, ("a", 4), ("b", 5)], ids=["unused", "old copy", "another node"]
)
async def test_standby_with_different_database_than_live_worker_fails(
    standby, publish, alias, last_start
):
    if last_start:
        await asyncio.to_thread(begin_epoch, *last_start, alias=alias)
    publish(PUBLISHED)
    with pytest.raises(ConfigurationError, match="uses another database"):
        await asyncio.wait_for(standby.wait_won(), DEADLINE)


async def test_standby_with_same_database_takes_over(standby, publish, alias):
    await asyncio.to_thread(begin_epoch, "a", 5, alias=alias)
    publish(PUBLISHED)
    await asyncio.wait_for(standby.wait_won(), DEADLINE)


async def test_standby_repeats_check_until_worker_describes_its_database(standby, publish):
    earlier_release = msgspec.msgpack.encode(Address(1))
    publish(None, earlier_release, b"\xc1", RedisUnavailable("down"), PUBLISHED)
    with pytest.raises(ConfigurationError, match="uses another database"):
        await asyncio.wait_for(standby.wait_won(), DEADLINE)


async def test_redis_without_scripts_raises_configuration_error(standby, monkeypatch):
    async def acquire(_):
        raise RedisUnfit("scripts are disabled")

    monkeypatch.setattr(Lease, "acquire", acquire)
    with pytest.raises(ConfigurationError, match="scripts are disabled"):
        await standby.campaign()
