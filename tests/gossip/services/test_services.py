"""Tests of the `gossip.services` Python API, called from coroutines and from threads."""

import asyncio
import math
import threading
from collections.abc import Callable, Coroutine
from typing import Any

import msgspec
import pytest

from gossip import services
from gossip.core.errors import EntryFault, WriteRefused, WriteUnanswered
from gossip.core.replica.entries import Entry
from gossip.runtime.interfaces import STEP
from gossip.services import (
    ChangeKind,
    ForgetRefused,
    NoEngine,
    Unavailable,
    UnknownKey,
    UnknownMember,
    dispatch,
)
from tests.support.fakes.fake_node import NOW, FakeNode
from tests.support.waiting import until


def nested(depth: int) -> list[Any]:
    value: list[Any] = []
    for _ in range(depth - 1):
        value = [value]
    return value


# Reading


async def test_get_returns_an_entry_only_if_it_has_a_value(fake: FakeNode) -> None:
    entry = Entry("k", 5, b"null")
    fake.hold(entry, Entry("gone", 5, None))
    assert await services.aget("k") == await asyncio.to_thread(services.get, "k") == entry
    assert await services.aget("gone") is None
    assert await services.aget("never") is None


async def test_expired_key_is_treated_as_missing_by_get_list_and_delete(fake: FakeNode) -> None:
    fake.hold(Entry("past", 5, b"1", 1), Entry("future", 5, b"1", 2**53 - 1))
    assert await services.aget("past") is None
    assert await services.aget("future") is not None
    assert [entry.key async for entry in services.aentries()] == ["future"]
    with pytest.raises(UnknownKey):
        await services.adelete("past")


@pytest.mark.parametrize("ttl", [0, -1, math.nan, math.inf, services.LONGEST_TTL + 1])
async def test_a_ttl_out_of_bounds_is_refused(fake: FakeNode, ttl: float) -> None:
    with pytest.raises(EntryFault, match="ttl"):
        await services.aset("k", 1, ttl=ttl)
    assert await fake.held() == []


@pytest.mark.parametrize(
    ("asked", "keys"),
    [
        ({}, ["a", "b", "ba", "c"]),
        ({"prefix": "b"}, ["b", "ba"]),
        ({"after": "a", "limit": 2}, ["b", "ba"]),
        ({"prefix": "x"}, []),
    ],
)
async def test_entries_are_ordered_and_without_tombstones(
    fake: FakeNode, asked: dict[str, Any], keys: list[str]
) -> None:
    fake.hold(*(Entry(key, 1, b"1") for key in ["b", "a", "ba", "c"]), Entry("bb", 1, None))
    assert [entry.key async for entry in services.aentries(**asked)] == keys

    def in_a_thread() -> list[str]:
        return [entry.key for entry in services.entries(**asked)]

    async def in_another_loop() -> list[str]:
        return [entry.key async for entry in services.aentries(**asked)]

    assert await asyncio.to_thread(in_a_thread) == keys
    assert await asyncio.to_thread(asyncio.run, in_another_loop()) == keys


async def test_slices_function_yields_entries_in_chunks_of_limited_size(fake: FakeNode) -> None:
    fake.hold(*(Entry(f"k{number:04}", 1, b"1") for number in range(2 * STEP + 1)))
    sizes = [STEP, STEP, 1]
    assert [len(entries) async for entries in services.aslices()] == sizes
    assert await asyncio.to_thread(lambda: [len(step) for step in services.slices()]) == sizes
    some = services.aslices(after="k0998", limit=STEP + 1)
    assert [entry.key async for step in some for entry in step] == ["k0999", "k1000"]
    limited = services.aslices(limit=STEP + 2)
    assert [len(entries) async for entries in limited] == [STEP, 2]


async def test_a_listing_shows_the_state_at_the_time_of_the_call(fake: FakeNode) -> None:
    steps = services.aslices(tombstones=True)
    fake.hold(Entry("k", 1, None))
    assert [step async for step in steps] == []
    assert [step async for step in services.aslices(tombstones=True)] == [[Entry("k", 1, None)]]


async def test_listing_in_thread_is_snapshot_from_time_of_call(fake: FakeNode) -> None:
    fake.hold(Entry("a", 1, b"1"))
    steps = await asyncio.to_thread(services.slices)
    fake.hold(Entry("b", 1, b"1"))
    assert await asyncio.to_thread(list, steps) == [[Entry("a", 1, b"1")]]


async def test_members_can_be_listed_by_status(fake: FakeNode) -> None:
    fake.know("0xb", "suspected")
    fake.know("0xa")
    assert [view.record.node_id for view in await services.amembers()] == ["0xa", "0xb"]
    assert [view.record.node_id for view in await services.amembers("suspected")] == ["0xb"]


