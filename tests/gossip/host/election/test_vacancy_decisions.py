"""When a plain `rungossip` may replace a missing worker."""

import asyncio
from dataclasses import replace
from time import monotonic
from types import SimpleNamespace

import msgspec
import pytest
from structlog.testing import capture_logs

from gossip.conf import load
from gossip.core.errors import ConfigurationError
from gossip.host import connect
from gossip.host.election import presence, vacancy
from gossip.host.election.vacancy import Vacancy
from gossip.rpc.server import Store
from gossip.stores.loading import begin_epoch
from gossip.stores.location import database_name
from gossip.stores.lock import NO_PORT
from tests.support.waiting import DEADLINE


@pytest.fixture(autouse=True)
def announced(monkeypatch):
    """The ports that the node's processes have announced, with `NO_PORT` for a worker."""
    ports = set()
    monkeypatch.setattr(presence, "is_announced", lambda _, port: port in ports)
    monkeypatch.setattr(presence, "announce", lambda _, port: ports.add(port))
    monkeypatch.setattr(vacancy, "POLL_INTERVAL", 0.001)
    return ports


@pytest.fixture
async def settings(server, redis, alias, tmp_path):
    """The settings of the node "a", whose last worker has released its lease."""
    await redis.set("{gossip}:lease", "")
    variables = {"GOSSIP_REDIS_URL": server.url, "NODE_ID": "a", "GOSSIP_DATA_DIR": "."}
    return replace(load(variables, tmp_path), database_alias=alias, host="127.0.0.1")


async def confirmed(settings, redis, *, own_redis=False):
    found = Vacancy(settings, redis, own_redis=own_redis)
    assert await asyncio.wait_for(found.confirm(), DEADLINE)
    return found


async def test_announced_worker_prevents_vacancy_before_it_has_lease(settings, redis, announced):
    announced.add(NO_PORT)
    found = Vacancy(settings, redis, own_redis=False)
    assert not await asyncio.wait_for(found.confirm(), DEADLINE)
    assert found.worker_seen


async def test_renewed_lease_prevents_vacancy(settings, redis):
    await redis.set("{gossip}:lease", "worker", ex=1_000)
    confirming = asyncio.create_task(Vacancy(settings, redis, own_redis=False).confirm())
    seconds, deadline = 1_000, monotonic() + DEADLINE
    while not confirming.done():
        assert monotonic() < deadline
        seconds += 1_000
        await redis.expire("{gossip}:lease", seconds)
    assert not confirming.result()


async def test_new_local_node_may_start_on_unused_database(settings, redis):
    await (await confirmed(settings, redis)).check_data()


@pytest.mark.parametrize(
    "changes",
    [{"host": "node.example"}, {"redis_url": "redis://redis.example"}],
    ids=["public node", "remote Redis"],
)
async def test_unused_database_is_rejected_on_network_unless_redis_is_own(settings, redis, changes):
    settings = replace(settings, **changes)
    with pytest.raises(ConfigurationError, match="has never run on"):
        await (await confirmed(settings, redis)).check_data()
    await (await confirmed(settings, redis, own_redis=True)).check_data()


async def test_database_of_another_node_is_rejected(settings, redis, alias):
    await asyncio.to_thread(begin_epoch, "b", 5, alias=alias)
    with pytest.raises(ConfigurationError, match="last used by the node 'b', not 'a'"):
        await (await confirmed(settings, redis)).check_data()


async def test_postgres_database_is_rejected(settings, redis, monkeypatch):
    postgres = {settings.database_alias: SimpleNamespace(vendor="postgresql")}
    monkeypatch.setattr(vacancy, "connections", postgres)
    with pytest.raises(ConfigurationError, match="uses PostgreSQL"):
        await (await confirmed(settings, redis)).check_data()


@pytest.fixture
async def remember(redis, alias):
    """Use the database once, and return a function that describes the last worker in Redis."""
    life = await asyncio.to_thread(begin_epoch, "a", 5, alias=alias)

    async def write(later_epochs=0, raw=None, **changes):
        store = Store("a", 5, "host", "/data", database_name(alias))
        encoded = msgspec.msgpack.encode(msgspec.structs.replace(store, **changes))
        await redis.set("{gossip}:epoch", life.epoch + later_epochs)
        await redis.set("{gossip}:store", encoded if raw is None else raw)

    return write


@pytest.mark.parametrize("last", [{}, {"incarnation": 4}, {"raw": b""}], ids=str)
async def test_database_of_last_worker_is_accepted(settings, redis, remember, last):
    await remember(**last)
    found = await confirmed(settings, redis)
    await found.check_data()
    with capture_logs() as logs:
        await found.warn_of_other_data()
    assert logs == []


@pytest.mark.parametrize(
    "last",
    [
        {"later_epochs": 1},
        {"incarnation": 6},
        {"node_id": "b"},
        {"database": "/other"},
        {"raw": b"\xc1"},
    ],
    ids=str,
)
async def test_database_that_last_worker_did_not_use_is_rejected(settings, redis, remember, last):
    await remember(**last)
    found = await confirmed(settings, redis)
    with pytest.raises(ConfigurationError, match="had different data from"):
        await found.check_data()
    with capture_logs() as logs:
        await found.warn_of_other_data()
    assert [line["event"] for line in logs] == ["store_differs"]


def election(*results):
    """Return a fake election whose campaigns have these results."""
    remaining = list(results)

    async def campaign():
        return remaining.pop(0)

    return SimpleNamespace(campaign=campaign)


async def test_process_that_wins_election_announces_itself_as_worker(settings, redis, announced):
    assert await (await confirmed(settings, redis)).fill(election(False, True))
    assert announced == {NO_PORT}


async def test_process_stops_campaigning_when_worker_appears(settings, redis, announced):
    found = await confirmed(settings, redis)
    announced.add(NO_PORT)
    assert not await found.fill(election(False, True))


async def test_database_is_checked_again_after_lost_election(settings, redis):
    found = await confirmed(settings, redis)
    await redis.set("{gossip}:epoch", 7)
    with pytest.raises(ConfigurationError, match="had different data from"):
        await found.fill(election(False, True))


@pytest.mark.parametrize("is_announced", [True, False])
async def test_open_port_counts_as_served_only_if_own_web_server_announced_it(
    settings, redis, announced, monkeypatch, is_announced
):
    monkeypatch.setattr(connect, "startup_timeout", lambda _: 0)
    async with await asyncio.start_server(lambda _, it: it.close(), "127.0.0.1") as listener:
        port = listener.sockets[0].getsockname()[1]
        if is_announced:
            announced.add(port)
        found = Vacancy(replace(settings, port=port), redis, own_redis=False)
        assert await asyncio.wait_for(found.is_port_served(), DEADLINE) == is_announced


async def test_announced_port_that_stays_closed_is_not_served(
    settings, redis, announced, monkeypatch
):
    async def refuse(*_):
        raise ConnectionRefusedError

    monkeypatch.setattr(vacancy, "LISTEN_TIMEOUT", 0)
    monkeypatch.setattr(asyncio, "open_connection", refuse)
    announced.add(settings.port)
    found = Vacancy(settings, redis, own_redis=False)
    assert not await asyncio.wait_for(found.is_port_served(), DEADLINE)
