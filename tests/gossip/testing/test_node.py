"""`memory_node`, the in-memory node that projects use in their own tests."""

import asyncio
import time
from collections.abc import AsyncIterator

import pytest

from gossip import services
from gossip.runtime import registry
from gossip.services import ChangeKind, ForgetRefused, NoEngine
from gossip.testing import MemoryNode, memory_node
from gossip.testing.engine import MemoryEngine

YEAR = 31_536_000_000_000_000
"""A year in nanoseconds."""


def listed() -> dict[str, str]:
    return {view.record.node_id: view.status for view in services.members()}


def test_services_use_memory_node_until_context_exits() -> None:
    with memory_node():
        services.set("k", [1])
        entry = services.get("k")
        assert entry is not None
        assert entry.raw == b"[1]"
        assert services.ready().ready
        assert services.vitals().backlog == 0
    with pytest.raises(NoEngine):
        services.get("k")


@pytest.mark.usefixtures("gossip")
async def test_memory_node_is_shared_by_coroutines_threads_and_other_event_loops() -> None:
    written = await services.aset("k", 1)
    assert services.get("k") == written
    assert await asyncio.to_thread(services.get, "k") == written
    assert await asyncio.to_thread(asyncio.run, services.aget("k")) == written


def test_nested_memory_node_reuses_outer_node_and_restores_state_on_exit(
    gossip: MemoryNode,
) -> None:
    kept = services.set("kept", 1), services.set("changed", 1), services.set("deleted", 1)
    gossip.set_member("b")
    with memory_node() as inner:
        assert inner is gossip
        services.set("changed", 2)
        services.set("new", 2)
        services.delete("deleted")
        inner.set_member("b", "suspected")
        inner.set_member("c")
    assert list(services.entries()) == sorted(kept, key=lambda entry: entry.key)
    assert listed() == {"b": "active"}


def test_key_stays_writable_after_future_dated_write_in_nested_memory_node(
    gossip: MemoryNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    now = time.time_ns
    services.set("k", 1)
    with memory_node(), monkeypatch.context() as travelling:
        travelling.setattr(time, "time_ns", lambda: now() + YEAR)
        services.set("k", 2)
    assert services.set("k", 3).raw == b"3"


def test_entry_expiry_follows_patched_clock(
    gossip: MemoryNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    now = time.time_ns
    services.set("k", 1, ttl=3600)
    assert services.get("k") is not None
    monkeypatch.setattr(time, "time_ns", lambda: now() + YEAR)
    assert services.get("k") is None


async def test_watch_sees_changes_in_nested_memory_node_and_their_rollback_on_exit(
    gossip: MemoryNode,
) -> None:
    async with services.watch() as changes:
        with memory_node():
            services.set("k", 1)
            gossip.set_member("b")
            assert [(await anext(changes)).kind for _ in range(2)] == [
                ChangeKind.DATA_SET,
                ChangeKind.PEER_JOINED,
            ]
        assert [(await anext(changes)).kind for _ in range(2)] == [
            ChangeKind.DATA_DELETED,
            ChangeKind.PEER_REMOVED,
        ]


async def test_watch_ends_when_memory_node_exits() -> None:
    with memory_node():
        watching = services.watch()
        changes = await watching.__aenter__()
    assert [change async for change in changes] == []
    await watching.__aexit__(None, None, None)


def test_set_member_updates_health_status_and_member_list(gossip: MemoryNode) -> None:
    assert services.health().status == "isolated"
    gossip.set_member("b", api_endpoint="http://b.example")
    assert services.health().status == "healthy"
    gossip.set_member("b", "suspected")
    assert services.health().status == "isolated"
    [member] = services.members()
    assert member.record.api_endpoint == "http://b.example"
    gossip.set_member("b", "lost")
    assert services.members() == []
    assert [view.record.node_id for view in services.members("lost")] == ["b"]


def test_forget_removes_inactive_member_but_rejects_active_member(gossip: MemoryNode) -> None:
    gossip.set_member("b")
    gossip.set_member("c", "inactive")
    services.forget("c")
    with pytest.raises(ForgetRefused):
        services.forget("b")
    assert listed() == {"b": "active"}


def test_set_member_rejects_unknown_statuses_and_fields(gossip: MemoryNode) -> None:
    with pytest.raises(ValueError, match="dead"):
        gossip.set_member("b", "dead")
    with pytest.raises(TypeError, match="colour"):
        gossip.set_member("b", colour="red")
    assert listed() == {}


@pytest.fixture
async def real_node() -> AsyncIterator[MemoryEngine]:
    """A registered engine that stands in for a real node running in this process."""
    engine = MemoryEngine()
    registry.register(engine)
    yield engine
    registry.unregister(engine)
    await engine.finish()


async def test_memory_node_raises_if_real_node_is_running(real_node: MemoryEngine) -> None:
    with pytest.raises(RuntimeError, match="runs a node already"), memory_node():
        pass
    assert registry.running() is real_node


def test_active_fake_members_confirm_copies() -> None:
    with memory_node() as node:
        node.set_member("till-1")
        node.set_member("till-2", "suspected")
        assert services.set("k", 1, copies=2).data == 1
        with pytest.raises(services.WriteRefused, match="only 2 can") as raised:
            services.set("k", 2, copies=3)
        assert (raised.value.reason, services.get_value("k")) == ("copies", 1)
        with pytest.raises(services.WriteRefused, match="has a value"):
            services.set("k", 3, copies=2, if_version=0)
        services.delete("k", copies=2)
        assert services.get("k") is None


@pytest.mark.parametrize("status", ["suspected", "lost"])
def test_copies_all_is_unconfirmed_while_fake_member_is_down(status: str) -> None:
    with memory_node() as node:
        node.set_member("till-1")
        node.set_member("till-2", status)
        with pytest.raises(services.WriteUnconfirmed, match="not confirmed by till-2") as raised:
            services.set("k", 1, copies="all")
        assert (raised.value.copies, services.get_value("k")) == (2, 1)
        node.set_member("till-2", "inactive")
        assert services.set("k", 2, copies="all").data == 2


def test_copies_all_is_refused_while_half_of_cluster_is_down() -> None:
    with memory_node() as node:
        node.set_member("till-1", "lost")
        with pytest.raises(services.WriteRefused, match="half"):
            services.set("k", 1, copies="all")
        assert services.get("k") is None
