"""Tests for comparing databases with a worker on another machine, where paths prove nothing."""

import asyncio
import os
import socket
import stat
from contextlib import asynccontextmanager
from dataclasses import replace
from unittest.mock import AsyncMock, Mock

import msgspec
import pytest
from django.db import connections
from structlog.testing import capture_logs

from gossip.conf import data_dir, load
from gossip.core.errors import Unavailable
from gossip.core.replica.entries import Entry
from gossip.host.connect import connect
from gossip.host.election.lease_election import LeaseElection
from gossip.host.redis import store_check
from gossip.host.redis.backends import open_layer
from gossip.host.redis.lease import Lease
from gossip.rpc.client import WrongWorker
from gossip.rpc.server import SOCKET, Address, RpcServer, Store
from gossip.runtime import registry
from gossip.runtime.scans import Scan
from gossip.stores.loading import begin_epoch
from gossip.stores.rows import upsert_entries
from tests.support.fakes.fake_hub import Listening
from tests.support.fakes.fake_node import FakeNode
from tests.support.waiting import DEADLINE, until


@pytest.fixture
def ours(server, alias, tmp_path):
    variables = {"GOSSIP_REDIS_URL": server.url, "GOSSIP_REDIS_PREFIX": "shop"}
    return replace(load(variables, tmp_path), database_alias=alias)


@pytest.fixture
def store(tmp_path):
    return Store("a", 5, "elsewhere", str(tmp_path), str(tmp_path / "gossip.sqlite3"))


@asynccontextmanager
async def published(redis, store):
    """Run a fake worker that has published `store` as the description of its database."""
    worker = RpcServer(Listening(), FakeNode())
    address = Address(1, "127.0.0.1", await worker.open("127.0.0.1"), store=store)
    await redis.set("{shop}:place", msgspec.msgpack.encode(address))
    try:
        yield
    finally:
        await worker.close()


@asynccontextmanager
async def connected(redis, settings, store):
    """Connect to a fake worker that has published `store` as the description of its database."""
    async with published(redis, store):
        node = await connect(settings)
        try:
            yield node
        finally:
            await node.close()


@pytest.mark.parametrize(
    ("last_start", "serves"),
    [(("a", 5), True), (("a", 6), True), (None, True), (("a", 4), False), (("b", 5), False)],
    ids=["same", "takeover", "no store", "old copy", "another node"],
)
async def test_web_process_refuses_worker_that_uses_a_different_database(
    redis, ours, store, alias, monkeypatch, last_start, serves
):
    monkeypatch.setattr(registry, "has_own_node", lambda: True)
    if last_start:
        await asyncio.to_thread(begin_epoch, *last_start, alias=alias)
    async with connected(redis, ours, store) as node:
        assert node.client.connected == serves
        assert serves or "GOSSIP_REDIS_PREFIX" in node.reasons[0]


@pytest.mark.parametrize("is_server", [True, False], ids=["server", "shell"])
async def test_process_that_cannot_read_its_database_still_connects_to_worker(
    redis, ours, store, tmp_path, monkeypatch, is_server
):
    monkeypatch.setattr(registry, "has_own_node", lambda: is_server)
    (tmp_path / "gossip.sqlite3").write_bytes(b"no database" * 100)
    with capture_logs() as logs:
        async with connected(redis, ours, store) as node:
            assert node.client.connected
    assert any(line["event"] == "store_unchecked" for line in logs) == is_server


@pytest.mark.slow
async def test_standby_with_different_database_replaces_dead_worker(redis, ours, store):
    assert await Lease(redis, "shop", "dead", node_id="a", term=1).acquire()
    await redis.set("{shop}:place", msgspec.msgpack.encode(Address(1, store=store)))
    async with open_layer(ours) as layer:
        standby = LeaseElection(ours, redis, layer, "a")
        await asyncio.wait_for(standby.wait_won(), DEADLINE)
        await standby.resign()


@pytest.fixture
def web_server(monkeypatch):
    """Make this process count as a web server rather than a shell."""
    monkeypatch.setattr(registry, "has_own_node", lambda: True)


@pytest.fixture
def leftover(alias):
    """Fill the database as the node "b" would have left it, and return its only entry."""
    entry = Entry("key", 1, b"1")
    upsert_entries(alias, [entry])
    begin_epoch("b", 5, alias=alias)
    connections[alias].close()
    return entry


def events(logs, name):
    return [line for line in logs if line["event"] == name]


