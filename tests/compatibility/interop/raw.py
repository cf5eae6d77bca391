"""Bare WebSocket clients and servers for testing the fake legacy node, frame by frame."""

import asyncio
import itertools
import json
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from typing import Any, Self

from websockets.asyncio.client import connect
from websockets.asyncio.connection import Connection
from websockets.asyncio.server import ServerConnection, serve

from tests.compatibility.interop.double.double import Double
from tests.compatibility.interop.double.settings import Settings, Timers
from tests.support.network.closed_port import CLOSED
from tests.support.waiting import DEADLINE, until

NOWHERE = f"ws://127.0.0.1:{CLOSED}/ws"
"""An endpoint where nobody listens."""

FAST = Timers().scaled(1 / 50)
QUICK_DIALS = replace(Timers(), dial_back=0.01, dial_learned=0.01)
QUICK_ROUNDS = replace(Timers(), interval=0.02)
QUICK_HEARTBEATS = replace(Timers(), heartbeat=0.02)

_ids = itertools.count(1)


def settings(node_id: str = "0xd9d6") -> Settings:
    """Return settings with the real, slow timers, so that rounds don't disturb a short test."""
    return Settings(node_id, seed=1)


def about(node_id: str, endpoint: str | None = NOWHERE) -> dict[str, Any]:
    """Return the `data` of a `join`. If `endpoint` is None, the fake node won't connect back."""
    return {"nodeId": node_id} | ({} if endpoint is None else {"gossipEndpoint": endpoint})


class RawSocket:
    """A WebSocket connection to a fake legacy node, on which the test sends and reads frames."""

    def __init__(self, connection: Connection) -> None:
        self.connection = connection

    async def send_text(self, text: str | bytes) -> None:
        await self.connection.send(text)

    async def send(self, kind: object, data: object = None, **envelope: object) -> dict[str, Any]:
        """Send one message and return it; `envelope` replaces or adds fields."""
        fields = {"type": kind, "from": "0xraw", "data": data, "timestamp": 0, "ttl": 0}
        message = fields | {"messageId": f"raw-{next(_ids)}", "version": 1} | envelope
        await self.send_text(json.dumps(message))
        return message

    async def join(self, node_id: str = "0xraw", endpoint: str | None = NOWHERE) -> None:
        """Send a `join` with a new ID, and read the `sync` that the node responds with."""
        await self.send("join", about(node_id, endpoint), **{"from": node_id})
        assert (await self.next())["type"] == "sync"

    async def next(self) -> dict[str, Any]:
        """The next frame."""
        async with asyncio.timeout(DEADLINE):
            message: dict[str, Any] = json.loads(await self.connection.recv())
        return message

    async def next_of(self, kind: object) -> dict[str, Any]:
        """The next frame of this type; others are skipped."""
        while (message := await self.next())["type"] != kind:
            pass
        return message

    async def closed(self) -> int:
        """Wait until the connection is closed; return the code."""
        async with asyncio.timeout(DEADLINE):
            await self.connection.wait_closed()
        code = self.connection.close_code
        assert code is not None
        return code


@asynccontextmanager
async def dialed(peer: Double, path: str = "") -> AsyncIterator[RawSocket]:
    """Open a WebSocket connection to a fake legacy node."""
    async with connect(
        peer.url + path, ping_interval=None, proxy=None, max_size=None
    ) as connection:
        yield RawSocket(connection)


class RawServer:
    """A WebSocket server for fake nodes to connect to. It sends nothing unless the test does."""

    def __init__(self) -> None:
        self.sockets: list[RawSocket] = []
        self.url = ""
        self._stack = AsyncExitStack()

    async def __aenter__(self) -> Self:
        server = await self._stack.enter_async_context(
            serve(self._serve, "127.0.0.1", 0, ping_interval=None)
        )
        self.url = f"ws://127.0.0.1:{server.sockets[0].getsockname()[1]}/ws"
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._stack.aclose()

    async def _serve(self, connection: ServerConnection) -> None:
        self.sockets.append(RawSocket(connection))
        await connection.wait_closed()

    async def socket(self, index: int) -> RawSocket:
        """Wait for the connection with this index, read its initial `join`, and return it."""
        await until(lambda: len(self.sockets) > index)
        socket = self.sockets[index]
        assert (await socket.next())["type"] == "join"
        return socket


@asynccontextmanager
async def mesh(count: int, timers: Timers) -> AsyncIterator[list[Double]]:
    """Start `count` fake legacy nodes, and wait until each is connected to all the others."""
    async with AsyncExitStack() as stack:
        peers: list[Double] = []
        for index in range(count):
            bootstrap = tuple(peer.url for peer in peers[:1])
            legacy = Settings(f"0x{index}", bootstrap=bootstrap, timers=timers, seed=index)
            peers.append(await stack.enter_async_context(Double(legacy)))
        await until(lambda: all(len(peer.node.connections) == count - 1 for peer in peers))
        yield peers
