"""Writes overtake large writes that wait for their turn, but not those of the same key."""

import asyncio

import pytest

from gossip.core.events import KeyWrite
from gossip.runtime.engine import Engine
from gossip.runtime.write_queue import LARGE_VALUES_AT_ONCE, SMALL_KEYS, SMALL_VALUE
from tests.support.runtime_fakes import EmptyPast, memory_components


@pytest.mark.parametrize(
    "keys", [["last"], ["other", "last"], [*map(str, range(SMALL_KEYS)), "last"]]
)
async def test_write_replaces_earlier_large_write_that_is_still_queued(keys):
    engine = Engine(memory_components(EmptyPast()))
    await engine.prepare()
    await engine.begin()
    node, large = engine.interface, b'"%b"' % (b"x" * SMALL_VALUE)
    try:
        await asyncio.gather(
            *(node.write(f"k{number}", large) for number in range(20 * LARGE_VALUES_AT_ONCE)),
            node.write("last", large),
            node.batch([KeyWrite(key, b"1") for key in keys]),
        )
        assert (await node.get("last")).value == b"1"
    finally:
        await engine.finish()


@pytest.mark.parametrize("size", [1, SMALL_VALUE + 1])
async def test_single_write_replaces_earlier_batch_that_is_still_queued(size):
    engine = Engine(memory_components(EmptyPast()))
    await engine.prepare()
    await engine.begin()
    node, value = engine.interface, b'"%b"' % (b"x" * size)
    batches = [[KeyWrite(f"{name}{at}", b"0") for at in range(SMALL_KEYS + 1)] for name in "abcd"]
    try:
        await asyncio.gather(
            *map(node.batch, batches),
            node.write("d0", value),
            node.write("d1", value),
            node.batch(batches[-1][1:] + batches[0][:1]),
        )
        assert [(await node.get(key)).value for key in ("d0", "d1")] == [value, b"0"]
    finally:
        await engine.finish()