async def test_leftover_sqlite_file_is_named_in_log_but_not_in_response(
    redis, ours, store, leftover, web_server
):
    with capture_logs() as logs:
        async with connected(redis, ours, store) as node:
            [reason] = node.reasons
    [warning] = events(logs, "store_differs")
    assert f"This process uses {store.database}" in warning["detail"]
    assert "move its database file" in warning["detail"]
    assert "are lost" in warning["detail"]
    assert "GOSSIP_REDIS_PREFIX" in warning["detail"]
    assert warning["worker_host"] == "elsewhere"
    assert "store_differs" in reason
    assert store.database not in reason


async def test_removing_sqlite_file_is_not_advised_if_worker_uses_postgres(
    redis, ours, store, leftover, web_server
):
    store = msgspec.structs.replace(store, database="postgres://db/node")
    with capture_logs() as logs:
        async with connected(redis, ours, store) as node:
            assert not node.client.connected
    [warning] = events(logs, "store_differs")
    assert "move" not in warning["detail"]


async def test_reads_do_not_fall_back_to_leftover_sqlite_file(
    redis, ours, store, leftover, web_server
):
    async with connected(redis, ours, store) as node:
        with pytest.raises(Unavailable, match="another database"):
            await node.get("key")
        with pytest.raises(Unavailable, match="another database"):
            node.get_now(["key"])
        with pytest.raises(Unavailable, match="another database"):
            await anext(node.scan(Scan()), None)

        # The file is still the wrong one after the worker has stopped.
        await redis.delete("{shop}:place")
        await until(lambda: "no worker" in node.client.last_error)
        with pytest.raises(Unavailable, match="another database"):
            await node.get("key")


async def test_web_process_stops_reporting_mismatch_once_worker_with_same_database_starts(
    redis, ours, store, leftover, web_server
):
    async with connected(redis, ours, store) as node:
        assert not node.client.connected
        async with published(redis, msgspec.structs.replace(store, node_id="b")):
            await node.client.wait_connected(10)
        await until(lambda: not node.client.connected)
        assert await node.get("key") == leftover


@pytest.fixture
def repair_database(alias, tmp_path, monkeypatch):
    """Make the database unreadable, and return a function that restores it.

    The restored database was last used by the node "a".
    """
    monkeypatch.setattr(store_check, "RETRY_INTERVAL", 0.01)
    begin_epoch("a", 5, alias=alias)
    connections[alias].close()
    file = tmp_path / "gossip.sqlite3"
    intact = file.rename(tmp_path / "intact")
    file.write_bytes(b"no database" * 100)
    return lambda: intact.replace(file)


@pytest.mark.slow
async def test_web_process_disconnects_when_delayed_check_finds_worker_uses_other_database(
    redis, ours, store, web_server, repair_database
):
    with capture_logs() as logs:
        async with connected(redis, ours, msgspec.structs.replace(store, node_id="b")) as node:
            await node.write("key", b"1")
            repair_database()
            await until(lambda: not node.client.connected)
            assert "another database" in node.reasons[0]
            with pytest.raises(Unavailable, match="another database"):
                await node.write("key", b"2")
            # The cached responses describe the other node.
            with pytest.raises(Unavailable, match="another database"):
                await node.overview()
    assert len(events(logs, "store_unchecked")) == len(events(logs, "store_differs")) == 1


async def test_web_process_stays_connected_to_correct_worker_after_comparing_databases(
    redis, ours, store, web_server, repair_database
):
    with capture_logs() as logs:
        async with connected(redis, ours, store) as node:
            session = node.client.session
            repair_database()
            await until(lambda: events(logs, "store_checked"))
            await node.write("key", b"1")
            assert node.client.session is session
    assert events(logs, "store_differs") == []


@pytest.mark.parametrize(
    ("nearby", "reported", "cause"),
    [(True, True, "other_data_dir"), (True, False, None), (False, True, None)],
    ids=["reported", "not reported", "same path on another machine"],
)
async def test_warning_has_cause_only_if_worker_directory_was_already_reported(
    alias, tmp_path, monkeypatch, nearby, reported, cause
):
    os.mknod(tmp_path / SOCKET, stat.S_IFSOCK)
    monkeypatch.setattr(data_dir, "reported", {tmp_path} if reported else set())
    node = Mock()
    node.stored.contents = AsyncMock(return_value=Mock(node_id="b", incarnation=5))
    check = store_check.WorkerCheck(replace(load({}, tmp_path), database_alias=alias), node)
    host = socket.gethostname() if nearby else "elsewhere"
    with capture_logs() as logs, pytest.raises(WrongWorker):
        await check.verify(Store("a", 5, host, str(tmp_path), str(tmp_path / "other")))
    [warning] = logs
    assert warning.get("caused_by") == cause
