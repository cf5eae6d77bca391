"""Batches overtake large writes that wait for their turn, but not those of the same key."""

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
