"""Tests for when a real engine writes its snapshot of the cluster to the cache."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from django.conf import settings
from django.core.cache import caches
from structlog.testing import capture_logs

from gossip.core.health import Problem
from gossip.core.members.record import PeerRecord
from gossip.host.redis import snapshot_cache
from gossip.host.redis.cache import JsonSerializer
from gossip.rpc.snapshot import EncodedMembers, parse, take
from gossip.runtime.engine import Engine
from gossip.runtime.tasks import cancel
from gossip.runtime.timers import instant
from tests.support.fakes.fake_node import FakeNode
from tests.support.fakes.runtime_fakes import EmptyPast, memory_components
from tests.support.waiting import until


class Past(EmptyPast):
    def peers(self) -> tuple[PeerRecord, ...]:
        url = "ws://localhost:1/ws"
        return (PeerRecord(node_id="other", gossip_endpoint=url, last_seen=instant().wall),)


@pytest.fixture
async def engine(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Engine]:
    monkeypatch.setattr(snapshot_cache, "POLL_INTERVAL", 0.001)
    monkeypatch.setattr(snapshot_cache, "LOCAL_POLL_INTERVAL", 0.001)
    monkeypatch.setattr(snapshot_cache, "REFRESH_INTERVAL", 3600.0)
    monkeypatch.setattr(snapshot_cache, "PAUSE_FACTOR", 0)
    caches["node"].delete("view")
    made = Engine(memory_components(Past(), interval=3600.0))
    await made.prepare()
    await made.begin()
    yield made
    await made.finish()


class PollCounter:
    """Counts the polls of the task that publishes the snapshots."""

    def __init__(self, *, in_doubt: bool = False) -> None:
        self.count = 0
        self.in_doubt = in_doubt

    def __call__(self) -> bool:
        self.count += 1
        return self.in_doubt

    async def some(self) -> None:
        enough = self.count + 10
        await until(lambda: self.count > enough)


async def test_member_change_is_cached_without_waiting_for_gossip_round(engine: Engine) -> None:
    async with snapshot_cache.publish_snapshots(settings.GOSSIP, engine):
        await until(lambda: caches["node"].get("view", {}).get("members"))
        await engine.interface.forget("other")
        await until(lambda: caches["node"].get("view")["members"] == [])


@pytest.mark.slow
async def test_unchanged_snapshot_is_rewritten_only_after_refresh_interval(
    engine: Engine, monkeypatch: pytest.MonkeyPatch
) -> None:
    # The snapshot includes the health warnings, so it changes when the node finishes starting.
    await until(lambda: Problem.STARTING not in engine.reasons)
    async with snapshot_cache.publish_snapshots(settings.GOSSIP, engine, polls := PollCounter()):
        await polls.some()
        assert caches["node"].delete("view")
        await engine.interface.write("key", b"1")
        await polls.some()
        assert caches["node"].get("view") is None
    monkeypatch.setattr(snapshot_cache, "REFRESH_INTERVAL", 0.01)
    async with snapshot_cache.publish_snapshots(settings.GOSSIP, engine):
        for _ in range(2):
            await until(lambda: caches["node"].delete("view"))


async def test_worker_that_may_have_been_replaced_writes_no_snapshot(engine: Engine) -> None:
    async with snapshot_cache.publish_snapshots(
        settings.GOSSIP, engine, polls := PollCounter(in_doubt=True)
    ):
        await polls.some()
    assert caches["node"].get("view") is None


@pytest.mark.slow
async def test_snapshot_publisher_uses_local_poll_interval_without_redis(
    engine, monkeypatch
) -> None:
    monkeypatch.setattr(snapshot_cache, "LOCAL_POLL_INTERVAL", 600.0)
    async with snapshot_cache.publish_snapshots(settings.GOSSIP, engine, polls := PollCounter()):
        await until(lambda: caches["node"].get("view"))
        await asyncio.sleep(0.1)
    assert polls.count == 1


async def test_site_without_redis_publishes_no_snapshots(engine: Engine) -> None:
    before = asyncio.all_tasks()
    async with snapshot_cache.publish_snapshots(replace(settings.GOSSIP, embedded=True), engine):
        assert asyncio.all_tasks() == before


async def test_pre_encoded_members_survive_cache_serializer_round_trip() -> None:
    port, redis = FakeNode(), JsonSerializer()
    port.know("a", tags={"role": "wéb"})
    plain = await take(port, EncodedMembers(port.views))
    assert parse(redis.loads(redis.dumps(plain))).members == port.views


class WebProcess:
    """Collects the snapshots that a web process reads."""

    def __init__(self):
        self.client = SimpleNamespace(connected=False)
        self.snapshots = []
        self.keep_snapshot = self.snapshots.append


@pytest.fixture
async def web(monkeypatch):
    """A web process that has read a snapshot of an earlier release twice."""
    monkeypatch.setattr(snapshot_cache, "POLL_INTERVAL", 0.001)
    backend = Mock(wraps=caches["node"])
    monkeypatch.setattr(snapshot_cache, "node_cache", lambda _: backend)
    backend.set("view", {"release": "0.1.0", "at": 1})
    web = WebProcess()
    web.backend = backend
    with capture_logs() as web.logged:
        polling = asyncio.create_task(snapshot_cache.poll_snapshots(settings.GOSSIP, web))
        await until(lambda: backend.get.call_count > 2)
        yield web
        await cancel(polling)
    backend.delete("view")


async def test_snapshot_of_stopped_worker_of_other_release_is_ignored_silently(web):
    assert web.snapshots == []
    caches["node"].set("view", await take(FakeNode()))
    await until(lambda: web.snapshots)
    assert web.logged == []


async def test_last_snapshot_of_other_release_is_ignored_after_one_of_our_release(web):
    caches["node"].set("view", await take(FakeNode()))
    await until(lambda: web.snapshots)
    caches["node"].set("view", {"release": "9.0.0", "at": 2})
    reads = web.backend.get.call_count
    await until(lambda: web.backend.get.call_count > reads + 2)
    assert web.logged == []


async def test_running_worker_of_other_release_is_reported(web):
    web.client.connected = True
    caches["node"].set("view", {"release": "0.1.0", "at": 2})
    await until(lambda: web.logged)
    caches["node"].set("view", await take(FakeNode()))
    await until(lambda: len(web.logged) == 2)
    assert [each["event"] for each in web.logged] == ["view_failing", "view_recovered"]
    assert "Run the same version in all processes" in web.logged[0]["detail"]
