"""A stopping node allows time for its close frames to be sent."""

import asyncio

from tests.gossip.runtime.engine_with_fakes import World
from tests.support.fakes.runtime_fakes import MemoryWire
from tests.support.waiting import DEADLINE


class SlowWire(MemoryWire):
    async def close(self, code, reason):
        await asyncio.sleep(0.005)
        await super().close(code, reason)


async def test_shutdown_waits_for_slow_close_frame(monkeypatch):
    monkeypatch.setattr("gossip.runtime.driver.SHUTDOWN_TIMEOUT", 0)
    monkeypatch.setattr("gossip.runtime.driver.GOODBYE_TIMEOUT", DEADLINE)
    world, wire = World(), SlowWire()
    await world.start()
    world.engine.hub.opened(wire)
    await world.engine.finish()
    assert wire.closed_with is not None
