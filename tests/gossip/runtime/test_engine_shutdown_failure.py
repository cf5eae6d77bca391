"""A failure during an engine's shutdown doesn't start a second shutdown."""

import asyncio
from unittest.mock import Mock

import pytest
from structlog.testing import capture_logs

from gossip.runtime import registry
from tests.gossip.runtime.engine_with_fakes import World
from tests.support.waiting import until


@pytest.mark.slow
async def test_journal_crash_during_shutdown_releases_node_once(monkeypatch):
    monkeypatch.setattr(registry, "unregister", unregister := Mock(wraps=registry.unregister))
    world = World()
    await world.start()
    write = await world.pending_write()
    with capture_logs() as logs:
        finishing = asyncio.create_task(world.engine.finish())
        await until(lambda: any(line["event"] == "stopping" for line in logs))
        world.journal.refuse("disk error")
        world.journal.fail(ZeroDivisionError())
        await world.engine.wait_failed()
        await asyncio.gather(finishing, world.engine.finish())
    await asyncio.gather(write, return_exceptions=True)
    unregister.assert_called_once()
