"""The Django signals for entry changes, member changes and messages."""

import asyncio
from collections.abc import AsyncIterator, Iterator
from typing import Any

import pytest
from asgiref.sync import sync_to_async
from django.db import connections

from gossip import background, services, signals
from gossip.core.machine.message_items import DeliveredMessage, DeliveryGap
from gossip.runtime import registry
from gossip.runtime.streams import listeners, watch
from gossip.runtime.tasks import Tasks
from gossip.runtime.timers import instant
from gossip.signals import (
    entry_changed,
    member_changed,
    message_received,
    messages_missed,
    send_changes,
    send_messages,
)
from gossip.testing import MemoryNode, memory_node
from tests.gossip.stores.databases import database_at
from tests.support.fakes.fake_node import FakeHandle, FakeNode
from tests.support.waiting import DEADLINE, until


@pytest.fixture
def node() -> Iterator[MemoryNode]:
    with memory_node() as running:
        yield running


@pytest.fixture
def received(monkeypatch: pytest.MonkeyPatch) -> Iterator[list[tuple[Any, ...]]]:
    """A list that records each `entry_changed` and `member_changed` signal."""
    monkeypatch.setattr(signals, "RETRY_DELAY", 0.001)
    heard: list[tuple[Any, ...]] = []

    def entry(key: str, entry: services.Entry, **_: Any) -> None:
        heard.append((key, entry.data))

    async def member(node_id: str, kind: services.ChangeKind, **_: Any) -> None:
        heard.append((node_id, kind.value))

    entry_changed.connect(entry)
    member_changed.connect(member)
    yield heard
    entry_changed.disconnect(entry)
    member_changed.disconnect(member)


async def test_receivers_get_changes_of_data_and_members(
    node: MemoryNode, received: list[tuple[Any, ...]]
) -> None:
    sending = asyncio.create_task(send_changes())
    await until(lambda: services.watch_counts().watching == 1)
    await services.aset("flags/dark", True)
    await services.adelete("flags/dark")
    await asyncio.to_thread(node.set_member, "b")
    await until(lambda: len(received) == 3)
    sending.cancel()
    assert received == [("flags/dark", True), ("flags/dark", None), ("b", "peer_joined")]


@pytest.mark.usefixtures("node")
def test_signal_closes_old_connection_of_receivers_but_not_of_job(
    tmp_path, django_db_blocker, monkeypatch
) -> None:
    used, rows = [], []

    def receiver(**_: Any) -> None:
        connections[alias].ensure_connection()
        used.append(connections[alias].connection)
        if len(used) == 2:
            connections.close_all()

    async def job() -> None:
        cursor = await sync_to_async(lambda: connections[alias].cursor().execute("SELECT 1"))()
        await until(lambda: services.watch_counts().watching == 1)
        await services.aset("first", 1)
        await services.aset("second", 1)
        await until(lambda: len(used) == 2)
        fetched = await sync_to_async(cursor.fetchall)()
        await sync_to_async(connections.close_all)()
        rows.extend(fetched)

    async def serve() -> None:
        tasks = Tasks()
        background.start(tasks)
        try:
            await until(lambda: rows)
        finally:
            await tasks.stop()

    monkeypatch.setattr(background, "_jobs", [send_changes, job])
    entry_changed.connect(receiver)
    with django_db_blocker.unblock(), database_at(tmp_path / "site.sqlite3") as alias:
        connections.settings[alias]["CONN_MAX_AGE"] = 0
        asyncio.run(serve())
    entry_changed.disconnect(receiver)
    assert rows == [(1,)]
    assert used[0] is not used[1]


