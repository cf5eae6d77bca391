"""`RemoteNode` reads from the worker, and falls back to the database while the worker is down."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import closing, suppress
from time import monotonic
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import msgspec
import pytest
from django.db import connections

from gossip import __version__
from gossip.core.errors import Unavailable, WriteUnanswered, WriteUnconfirmed
from gossip.core.health import Mark
from gossip.core.replica.entries import Entry
from gossip.core.replica.sync_status import SyncStatus
from gossip.core.stats import MemberFilter, Stats
from gossip.rpc import client as upstream
from gossip.rpc import protocol
from gossip.rpc.client import RpcClient
from gossip.rpc.protocol import Worker
from gossip.rpc.remote import RemoteNode
from gossip.rpc.server import Address, RpcServer, local_address, serve_locally
from gossip.rpc.snapshot import parse, take
from gossip.runtime.change_counters import CounterReader, Location
from gossip.runtime.interfaces import STEP
from gossip.runtime.scans import Scan
from gossip.runtime.streams.watch import ChangeFilter, WatchEnded
from gossip.runtime.timers import instant
from gossip.stores.database_reads import StoredEntries
from gossip.stores.rows import upsert_entries
from gossip.stores.sync_status import write_sync_status
from tests.gossip.rpc.fake_worker import STORED, World, alias, world
from tests.support.fakes.fake_hub import Listening
from tests.support.fakes.fake_node import FakeNode
from tests.support.waiting import DEADLINE, until

__all__ = ["alias", "world"]


async def test_reads_and_writes_go_to_connected_worker(world: World) -> None:
    written = (await world.remote.write("k", b"1")).result
    assert await world.remote.get("k") == written
    assert await world.remote.get("x") is None
    assert await world.listed() == [written]
    await world.stop()


@pytest.mark.slow
async def test_blocking_read_gets_entries_directly_from_database(world: World, alias: str) -> None:
    assert [world.remote.get_now([entry.key])[0] for entry in STORED] == STORED
    await asyncio.to_thread(in_database, alias, SyncStatus(complete=False))
    with pytest.raises(Unavailable, match="has not caught up"):
        world.remote.get_now(["missing"])
    await world.stop()


def in_database(alias: str, sync_status: SyncStatus) -> None:
    write_sync_status(alias, sync_status)
    connections[alias].close()


@pytest.mark.parametrize("call", [("write", "k", b"1"), ("batch", []), ("merge", [])])
async def test_unexpected_worker_exception_during_write_raises_write_unanswered(
    world: World, monkeypatch: pytest.MonkeyPatch, call: tuple[str, ...]
) -> None:
    async def write(*_: object) -> None:
        raise ZeroDivisionError

    monkeypatch.setattr(world.node, call[0], write)
    with pytest.raises(WriteUnanswered):
        await getattr(world.remote, call[0])(*call[1:])


async def test_worker_of_another_release_is_refused(world: World, monkeypatch) -> None:
    """The two processes might otherwise misread each other's listings and messages."""

    async def find():
        return local_address(world.path)

    monkeypatch.setattr(protocol, "CALLS", protocol.CALLS.replace(__version__, "0.13.0"))
    other = upstream.RpcClient(find)
    await other.begin()
    connected, why = other.connected, other.last_error
    await other.close()
    await world.stop()
    assert not connected
    assert "runs another release" in why


async def test_reads_fall_back_to_database_after_worker_stops(world: World) -> None:
    await world.stop()
    assert await world.remote.get("k0001") == STORED[1]
    assert await world.remote.get("x") == Entry("x", 1, None)
    assert await world.remote.get("k") is None
    assert await world.listed() == [*STORED, Entry("x", 1, None)]
    assert await world.listed("k", "k0499") == STORED[500:]
    assert await world.listed("k05") == STORED[500:]
    assert await world.listed("y") == []


