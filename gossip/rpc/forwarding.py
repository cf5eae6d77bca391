"""Forwards the frames of peers that connect to a process which does not run the node.

When one end closes, so does the other, and the peer dials again. While no process runs the node, a
peer waits, because a standby takes over within seconds.
"""

import asyncio
from typing import Final

from websockets.asyncio.client import ClientConnection
from websockets.exceptions import ConnectionClosed

from gossip.consumers import SERVICE_RESTART, TRY_AGAIN_LATER
from gossip.rpc import protocol
from gossip.rpc.client import RpcClient
from gossip.runtime.ports import OpenLink, Unavailable, Wire
from gossip.runtime.tasks import Tasks

WORKER_TIMEOUT: Final = 10.0
"""Seconds that a peer waits for a process that runs the node."""
LINGER: Final = 1.0
"""Seconds that peers may stay when this process stops. Often the node stops at the same time, and
peers that miss its `leave` take it for lost."""
_SENDABLE: Final = {*range(1000, 1004), *range(1007, 1015), *range(3000, 5000)}
"""Close codes that may be sent in a frame (RFC 6455, 7.4)."""


class ForwardingHub:
    """The `Hub` of a process that does not run the node."""

    def __init__(self, upstream: RpcClient) -> None:
        self._upstream = upstream
        self._tasks = Tasks()

    def opened(
        self,
        wire: Wire,
        *,
        dialed: str | None = None,
        remote_is_loopback: bool = False,
        tls: bool = False,
    ) -> OpenLink:
        """Register an accepted connection; this process dials nobody."""
        if dialed is not None:
            raise ValueError("only the process that runs the node dials")
        link = ForwardedLink(wire, self._upstream, self._tasks)
        path = protocol.LOCAL_PEER if remote_is_loopback else protocol.PEER
        self._tasks.start(link.forward(path + protocol.BY_TLS if tls else path))
        return link

    async def close(self) -> None:
        """Close all connections; if the node stops too, after its last frames."""
        await self._tasks.ended(LINGER)
        await self._tasks.stop()


class ForwardedLink:
    """One peer's connection. Implements `OpenLink`."""

    def __init__(self, wire: Wire, upstream: RpcClient, tasks: Tasks) -> None:
        self._wire = wire
        self._upstream = upstream
        self._tasks = tasks
        self._waiting: list[str | bytes] = []
        self._connection: ClientConnection | None = None
        self._tried = asyncio.Event()
        """Set once we are connected to the node, or have given up."""

    def received(self, data: str | bytes) -> bool:
        """Take one message of the peer. Returns False, because `room` sends it."""
        self._waiting.append(data)
        return False

    async def room(self) -> None:
        """Send the message on. Meanwhile nobody reads the peer's socket."""
        await self._tried.wait()
        while self._waiting:
            frame = self._waiting.pop(0)
            if self._connection is not None:
                try:
                    await self._connection.send(frame)
                except ConnectionClosed:
                    # `forward` notices that too, and closes the peer's socket.
                    return

    def closed(self, code: int | None) -> None:
        """The peer's socket is gone. The node still gets what came before."""
        if not self._upstream.connected:
            # No node may ever take these frames, and thousands of peers may leave some.
            self._waiting.clear()
        self._tasks.start(self._close_upstream(code if code and code in _SENDABLE else 1000))

    async def _close_upstream(self, code: int) -> None:
        await self.room()
        if self._connection is not None:
            await self._connection.close(code)

    async def forward(self, path: str) -> None:
        """Connect to this path of the node, and send its frames until one end closes."""
        try:
            await self._upstream.wait_connected(WORKER_TIMEOUT)
            self._connection = connection = await self._upstream.connect(path)
        except Unavailable:
            await self._wire.close(TRY_AGAIN_LATER, "the node is not there")
            return
        finally:
            self._tried.set()
        code, reason = SERVICE_RESTART, "the node restarts"
        try:
            while True:
                await self._wire.send(await connection.recv())
        except ConnectionClosed as error:
            if error.rcvd is not None:
                code, reason = error.rcvd.code, error.rcvd.reason
        finally:
            connection.transport.abort()
            await self._wire.close(code, reason)
