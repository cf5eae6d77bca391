"""The limits that keep large reads from monopolizing the event loop."""

import asyncio

import pytest

from gossip.core.machine.events import KeyWrite
from gossip.core.replica.entries import Entry
from gossip.core.replica.steps import BULK_BYTES
from gossip.runtime.in_process import STEPS_AT_ONCE
from gossip.runtime.interfaces import STEP
from gossip.runtime.scans import Scan
from tests.gossip.runtime.engine_with_fakes import World
from tests.support.fakes.node_interfaces import in_process
from tests.support.waiting import DEADLINE

CROWD = 10 * STEPS_AT_ONCE


async def test_concurrent_listings_read_limited_number_of_chunks_per_event_loop_iteration() -> None:
    async with in_process() as made:
        await made.interface.batch([KeyWrite(str(number), b"1") for number in range(2 * STEP)])
        steps: list[int] = []

        async def read() -> None:
            async for step in made.interface.scan(Scan()):
                steps.append(len(step))  # noqa: PERF401  (another task watches the list grow)

        crowd = asyncio.gather(*(read() for _ in range(CROWD)))
        while not crowd.done():
            before = len(steps)
            await asyncio.sleep(0)
            assert len(steps) - before <= STEPS_AT_ONCE
        assert sum(steps) == CROWD * 2 * STEP


async def test_stalled_or_cancelled_listings_do_not_block_new_listings() -> None:
    async with in_process() as made, asyncio.timeout(DEADLINE):
        await made.interface.write("k", b"1")
        listings = [made.interface.scan(Scan()) for _ in range(CROWD)]
        firsts = [asyncio.ensure_future(anext(listing)) for listing in listings]
        await asyncio.sleep(0)
        for leaving in firsts[::2]:
            leaving.cancel()
        await asyncio.wait(firsts)
        assert len([step async for step in made.interface.scan(Scan())]) == 1


async def test_throttled_listing_excludes_writes_committed_while_it_waits() -> None:
    async with in_process() as made:
        await made.interface.write("b", b"1")
        firsts = [
            asyncio.ensure_future(anext(made.interface.scan(Scan()))) for _ in range(20 * CROWD)
        ]
        await asyncio.sleep(0)
        await made.interface.batch([KeyWrite("a", b"2"), KeyWrite("b", b"2")])
        assert not firsts[-1].done()
        steps = await asyncio.gather(*firsts)
        assert {entry.raw for step in steps for entry in step} == {b"1"}


def writes(keys: range, number: int) -> list[KeyWrite]:
    """Return a batch that is too large for one chunk of a listing."""
    return [KeyWrite(f"{key:04}", b'[%d,"%b"]' % (number, b"x" * 500)) for key in keys]


@pytest.mark.parametrize("count", [200, 1_000])
async def test_short_listing_never_shows_half_of_batch(count: int, monkeypatch) -> None:
    monkeypatch.setattr("gossip.runtime.in_process.SNAPSHOT_TIME", DEADLINE)
    async with in_process() as made:
        await made.interface.batch(writes(range(count), 1))
        listing = made.interface.scan(Scan())
        first = await anext(listing)
        await made.interface.batch(writes(range(1, count + 1), 2))
        entries = first + [entry async for step in listing for entry in step]
        assert len(first) < count
        assert [entry.value[0] for entry in entries] == [1] * count


async def test_long_listing_has_each_key_once() -> None:
    async with in_process() as made:
        for keys in range(1_000), range(1_000, 1_200):
            await made.interface.batch(writes(keys, 1))
        listed = [entry.key async for step in made.interface.scan(Scan()) for entry in step]
        assert listed == [f"{key:04}" for key in range(1_200)]


async def test_stalled_listing_lets_go_of_overwritten_values(monkeypatch) -> None:
    monkeypatch.setattr("gossip.runtime.in_process.SNAPSHOT_TIME", 0)
    async with in_process() as made:
        await made.interface.batch(writes(range(200), 1))
        listing = made.interface.scan(Scan())
        first = await anext(listing)
        await made.interface.batch(writes(range(200), 2))
        rest = [entry.value[0] async for step in listing for entry in step]
        assert rest == [2] * (200 - len(first))


async def test_get_many_stops_when_values_reach_size_limit():
    world, half = World(), bytes(BULK_BYTES // 2)
    world.node.held = {key: Entry(key, 1, None if key == "b" else half) for key in "abcd"}
    await world.start()
    try:
        found = await world.engine.interface.get_many(["missing", *"abcd"])
    finally:
        await world.engine.finish()
    assert [entry and entry.key for entry in found] == [None, "a", "b", "c"]
