"""Contract tests for `NodeInterface`, which run against each of its implementations."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager
from itertools import product
from pathlib import Path

import msgspec
import pytest
import pytest_asyncio

from gossip.conf import load
from gossip.core.errors import WriteRefused
from gossip.core.machine.events import KeyWrite
from gossip.core.machine.message_items import Outgoing
from gossip.core.replica.conditions import Absent
from gossip.core.replica.entries import Entry
from gossip.host.election import lease_election
from gossip.host.election.lease_election import LeaseElection
from gossip.host.redis.backends import open_layer
from gossip.host.redis.client import open_redis
from gossip.host.redis.lease import worker_address
from gossip.rpc.remote import RemoteNode
from gossip.rpc.server import Address
from gossip.runtime.engine import Engine
from gossip.runtime.interfaces import STEP, NodeInterface
from gossip.runtime.message_queue import SendRefused
from gossip.runtime.scans import Scan
from gossip.runtime.streams.listeners import Message, Topics
from gossip.runtime.streams.watch import ChangeFilter, ChangeKind, WatchRefused
from gossip.testing.engine import MemoryEngine
from tests.support.fakes.fake_node import FakeNode
from tests.support.fakes.node_interfaces import Subject, in_process, same_machine, socket_path
from tests.support.fakes.runtime_fakes import MemoryJournal
from tests.support.servers.redis_server import Valkey
from tests.support.waiting import until

__all__ = ["socket_path"]


@asynccontextmanager
async def in_a_test() -> AsyncIterator[Subject]:
    """The interface of the node that `gossip.testing` provides for the tests of other programs."""
    journal = MemoryJournal()
    engine = MemoryEngine(journal)
    made = Subject.on(engine, journal)
    yield made
    made.release()
    await engine.finish()


@asynccontextmanager
async def shared(server: Valkey, path: Path) -> AsyncIterator[Subject]:
    """The interface of a web process, which finds the worker through Redis and calls it by RPC."""

    async def epoch_holds(epoch: int, alias: str) -> bool:
        return True

    async with AsyncExitStack() as held:
        # A worker that renews its lease late checks the epoch in its database. This worker has no
        # database, so stub that check.
        patch = held.enter_context(pytest.MonkeyPatch.context())
        patch.setattr(lease_election, "_epoch_holds", epoch_holds)
        redis = await held.enter_async_context(open_redis(server.url))
        settings = load({"GOSSIP_REDIS_URL": server.url}, path)
        layer = await held.enter_async_context(open_layer(settings))
        election = LeaseElection(settings, redis, layer, "me")
        await election.wait_won()

        async def share(engine: Engine) -> None:
            await held.enter_async_context(election.lead(engine, 1))

        made = await held.enter_async_context(in_process(share))

        async def find() -> Address | None:
            found = await worker_address(redis, "gossip")
            return None if found is None else msgspec.msgpack.decode(found, type=Address)

        node = RemoteNode(find, "default")
        await node.client.begin()
        await node.client.wait_connected(30)
        yield Subject(node, made.hold, made.waiting, made.release, made.add_reason)
        made.release()
        await node.close()


@asynccontextmanager
async def fake() -> AsyncIterator[Subject]:
    node = FakeNode()

    def add_reason(reason: str) -> None:
        node.set_overview(reasons=(reason,))

    yield Subject(node, node.gate.clear, lambda: node.waiting, node.gate.set, add_reason)


@pytest_asyncio.fixture(params=["in_process", "shared", "same_machine", "in_a_test", "fake"])
async def subject(request: pytest.FixtureRequest) -> AsyncIterator[Subject]:
    make: AbstractAsyncContextManager[Subject]
    match request.param:
        case "in_process":
            make = in_process()
        case "shared":
            make = shared(request.getfixturevalue("server"), request.getfixturevalue("tmp_path"))
        case "same_machine":
            make = same_machine(request.getfixturevalue("socket_path"))
        case "in_a_test":
            make = in_a_test()
        case _:
            make = fake()
    async with make as made:
        yield made


@pytest.fixture
def node(subject: Subject) -> NodeInterface:
    return subject.interface


async def held(node: NodeInterface, prefix: str = "", after: str = "") -> list[Entry]:
    return [entry async for step in node.scan(Scan(prefix, after)) for entry in step]


async def test_get_returns_none_for_unwritten_key(node: NodeInterface) -> None:
    assert await node.get("k") is None
    assert await held(node) == []


async def test_running_node_is_ready_and_not_stale(node: NodeInterface) -> None:
    assert node.ready
    assert node.stale_for < 1
    assert node.loop is asyncio.get_running_loop()


async def test_overview_includes_process_health_problems(subject: Subject) -> None:
    assert (await subject.interface.overview()).reasons == ()
    subject.add_reason("an unprotected server")
    assert (await subject.interface.overview()).reasons == ("an unprotected server",)


async def test_read_after_write_returns_written_entry(node: NodeInterface) -> None:
    entry = (await node.write("k", b'{"a":1}')).result
    assert entry.key == "k"
    assert entry.raw == b'{"a":1}'
    assert await node.get("k") == entry
    assert await held(node) == [entry]


async def test_repeated_writes_to_key_have_increasing_versions(node: NodeInterface) -> None:
    versions = [(await node.write("k", b"1")).result.version for _ in range(3)]
    assert versions == sorted(set(versions))


async def test_delete_leaves_tombstone(node: NodeInterface) -> None:
    await node.write("k", b"1")
    tombstone = (await node.write("k", None)).result
    assert tombstone.deleted
    assert await node.get("k") == tombstone
    assert await held(node) == [tombstone]
    now = await node.overview()
    assert (now.live, now.total) == (0, 1)


async def test_entries_are_ordered_by_key(node: NodeInterface) -> None:
    for key in ("b", "ä", "a", "A", "ab"):
        await node.write(key, b"1")
    assert [entry.key for entry in await held(node)] == ["A", "a", "ab", "b", "ä"]


async def test_listing_returns_keys_that_match_prefix_and_sort_after_given_key(
    node: NodeInterface,
) -> None:
    for key in ("a", "a/1", "a/2", "ab", "b"):
        await node.write(key, b"1")
    for prefix, after, found in (
        ("a", "", ["a", "a/1", "a/2", "ab"]),
        ("a/", "", ["a/1", "a/2"]),
        ("a/", "a/1", ["a/2"]),
        ("a/", "Z", ["a/1", "a/2"]),
        ("a/", "b", []),
        ("", "a/2", ["ab", "b"]),
        ("", "a/15", ["a/2", "ab", "b"]),
        ("c", "", []),
    ):
        assert [entry.key for entry in await held(node, prefix, after)] == found, (prefix, after)


@pytest.mark.slow
async def test_filtered_listing_is_complete_across_chunks(node: NodeInterface) -> None:
    keys = [f"{letter}{number:03}" for letter in "abc" for number in range(400)]
    await asyncio.gather(*(node.write(key, b"1") for key in keys))
    for prefix, after in product(("", "b", "b1", "b399"), ("", "a399", "b", "b0999", "b398", "c")):
        wanted = [key for key in keys if key.startswith(prefix) and key > after]
        found = [entry.key for entry in await held(node, prefix, after)]
        assert found == wanted, (prefix, after)


@pytest.mark.slow
async def test_listing_returns_each_existing_key_once_despite_concurrent_writes(
    node: NodeInterface,
) -> None:
    keys = [f"k{number:04}" for number in range(2 * STEP + 1)]
    await asyncio.gather(*(node.write(key, b"1") for key in keys))
    reading = node.scan(Scan(after="k0000"))
    seen = await anext(reading)
    changed = (await node.write(keys[-1], b"2")).result
    await asyncio.gather(*(node.write(f"{key}+", b"1") for key in keys))
    async for step in reading:
        assert 0 < len(step) <= STEP
        seen += step
    assert [entry.key for entry in seen if not entry.key.endswith("+")] == keys[1:]
    assert seen == sorted(seen, key=lambda entry: entry.key)
    assert changed in await held(node)


async def test_listing_uses_smaller_chunks_for_large_values() -> None:
    async with in_process() as subject:
        for number in range(5):
            await subject.interface.write(f"k{number}", b'"%b"' % (b"x" * 40_000))
        assert [len(step) async for step in subject.interface.scan(Scan())] == [2, 2, 1]


@pytest.mark.slow
async def test_listing_yields_to_event_loop_between_chunks(node: NodeInterface) -> None:
    await asyncio.gather(*(node.write(f"k{number}", b"1") for number in range(2 * STEP)))
    reading, turn = node.scan(Scan()), asyncio.Event()
    await anext(reading)
    node.loop.call_soon(turn.set)
    await anext(reading)
    assert turn.is_set()


async def test_write_is_invisible_to_reads_until_durable(
    subject: Subject, node: NodeInterface
) -> None:
    old = (await node.write("k", b"1")).result
    subject.hold()
    writing = asyncio.create_task(node.write("k", b"2"))
    await until(subject.waiting)
    assert await node.get("k") == old
    assert await held(node) == [old]
    subject.release()
    written = (await writing).result
    assert await node.get("k") == written


async def test_cancelled_write_does_not_affect_other_writes(
    subject: Subject, node: NodeInterface
) -> None:
    subject.hold()
    impatient = asyncio.create_task(node.write("k", b"1"))
    await until(subject.waiting)
    impatient.cancel()
    await asyncio.wait((impatient,))
    subject.release()
    assert await node.get("k2") is None
    assert (await node.write("k2", b"2")).result.raw == b"2"


async def test_concurrent_writes_all_succeed(node: NodeInterface) -> None:
    written = await asyncio.gather(*(node.write(f"k{number}", b"1") for number in range(200)))
    assert [each.result.key for each in written] == [f"k{number}" for number in range(200)]
    assert len(await held(node)) == 200


async def test_status_properties_can_be_read_from_another_thread(node: NodeInterface) -> None:
    def poll() -> tuple[bool, bool, int]:
        return node.ready, node.stale_for < 1, node.watch_counts.watching

    assert await asyncio.to_thread(poll) == (True, True, 0)


async def test_watcher_receives_writes_and_deletes_with_entries(node: NodeInterface) -> None:
    watch = await node.watch(ChangeFilter(), None, node.loop)
    written = [(await node.write("k", value)).result for value in (b"1", None)]
    changes = [await anext(watch) for _ in range(2)]
    assert [change.entry for change in changes] == written
    assert [change.kind for change in changes] == [ChangeKind.DATA_SET, ChangeKind.DATA_DELETED]
    assert await node.get("k") == written[1]
    assert node.watch_counts.watching == 1
    watch.close()
    assert node.watch_counts.watching == 0


async def test_watcher_receives_write_only_after_commit(
    subject: Subject, node: NodeInterface
) -> None:
    watch = await node.watch(ChangeFilter(), None, node.loop)
    subject.hold()
    writing = asyncio.create_task(node.write("k", b"1"))
    await until(subject.waiting)
    hearing = asyncio.create_task(watch.batch())
    await asyncio.sleep(0)
    assert not hearing.done()
    subject.release()
    written = (await writing).result
    assert [change.entry for change in await hearing] == [written]
    watch.close()


async def test_list_of_departed_members_is_empty_on_new_node(node: NodeInterface) -> None:
    assert await node.absent() == []


async def test_batch_is_atomic_and_error_includes_failing_key(node: NodeInterface) -> None:
    nothing = KeyWrite.delete("nothing", Absent())
    b, a = (
        await node.batch([KeyWrite("b", b"1"), nothing, KeyWrite("a", b"2", Absent(), 60_000)])
    ).result
    with pytest.raises(WriteRefused) as refusal:
        await node.batch([KeyWrite("c", b"3"), KeyWrite("a", b"3", Absent())])
    assert (refusal.value.reason, refusal.value.key) == ("condition", "a")
    assert await held(node) == [a, b]


async def test_batch_delete_of_missing_key_stores_tombstone_but_returns_no_entry(
    node: NodeInterface,
) -> None:
    assert (await node.batch([KeyWrite.delete("missing")])).result == []
    assert [(entry.key, entry.deleted) for entry in await held(node)] == [("missing", True)]


async def test_merge_stores_and_counts_only_newer_entries(node: NodeInterface) -> None:
    ours, theirs = (await node.write("a", b"1")).result, Entry("b", 5, b"2", None, 5, "elsewhere")
    assert (await node.merge([Entry("a", 5, b"2"), theirs])).result == 1
    assert await held(node) == [ours, theirs]


@pytest.mark.slow
async def test_many_concurrent_megabyte_batches_all_succeed(node: NodeInterface) -> None:
    value = b'"%b"' % (b"x" * 131_000)
    writes = [KeyWrite(str(number), value) for number in range(8)]
    results = await asyncio.gather(*(node.batch(writes) for _ in range(17)))
    assert {len(written.result) for written in results} == {8}


async def test_listing_excludes_key_written_after_the_listing_was_requested() -> None:
    async with in_process() as made:
        await made.interface.write("a", b"1")
        reading = made.interface.scan(Scan())
        await made.interface.write("b", b"1")
        assert [[entry.key for entry in step] async for step in reading] == [["a"]]
        assert made.interface.stale_for == 0


async def test_stopped_node_ends_watches_and_rejects_new_ones() -> None:
    async with in_process() as made:
        watch = await made.interface.watch(ChangeFilter(), None, made.interface.loop)
        await made.interface.write("k", b"1")
    assert [change.subject async for change in watch] == ["k"]
    with pytest.raises(WatchRefused):
        await made.interface.watch(ChangeFilter(), None, made.interface.loop)


async def test_stopped_node_rejects_writes_and_is_not_ready() -> None:
    async with in_process() as made:
        node = made.interface
    assert not node.ready
    with pytest.raises(WriteRefused) as refusal:
        await node.write("k", b"1")
    assert refusal.value.reason == "stopping"


async def test_metrics_of_idle_node_show_no_storage_failure_and_empty_queues(
    subject: Subject,
) -> None:
    node = subject.interface
    idle = await node.vitals()
    assert (idle.backlog, idle.journal_failing, idle.writes_waiting) == (0, False, 0)
    assert idle.events_waiting == idle.outbound_waiting == 0


async def test_forgetting_unknown_member_does_nothing(node: NodeInterface) -> None:
    await node.forget("nobody")
    assert await node.members() == []


async def test_listeners_receive_matching_messages_in_order(
    node: NodeInterface,
) -> None:
    me = (await node.overview()).me.node_id
    listener = await node.listen(Topics("a"), node.loop)
    asker = await node.listen(Topics(key="_reply/1"), node.loop)
    assert (node.listener_counts.watching, node.watch_counts.watching) == (2, 0)
    with pytest.raises(SendRefused, match="'nobody' is not listed") as refusal:
        await node.send([Outgoing("a", b"0"), Outgoing("a", b"0", "nobody")])
    assert refusal.value.reason == "unreachable"
    await node.send([Outgoing("a/1", b"1", reply="_reply/1"), Outgoing("b", b"2")])
    await node.send([Outgoing("_reply/12", b"3", me), Outgoing("_reply/1", b"4", me)])
    await node.send([Outgoing("a/2", b"5"), Outgoing("a/2", b"5")])
    async with asyncio.timeout(30):
        assert [await anext(listener) for _ in range(3)] == [
            Message(me, "a/1", b"1", None, "_reply/1"),
            *[Message(me, "a/2", b"5")] * 2,
        ]
        assert await asker.batch() == [Message(me, "_reply/1", b"4", me)]
    listener.close()
    asker.close()
    assert node.listener_counts.watching == 0


async def test_tag_change_is_visible_in_overview_immediately(node: NodeInterface) -> None:
    await node.tag("role", "signer", 60_000)
    assert (await node.overview()).me.tags == {"role": "signer"}
    await node.tag("role", None, None)
    assert (await node.overview()).me.tags == {}
