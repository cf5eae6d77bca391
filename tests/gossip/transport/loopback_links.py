"""A WebSocket server on loopback, and an outgoing connection to it."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

from websockets.asyncio.server import ServerConnection, serve

from gossip.core.machine.effects import Dial
from gossip.runtime.interfaces import DialRefused
from gossip.transport.client import WebsocketDialer
from gossip.transport.resolver import Resolver
from gossip.transport.tls import PeerTls
from tests.support.fakes.fake_hub import Link, Listening
from tests.support.waiting import until

HERE = "127.0.0.1"


@asynccontextmanager
async def node(address: str, port: int = 0, **options: object) -> AsyncIterator[int]:
    """Run a WebSocket server that keeps connections open, and yield its port."""

    async def stay(connection: ServerConnection) -> None:
        await connection.wait_closed()

    async with serve(stay, address, port, **options) as server:  # type: ignore[arg-type]
        yield server.sockets[0].getsockname()[1]


@asynccontextmanager
async def linked(
    resolver: Resolver,
    port: int,
    host: str = "all.example",
    *,
    tls: PeerTls | None = None,
    **options: float,
) -> AsyncIterator[Link]:
    """Connect to this host name, and yield the open link."""
    hub = Listening()
    dial = Dial(f"ws{'s' if tls else ''}://{host}:{port}/ws", loopback_allowed=True)
    serving = asyncio.create_task(WebsocketDialer(resolver, tls, **options)(dial, hub))
    try:
        await until(lambda: hub.links or serving.done())
        if not hub.links:
            serving.result()
        yield hub.links[0]
    finally:
        serving.cancel()
        with suppress(asyncio.CancelledError, DialRefused):
            await serving