async def test_reads_give_same_results_from_any_thread_or_event_loop(fake: FakeNode) -> None:
    fake.know("0xa")
    both: list[tuple[Callable[[], Coroutine[Any, Any, object]], Callable[[], object]]] = [
        (services.amembers, services.members),
        (services.aoverview, services.overview),
        (services.ahealth, services.health),
        (services.avitals, services.vitals),
    ]
    for coroutine, call in both:
        result = await coroutine()
        assert result
        assert await asyncio.to_thread(call) == result
        assert await asyncio.to_thread(asyncio.run, coroutine()) == result


async def test_blocking_calls_in_the_nodes_own_event_loop_are_refused(fake: FakeNode) -> None:
    fake.hold(Entry("k", 1, b"1"))
    calls: dict[str, Callable[[], object]] = {
        "aset": lambda: services.set("k", 1),
        "adelete": lambda: services.delete("k"),
        "aentries": services.entries,
        "aslices": services.slices,
        "amembers": services.members,
        "aoverview": services.overview,
        "ahealth": services.health,
        "avitals": services.vitals,
        "aforget": lambda: services.forget("0xa"),
    }
    for instead, call in calls.items():
        assert callable(getattr(services, instead))
        with pytest.raises(RuntimeError, match=rf"await {instead}\(\) instead"):
            call()
    assert services.get("k") == services.get_many(["k", "other"])["k"] == Entry("k", 1, b"1")


def test_calls_without_running_node_raise_error_that_suggests_rungossip_command() -> None:
    for call in (services.overview, services.members, services.slices, services.health):
        with pytest.raises(NoEngine, match="rungossip"):
            call()
    with pytest.raises(NoEngine):
        services.set("k", 1)
    with pytest.raises(NoEngine):
        asyncio.run(services.aget("k"))
    assert services.ready().ready is False


async def test_every_read_fails_while_the_node_is_unavailable(fake: FakeNode) -> None:
    fake.unavailable = Unavailable("the view does not answer")
    for read in (services.amembers, services.aoverview, services.ahealth):
        with pytest.raises(Unavailable, match="the view does not answer"):
            await read()
    with pytest.raises(Unavailable, match="the view does not answer"):
        await asyncio.to_thread(services.get, "k")
    with pytest.raises(Unavailable, match="the view does not answer"):
        await asyncio.to_thread(lambda: list(services.slices()))


