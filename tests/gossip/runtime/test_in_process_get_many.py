"""`get_many` limits the size of its result."""

from gossip.core.replica.entries import Entry
from gossip.core.replica.steps import BULK_BYTES
from tests.gossip.runtime.engine_with_fakes import World


async def test_get_many_stops_when_values_reach_size_limit():
    world, half = World(), bytes(BULK_BYTES // 2)
    world.node.held = {key: Entry(key, 1, None if key == "b" else half) for key in "abcd"}
    await world.start()
    try:
        found = await world.engine.interface.get_many(["missing", *"abcd"])
    finally:
        await world.engine.finish()
    assert [entry and entry.key for entry in found] == [None, "a", "b", "c"]
