"""Concurrent `entries` listings are throttled, so that they don't monopolize the event loop."""

import asyncio

from gossip.core.events import KeyWrite
from gossip.runtime.in_process import STEPS_AT_ONCE
from gossip.runtime.interfaces import STEP
from tests.support.fakes.node_interfaces import in_process
from tests.support.waiting import DEADLINE

CROWD = 10 * STEPS_AT_ONCE


async def test_concurrent_listings_read_limited_number_of_chunks_per_event_loop_iteration() -> None:
    async with in_process() as made:
        await made.interface.batch([KeyWrite(str(number), b"1") for number in range(2 * STEP)])
        steps: list[int] = []

        async def read() -> None:
            async for step in made.interface.entries():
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
        listings = [made.interface.entries() for _ in range(CROWD)]
        firsts = [asyncio.ensure_future(anext(listing)) for listing in listings]
        await asyncio.sleep(0)
        for leaving in firsts[::2]:
            leaving.cancel()
        await asyncio.wait(firsts)
        assert len([step async for step in made.interface.entries()]) == 1


async def test_throttled_listing_excludes_writes_committed_while_it_waits() -> None:
    async with in_process() as made:
        await made.interface.write("b", b"1")
        firsts = [asyncio.ensure_future(anext(made.interface.entries())) for _ in range(20 * CROWD)]
        await asyncio.sleep(0)
        await made.interface.batch([KeyWrite("a", b"2"), KeyWrite("b", b"2")])
        assert not firsts[-1].done()
        steps = await asyncio.gather(*firsts)
        assert {entry.raw for step in steps for entry in step} == {b"1"}