@pytest.mark.slow
async def test_reads_fall_back_to_database_while_worker_hangs(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(upstream, "RESPONSE_TIMEOUT", 0.05)
    monkeypatch.setattr(upstream, "CHECK_INTERVAL", 0.05)
    resumed = asyncio.Event()

    async def hang(*_: object) -> None:
        await resumed.wait()

    for method in "get", "vitals":
        monkeypatch.setattr(world.node, method, hang)
    assert await world.remote.get("k0001") == STORED[1]
    assert len(await world.listed()) == len(STORED) + 1
    resumed.set()
    await world.stop()


@pytest.mark.parametrize("how", ["lost", "stopped"])
async def test_listing_continues_from_database_if_worker_is_lost_midway(
    world: World, monkeypatch: pytest.MonkeyPatch, how: str
) -> None:
    gone = asyncio.Event()

    async def broken_off(prefix: str, after: str, *, live: bool) -> AsyncIterator[list[Entry]]:
        yield STORED[:1]
        yield STORED[1:STEP]
        await gone.wait()
        raise Unavailable(how)

    monkeypatch.setattr(world.node, "entries", broken_off)
    listing = world.remote.scan(Scan())
    assert await anext(listing) + await anext(listing) == STORED[:STEP]
    if how == "lost":
        gone.set()
    else:
        await world.stop()
    assert [each.key async for step in listing for each in step] == ["k0500", "k0501", "x"]


async def test_paused_listing_does_not_continue_on_new_worker(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def first_keys(prefix: str, after: str, *, live: bool) -> AsyncIterator[list[Entry]]:
        yield STORED[:1]
        yield STORED[1:STEP]

    monkeypatch.setattr(world.node, "entries", first_keys)
    listing = world.remote.scan(Scan())
    assert await anext(listing) + await anext(listing) == STORED[:STEP]
    await world.stop()
    async with serve_locally(RpcServer(Listening(), FakeNode()), world.path):
        await world.remote.client.wait_connected(DEADLINE)
        assert [each.key async for step in listing for each in step] == ["k0500", "k0501", "x"]


async def test_health_of_unready_worker_lists_problem_once(world: World) -> None:
    reasons = ("clock: This node's clock is wrong.",)
    world.node.set_overview(reasons=reasons)
    world.node.set_vitals(ready=False)
    await until(lambda: world.remote.reasons == reasons)
    assert (await world.remote.overview()).reasons == reasons


@pytest.mark.slow
async def test_cached_overview_and_members_are_served_after_worker_stops(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(upstream.CACHED_METHODS, Worker.members, 0.0)
    stats = Stats(duplicates=3, refused=Counter({"size": 2}))
    world.node.set_overview(stats=stats, reasons=("journal: disk full",))
    world.node.know("0xpeer")
    world.node.set_vitals(ready=False)
    await until(lambda: world.remote.reasons == ("journal: disk full",))
    await until(lambda: world.remote.client.last(Worker.members))
    assert not world.remote.ready
    await world.stop()
    (reason,) = world.remote.reasons
    assert reason.startswith("worker: ")
    last = await world.remote.overview()
    assert last.reasons == ("journal: disk full", *world.remote.reasons)
    assert abs(last.me.last_seen - instant().wall) < 10_000
    assert msgspec.structs.asdict(last.stats) == msgspec.structs.asdict(stats)
    assert type(last.stats.refused) is Counter
    assert await world.remote.members() == await world.node.members()
    with pytest.raises(Unavailable):
        await world.remote.history("", None, None)


async def test_most_recent_cached_member_list_is_served_while_worker_is_down(world: World) -> None:
    await world.stop()
    world.node.know("0xlater")
    plain = await take(world.node)
    world.remote.keep_snapshot(parse(plain | {"at": plain["at"] - 3_600_000}))
    assert await world.remote.members() == []
    assert world.remote.stale_for < 3_600
    # This snapshot is newer, and comes from a worker whose clock is an hour ahead.
    world.remote.keep_snapshot(parse(plain | {"at": plain["at"] + 3_600_000}))
    assert await world.remote.members() == world.node.views
    assert world.remote.stale_for >= 0


async def test_watch_ends_with_reason_sent_by_worker(world: World) -> None:
    first, second = [
        await world.remote.watch(ChangeFilter(), None, world.remote.loop) for _ in range(2)
    ]
    first.close()
    await until(lambda: world.node.watch_counts.watching == 1)
    world.node.feed.close()
    with pytest.raises(WatchEnded) as ended:
        await second.batch()
    assert ended.value.reason == "stopping"
    await world.stop()


async def test_watch_ends_when_remote_node_is_closed(world: World) -> None:
    watch = await world.remote.watch(ChangeFilter(), None, world.remote.loop)
    await world.remote.close()
    async with asyncio.timeout(DEADLINE):
        assert [change async for change in watch] == []


async def test_health_checks_do_not_fetch_member_list_every_time(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(upstream, "CHECK_INTERVAL", 0.01)
    asked: Counter[str] = Counter()

    def counted(method: str) -> Callable[[], Awaitable[object]]:
        answer = getattr(world.node, method)

        async def ask() -> object:
            asked[method] += 1
            return await answer()

        return ask

    for method in "vitals", "members":
        monkeypatch.setattr(world.node, method, counted(method))
    await until(lambda: asked["vitals"] > 10)
    assert asked["members"] == 0
    await world.remote.members()
    assert asked["members"] == 1
    await world.stop()


async def test_rpc_client_receives_number_of_copies_for_confirmed_and_unconfirmed_writes(
    world: World,
) -> None:
    assert (await world.remote.write("k", b"1", copies=3)).copies == 3
    assert (await world.remote.batch([], "all")).copies == 1
    world.node.refusal = WriteUnconfirmed(2, "the write is made")
    with pytest.raises(WriteUnconfirmed, match="the write is made") as late:
        await world.remote.merge([], 3)
    assert late.value.copies == 2
    await world.stop()


async def test_client_learns_from_each_response_whether_data_is_stale_or_incomplete(
    world: World,
) -> None:
    for world.node.stale in ("minority", None):
        await world.remote.get("k")
        assert world.remote.stale == world.node.stale
    for world.node.stale, world.node.partial in (("behind", True), (None, False)):
        await world.listed()
        assert (world.remote.stale, world.remote.partial) == (world.node.stale, world.node.partial)
    # The worker is connected, but the answer is from the database.
    world.node.unavailable = Unavailable("another process has taken over")
    assert await world.remote.get("k0001") == STORED[1]
    assert world.remote.stale == "worker"
    await world.stop()
    assert (await world.remote.overview()).stale == "worker"


async def test_closing_database_reader_fails_pending_reads_without_cancelling(alias: str) -> None:
    stored = StoredEntries(alias)
    reads = [asyncio.create_task(stored.get_many(["k0001"])) for _ in range(200)]
    await asyncio.sleep(0)
    stored.close()
    results = await asyncio.gather(*reads, stored.get_many(["k0001"]), return_exceptions=True)
    assert set(map(type, results)) - {list} == {Unavailable}


async def test_client_connects_to_starting_worker_without_waiting_for_member_list(
    alias: str, tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    world = World(alias, tmp_path_factory.mktemp("node"))
    world.node.set_overview(reasons=("starting",))
    monkeypatch.setattr(world.node, "members", asyncio.Event().wait)
    await world.start()
    assert world.remote.client.connected
    await world.stop()
    await world.remote.close()


async def test_database_listing_limits_chunk_size_in_bytes(world, alias):
    large = [Entry(f"large{number}", 1, b'"%b"' % (b"x" * 40_000)) for number in range(5)]
    await asyncio.to_thread(lambda: (upsert_entries(alias, large), connections[alias].close()))
    await world.stop()
    assert [len(step) async for step in world.remote.scan(Scan("large"))] == [2, 2, 1]


@pytest.mark.parametrize("closed", [False, True])
async def test_idle_or_closed_database_reader_closes_its_connection(
    alias: str, closed: bool
) -> None:
    with closing(StoredEntries(alias)) as stored:
        used = stored.read_now(lambda: connections[alias])
        await stored.get_many(["k0001"])
        if closed:
            stored.close()
        await until(lambda: used.connection is None)


@pytest.mark.parametrize("worker", ["present", "of an earlier release", "away"])
async def test_member_search_works_even_if_worker_is_stopped_or_runs_older_release(
    world: World, monkeypatch: pytest.MonkeyPatch, worker: str
) -> None:
    monkeypatch.setitem(upstream.CACHED_METHODS, Worker.members, 0.0)
    world.node.know("0xa", tags={"role": "db"})
    world.node.know("0xb", tags={"role": "web"})
    if worker == "away":
        await until(lambda: world.remote.client.last(Worker.members))
        await world.stop()
    elif worker != "present":
        monkeypatch.delattr(FakeNode, "find_members")
    found = await world.remote.find_members(MemberFilter(tags=(("role", "web"),)))
    assert [view.node_id for view in found] == ["0xb"]
    assert world.remote.stale == ("worker" if worker == "away" else None)


@pytest.mark.slow
async def test_member_list_of_large_cluster_is_refetched_only_after_change(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    def kept() -> list[str]:
        return [view.record.region for view in client.last(Worker.members)[:1]]

    client = world.remote.client
    monkeypatch.setitem(upstream.CACHED_METHODS, Worker.members, 0.0)
    for number in range(1_000):
        world.node.know(f"0x{number}", region="old")
    await until(lambda: kept() == ["old"])
    world.node.views.pop()
    world.node.know("0x", region="new")
    changed = monotonic()
    await until(lambda: client.kept_at(Worker.vitals) > changed + upstream.CHECK_INTERVAL)
    assert kept() == ["old"]
    world.node.set_overview(members_root="another")
    await until(lambda: kept() == ["new"])


async def test_closing_process_finishes_pending_write_and_rejects_new_write(world, monkeypatch):
    arrived, finish, write = asyncio.Event(), asyncio.Event(), world.node.write

    async def slow_write(key, *rest):
        if key == "pending":
            arrived.set()
            await finish.wait()
        return await write(key, *rest)

    monkeypatch.setattr(world.node, "write", slow_write)
    monkeypatch.setattr(upstream, "SETTLE_TIMEOUT", 60)
    pending = asyncio.create_task(world.remote.write("pending", b"1"))
    await arrived.wait()
    closed = asyncio.create_task(world.remote.client.close())
    await asyncio.sleep(0)
    with pytest.raises(Unavailable, match="this process is stopping"):
        await world.remote.write("late", b"1")
    finish.set()
    assert (await pending).result.key == "pending"
    await closed
    assert await world.node.get("late") is None
    await world._serving.__aexit__(None, None, None)


async def test_unready_worker_without_reason_is_reported_as_starting(world, monkeypatch):
    unready = msgspec.structs.replace(await world.node.vitals(), ready=False)

    async def vitals():
        return unready

    monkeypatch.setattr(world.node, "vitals", vitals)
    await until(lambda: world.remote.reasons)
    assert world.remote.reasons == ("starting",)
    await world.stop()


async def test_closed_client_stops_looking_for_worker_if_cancellation_is_swallowed():
    """redis-py can swallow a cancellation while the client looks up the worker's address."""
    lookups = []

    async def find():
        lookups.append(asyncio.current_task())
        if len(lookups) == 2:
            with suppress(asyncio.CancelledError):
                await asyncio.Event().wait()

    client = upstream.RpcClient(find)
    await client.begin()
    await until(lambda: len(lookups) == 2)
    await client.close()
    assert lookups[1].done()


CURRENT, IN_DATABASE = Entry("k", 2, b"2"), Entry("k", 1, b"1")


@pytest.mark.parametrize(
    ("connected", "ready", "stale", "expected"),
    [
        pytest.param(True, True, None, CURRENT, id="ready"),
        pytest.param(True, True, Mark.BEHIND, CURRENT, id="ready but behind"),
        pytest.param(True, False, None, CURRENT, id="not ready but in sync"),
        pytest.param(True, False, Mark.BEHIND, IN_DATABASE, id="catching up"),
        pytest.param(True, False, Mark.PROVISIONAL, IN_DATABASE, id="provisional"),
        pytest.param(False, False, None, IN_DATABASE, id="disconnected"),
    ],
)
async def test_blocking_read_uses_worker_unless_disconnected_or_in_initial_sync(
    monkeypatch, connected, ready, stale, expected
):
    monkeypatch.setattr(RpcClient, "connected", connected)
    monkeypatch.setattr(RemoteNode, "ready", ready)
    remote = RemoteNode(AsyncMock(), None)
    remote.client.stale = stale
    remote.in_other_thread = lambda: Mock(peek_many=lambda _: {"k": CURRENT})
    monkeypatch.setattr(remote.stored, "get_now", lambda _: [IN_DATABASE])
    assert remote.get_now(["k"]) == [expected]
    await remote.close()


async def test_entries_stay_cached_until_connection_closes(monkeypatch):
    # A process can't read its own change counters, so both sides of them are fakes.
    counters = SimpleNamespace(
        location=lambda: Location(1, 1, "name", 1),
        extend=lambda _: None,
        count=lambda _: 0,
        valid=True,
    )
    monkeypatch.setattr(CounterReader, "open", lambda *_: counters)
    server = RpcServer(Listening(), FakeNode(), "secret", counters=counters)
    address = Address(1, "127.0.0.1", await server.open("127.0.0.1"), "secret")
    remote = RemoteNode(AsyncMock(return_value=address), None)
    try:
        await remote.client.begin()
        await remote.write("a", b"1")
        entry = await remote.get("a")
        await remote.get("missing")
        assert remote.peek_many(["a", "missing"]) == {"a": entry}
    finally:
        await remote.close()
        await server.close()
    assert remote.peek_many(["a"]) is None