@pytest.mark.slow
@pytest.mark.usefixtures("node")
async def test_all_entries_are_resent_after_receivers_fall_behind(
    received: list[tuple[Any, ...]], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(watch, "MAX_QUEUED_BYTES", 5_000)
    sending = asyncio.create_task(send_changes())
    await until(lambda: services.watch_counts().watching == 1)
    for number in range(100):
        await services.aset(f"k{number}", number)
    wanted = {(f"k{number}", number) for number in range(100)}
    await until(lambda: wanted <= set(received))
    sending.cancel()


@pytest.mark.slow
@pytest.mark.usefixtures("node")
async def test_expired_key_is_signalled_as_deleted_before_its_tombstone_arrives(
    received: list[tuple[Any, ...]],
) -> None:
    """When a key that another node wrote expires, this node waits a minute for its tombstone.

    Watchers aren't notified when that tombstone is stored, so no later signal corrects the value.
    """
    now = instant().wall
    await services.amerge(
        [
            services.Entry("expired", now - 2_000, b"1", now - 1_000, now - 2_000, "b"),
            services.Entry("live", now - 2_000, b"2", now + 600_000, now - 2_000, "b"),
        ]
    )
    stored = await anext(services.aslices(tombstones=True))
    assert [entry.deleted for entry in stored] == [False, False]
    sending = asyncio.create_task(send_changes(has_read=lambda: True))
    await until(lambda: len(received) == 2)
    sending.cancel()
    assert received == [("expired", None), ("live", 2)]


@pytest.fixture
async def newcomer() -> AsyncIterator[FakeNode]:
    """A fake node that is still catching up."""
    node = FakeHandle(FakeNode())
    node.interface.fall_behind()
    registry.register(node)
    yield node.interface
    registry.unregister(node)


async def test_new_node_signals_fetched_entries_and_members_once_after_catching_up(
    newcomer: FakeNode, received: list[tuple[Any, ...]]
) -> None:
    sending = asyncio.create_task(send_changes())
    await until(lambda: newcomer.refused_as_behind > 1)
    newcomer.know("b")
    newcomer.hold(services.Entry("fetched", 1, b"1"))
    newcomer.catch_up()
    await until(lambda: len(received) == 2)
    await services.aset("later", 2)
    await until(lambda: len(received) == 3)
    sending.cancel()
    assert received == [("b", "peer_joined"), ("fetched", 1), ("later", 2)]


async def test_receivers_get_existing_entries_and_members_if_node_starts_late(
    received: list[tuple[Any, ...]],
) -> None:
    failed = asyncio.Event()
    node = FakeHandle(FakeNode())
    node.interface.know("b")
    node.interface.hold(services.Entry("earlier", 1, b"1"))
    sending = asyncio.create_task(send_changes(failed.set))
    await failed.wait()
    registry.register(node)
    try:
        await until(lambda: received == [("b", "peer_joined"), ("earlier", 1)])
    finally:
        sending.cancel()
        registry.unregister(node)


@pytest.mark.usefixtures("node")
async def test_without_receivers_no_watch_is_opened() -> None:
    await asyncio.wait_for(send_changes(), DEADLINE)
    await asyncio.wait_for(send_messages(), DEADLINE)


async def test_signals_are_sent_for_received_and_missed_messages(
    node: MemoryNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(signals, "RETRY_DELAY", 0.001)
    monkeypatch.setattr(listeners, "MAX_QUEUED_BYTES", 5_000)
    heard: list[object] = []

    def received(message: services.Message, **_: Any) -> None:
        services.reply(message, message.data + 1)

    def missed(node_id: str | None, **_: Any) -> None:
        heard.append(node_id)

    async def deliver(*items) -> None:
        # Bypass `node.deliver`, which would send the signals itself.
        await asyncio.to_thread(node._background.run, node._engine.deliver(*items))

    node.set_member("b")
    message_received.connect(received)
    messages_missed.connect(missed)
    sending = asyncio.create_task(send_messages())
    try:
        await until(lambda: services.listener_counts().watching == 1)
        await deliver(DeliveredMessage("b", "add", b"1", "", "_reply/1"), DeliveryGap("b"))
        await until(lambda: heard == ["b"])
        assert [(each.to, each.data) for each in node.sent] == [("b", 2)]
        await deliver(DeliveredMessage("b", "large", b'"%b"' % (b"x" * 5_000)))
        await until(lambda: heard == ["b", None])
    finally:
        sending.cancel()
        message_received.disconnect(received)
        messages_missed.disconnect(missed)


@pytest.mark.usefixtures("node")
async def test_writes_during_replay_cause_no_second_replay_and_no_stale_signal(
    received, monkeypatch
):
    """Together, the writes exceed the watch's limit. They change a key that is already listed."""
    monkeypatch.setattr(watch, "MAX_QUEUED_BYTES", 5_000)
    keys = [f"item/{number:02}" for number in range(20)]
    await services.abatch([services.Write(key, "old") for key in [*keys, "report"]])

    async def rewrite(key, **_):
        if key in keys:
            await services.aset("report", key * 200)

    entry_changed.connect(rewrite)
    replayed = asyncio.Event()
    sending = asyncio.create_task(send_changes(replayed.set, has_read=lambda: True))
    try:
        await until(replayed.is_set)
        await services.aset("end", 1)
        await until(lambda: ("end", 1) in received)
    finally:
        sending.cancel()
        entry_changed.disconnect(rewrite)
    assert services.watch_counts().dropped == 0
    assert [key for key, _ in received if key in keys] == keys
    assert dict(received)["report"] == keys[-1] * 200


@pytest.mark.usefixtures("node")
async def test_replay_finishes_during_continuous_writes(received):
    await services.abatch([services.Write(key, 0) for key in "abc"])

    async def rewrite(key, entry, **_):
        if key == "a":
            await services.aset("a", entry.data + 1)

    entry_changed.connect(rewrite)
    sending = asyncio.create_task(send_changes(has_read=lambda: True))
    try:
        await until(lambda: ("c", 0) in received)
    finally:
        sending.cancel()
        entry_changed.disconnect(rewrite)
