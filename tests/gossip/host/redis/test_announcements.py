"""Tests for announcing a change of worker, through a real Redis server."""

import asyncio
import gc
from collections.abc import AsyncIterator, Iterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from pathlib import Path
from typing import Any

import pytest
from structlog.testing import capture_logs

from gossip.conf import load
from gossip.host.redis import announcements
from gossip.host.redis.backends import open_layer
from gossip.runtime.tasks import cancel
from tests.support.servers.redis_server import Valkey, replicated
from tests.support.waiting import DEADLINE, until

pytestmark = pytest.mark.slow


class Ears:
    """Counts the announcements that one listener receives."""

    def __init__(self) -> None:
        self.heard = 0

    def hear(self) -> None:
        self.heard += 1


def settings_for(url):
    return load({"GOSSIP_REDIS_URL": url}, Path("/"))


def layer_at(url: str) -> AbstractAsyncContextManager[Any]:
    return open_layer(settings_for(url))


@pytest.fixture
async def layer(server: Valkey) -> AsyncIterator[Any]:
    async with layer_at(server.url) as opened:
        yield opened


@asynccontextmanager
async def listening(url: str) -> AsyncIterator[Ears]:
    ears = Ears()
    async with layer_at(url) as layer:
        task = asyncio.create_task(announcements.listen(layer, ears.hear, settings_for(url)))
        yield ears
        await cancel(task)


async def announce_until_heard(layer: Any, *listeners: Ears) -> None:
    before = [each.heard for each in listeners]
    async with asyncio.timeout(30):
        while any(each.heard == was for each, was in zip(listeners, before, strict=True)):
            await announcements.announce(layer)
            await asyncio.sleep(0.05)


async def test_all_listeners_receive_announcement(layer: Any, server: Valkey) -> None:
    async with listening(server.url) as one, listening(server.url) as other:
        await announce_until_heard(layer, one, other)


async def test_listener_survives_redis_restart(layer: Any, server: Valkey) -> None:
    async with listening(server.url) as ears:
        await announce_until_heard(layer, ears)
        server.restart()
        await announce_until_heard(layer, ears)


async def test_listener_waits_for_redis_and_logs_outage_once(server: Valkey) -> None:
    with capture_logs() as logs:
        server.kill()
        async with layer_at(server.url) as layer, listening(server.url) as ears:
            await until(lambda: logs != [])
            # Announcing while Redis is down neither blocks nor raises an error.
            await announcements.announce(layer)
            await asyncio.sleep(2 * announcements.RETRY_DELAY)
            server.start()
            await announce_until_heard(layer, ears)
    assert [each["event"] for each in logs] == ["layer_failing", "layer_recovered"]


@pytest.fixture
def collected(caplog: pytest.LogCaptureFixture) -> Iterator[None]:
    """Collect garbage afterwards, since channels-redis doesn't close its Sentinel connections."""
    # Silence this logger, as a node does. Captured tracebacks would keep the connections alive.
    caplog.set_level("CRITICAL", "channels_redis.pubsub")
    yield
    gc.collect()


@pytest.mark.usefixtures("collected")
@pytest.mark.filterwarnings("ignore::ResourceWarning")
async def test_listener_follows_sentinel_failover(tmp_path: Path) -> None:
    with replicated(tmp_path, "secret") as (master, _, sentinel):
        url = f"redis+sentinel://:secret@127.0.0.1:{sentinel.port}/{sentinel.SERVICE}"
        async with layer_at(url) as layer, listening(url) as ears:
            await announce_until_heard(layer, ears)
            master.kill()
            await announce_until_heard(layer, ears)


async def test_listener_survives_undecodable_message(layer: Any, server: Valkey) -> None:
    async with listening(server.url) as ears:
        await announce_until_heard(layer, ears)
        assert server.call("PUBLISH", f"gossip__group__{announcements.GROUP}", b"\xc1") == 1
        await announce_until_heard(layer, ears)


async def test_stopping_listener_does_not_affect_other_groups(layer: Any) -> None:
    channel, ears = await layer.new_channel(), Ears()
    await layer.group_add("other", channel)
    task = asyncio.create_task(announcements.listen(layer, ears.hear, settings_for("redis://db")))
    await announce_until_heard(layer, ears)
    await cancel(task)
    await layer.group_send("other", {"type": "still"})
    assert await asyncio.wait_for(layer.receive(channel), DEADLINE) == {"type": "still"}
