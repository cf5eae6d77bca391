"""`GossipConsumer` with development data, and with a server that fails to close a connection."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace

import pytest
from channels.testing import WebsocketCommunicator

from gossip.conf import data_dir
from gossip.consumers import GossipConsumer
from gossip.core.machine.context import CloseCode
from gossip.runtime import registry
from tests.support.fakes.fake_hub import Listening
from tests.support.waiting import DEADLINE


@pytest.fixture
async def hub(settings, tmp_path):
    """The hub of a registered node whose data directory was created in development."""
    (tmp_path / data_dir.MARK).touch()
    settings.GOSSIP = replace(settings.GOSSIP, data_dir=tmp_path)
    interface = SimpleNamespace(loop=asyncio.get_running_loop())
    node = SimpleNamespace(hub=Listening(), interface=interface)
    registry.register(node)
    yield node.hub
    registry.unregister(node)


async def visit():
    """Connect and disconnect, and return the messages that followed the handshake."""
    peer = WebsocketCommunicator(GossipConsumer.as_asgi(), "/ws")
    assert await peer.connect(DEADLINE) == (True, None)
    await peer.disconnect(timeout=DEADLINE)
    return [peer.output_queue.get_nowait() for _ in range(peer.output_queue.qsize())]


async def test_development_data_rejects_peer_if_debug_is_off(hub, settings):
    settings.DEBUG = False
    [closed] = await visit()
    assert closed["code"] == CloseCode.NOT_ADMITTED
    assert closed["reason"] == "this store is from development"
    assert hub.links == []


async def test_development_data_accepts_peer_if_debug_is_on(hub, settings):
    settings.DEBUG = True
    assert await visit() == []
    assert len(hub.links) == 1


def failing_consumer(error):
    """Return a consumer whose server raises `error`, and the messages that the server received."""
    sent = []

    async def send(message):
        sent.append(message)
        raise error

    consumer = GossipConsumer()
    consumer.base_send = send
    return consumer, sent


@pytest.mark.parametrize("code", [None, 3000, 4400])
async def test_close_raises_server_error_without_retry_if_code_is_not_standard(code):
    consumer, sent = failing_consumer(ValueError("the server failed"))
    with pytest.raises(ValueError, match="the server failed"):
        await consumer.close(code)
    assert len(sent) == 1


@pytest.mark.parametrize("error", [OSError, RuntimeError])
async def test_close_ignores_connection_that_peer_has_closed(error):
    consumer, sent = failing_consumer(error())
    await consumer.close(1000)
    assert len(sent) == 1