async def test_reading_from_another_thread_times_out(
    fake: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(dispatch, "TIMEOUT", 0.01)
    outcomes: list[BaseException] = []

    def read() -> None:
        with pytest.raises(Unavailable) as late:
            services.get("k")
        outcomes.append(late.value)
        with pytest.raises(Unavailable) as late:
            asyncio.run(services.aget("k"))
        outcomes.append(late.value)

    reading = threading.Thread(target=read)
    reading.start()
    # This blocks the node's event loop until both reads have ended.
    reading.join()
    assert [str(late) for late in outcomes] == ["the node did not answer within 0.01 s"] * 2


# Writing


async def test_a_thread_can_set_a_key(fake: FakeNode) -> None:
    entry = await asyncio.to_thread(services.set, "k", {"a": [1, 2.0, None, True, "é"]})
    assert entry.version == NOW
    assert await fake.get("k") == entry
    assert entry.raw == '{"a":[1,2,null,true,"é"]}'.encode()


async def test_a_thread_can_delete_a_key(fake: FakeNode) -> None:
    fake.hold(Entry("k", 5, b"1"))
    tombstone = await asyncio.to_thread(services.delete, "k")
    assert tombstone.deleted


async def test_a_coroutine_in_the_nodes_event_loop_can_write(fake: FakeNode) -> None:
    entry = await services.aset("k", msgspec.Raw(b' {"a" : 1.0} '))
    assert entry.raw == b'{"a":1}'
    assert (await services.adelete("k")).deleted


async def test_a_coroutine_in_another_event_loop_can_write(fake: FakeNode) -> None:
    entry = await asyncio.to_thread(asyncio.run, services.aset("k", 1))
    assert await fake.get("k") == entry


@pytest.mark.parametrize(
    "value",
    [
        math.nan,
        math.inf,
        {"a": [-math.inf]},
        {1: 2},
        {None: 2},
        {"a": {("b",): 1}},
        b"bytes",
        {1, 2},
        object(),
        "\ud800",
        {"\udfff": 1},
        10**400,
        pytest.param(10**5000, id="5000 digits"),
        msgspec.Raw(b"NaN"),
        msgspec.Raw(b""),
        nested(33),
    ],
)
async def test_a_value_that_json_cannot_express_is_refused(fake: FakeNode, value: object) -> None:
    with pytest.raises(EntryFault):
        await services.aset("k", value)
    assert await fake.get("k") is None


async def test_a_value_that_contains_itself_is_refused(fake: FakeNode) -> None:
    endless: list[Any] = []
    endless.append(endless)
    with pytest.raises(EntryFault) as fault:
        await services.aset("k", endless)
    assert fault.value.reason == "depth"


async def test_value_nested_32_levels_deep_is_accepted(fake: FakeNode) -> None:
    assert (await services.aset("k", nested(32))).raw == b"[" * 32 + b"]" * 32


@pytest.mark.parametrize("key", ["", "a" * 513, "é" * 257, "\ud800"])
async def test_an_invalid_key_is_refused(fake: FakeNode, key: str) -> None:
    with pytest.raises(EntryFault) as fault:
        await services.aset(key, 1)
    assert fault.value.reason == "key"


async def test_deleting_a_missing_key_raises_a_key_error(fake: FakeNode) -> None:
    fake.hold(Entry("gone", 5, None))
    for key in ("gone", "never"):
        with pytest.raises(KeyError) as unknown:
            await services.adelete(key)
        assert isinstance(unknown.value, UnknownKey)
        assert str(unknown.value) == f"Key '{key}' not found"


async def test_unconditional_delete_of_missing_key_writes_tombstone_if_key_is_valid(
    fake: FakeNode,
) -> None:
    for key, version in ("plain", None), ("conditional", 7), ("", None), ("x" * 513, None):
        with pytest.raises(UnknownKey):
            await services.adelete(key, if_version=version)
    assert [(entry.key, entry.deleted) for entry in await fake.held()] == [("plain", True)]


@pytest.mark.parametrize(("reason", "error"), [("owner", UnknownKey), ("journal", WriteRefused)])
async def test_deleting_missing_key_owned_by_another_node_raises_unknown_key_error(
    fake: FakeNode, reason: str, error: type[Exception]
) -> None:
    fake.refusal = WriteRefused(reason)
    with pytest.raises(error):
        await services.adelete("k")


async def test_write_refusal_is_raised_by_set_and_aset(fake: FakeNode) -> None:
    fake.refusal = WriteRefused("clock", "off by an hour")
    with pytest.raises(WriteRefused, match="off by an hour"):
        await services.aset("k", 1)
    with pytest.raises(WriteRefused, match="off by an hour"):
        await asyncio.to_thread(services.set, "k", 1)


async def test_write_timeout_raises_error_saying_write_may_still_happen(
    fake: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(dispatch, "TIMEOUT", 0.01)
    fake.gate.clear()
    with pytest.raises(WriteUnanswered, match="may still happen"):
        await services.aset("k", 1)
    with pytest.raises(WriteUnanswered):
        await asyncio.to_thread(services.set, "k", 1)
    with pytest.raises(WriteUnanswered):
        await asyncio.to_thread(asyncio.run, services.aset("k", 1))


async def test_a_member_can_be_forgotten_unless_it_is_connected(fake: FakeNode) -> None:
    fake.know("0xa", "inactive")
    fake.know("0xb", "active")
    await services.aforget("0xa")
    assert [view.record.node_id for view in await services.amembers()] == ["0xb"]
    with pytest.raises(UnknownMember, match="0xa"):
        await asyncio.to_thread(services.forget, "0xa")
    with pytest.raises(ForgetRefused, match="is connected"):
        await services.aforget("0xb")


# Watching


async def test_a_watch_receives_the_changes_below_its_prefix(fake: FakeNode) -> None:
    async with services.watch(prefix="a") as changes:
        fake.hold(Entry("b", 1, b"1"), Entry("ab", 1, b"2"))
        change = await anext(changes)
        assert (change.kind, change.subject) == (ChangeKind.DATA_SET, "ab")
        assert change.entry == Entry("ab", 1, b"2")
        assert services.watch_counts().watching == 1
    assert services.watch_counts().watching == 0


async def test_watch_can_filter_by_change_kind_and_resume_after_change_id(fake: FakeNode) -> None:
    async with services.watch(kinds={ChangeKind.DATA_DELETED}) as changes:
        fake.hold(Entry("a", 1, b"1"), Entry("a", 2, None))
        last = await anext(changes)
        assert last.kind is ChangeKind.DATA_DELETED
    fake.hold(Entry("b", 1, b"1"))
    async with services.watch(after=last.id) as changes:
        assert changes.resumed
        assert (await anext(changes)).subject == "b"


async def test_a_watch_works_in_another_event_loop(fake: FakeNode) -> None:
    async def watch() -> list[str]:
        async with services.watch() as changes:
            return [(await anext(changes)).subject for _ in range(2)]

    watching = asyncio.create_task(asyncio.to_thread(asyncio.run, watch()))
    await until(lambda: fake.feed.watched)
    fake.hold(Entry("a", 1, b"1"), Entry("b", 1, b"1"))
    assert await watching == ["a", "b"]
    await until(lambda: fake.watch_counts.watching == 0)


async def test_watch_raises_if_no_node_is_running() -> None:
    with pytest.raises(NoEngine):
        async with services.watch():
            pass
