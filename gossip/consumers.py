"""The Channels consumer that accepts WebSocket connections from other nodes."""

import asyncio
from typing import Final

from channels.generic.websocket import AsyncWebsocketConsumer
from django.conf import settings

from gossip.conf import data_dir
from gossip.core.machine.context import CloseCode
from gossip.core.members.addresses import place
from gossip.core.peering.dial_failures import SAME_KEY
from gossip.logs.logger import ThrottledWarnings
from gossip.runtime import registry
from gossip.runtime.interfaces import Hub, OpenLink
from gossip.runtime.websocket import truncate_reason
from gossip.utils.asgi import Receive, Scope, Send
from gossip.utils.client_identity import Client
from gossip.utils.open_streams import IN_REQUEST, STREAMS
from gossip.utils.socket_owner import describe

SERVICE_RESTART: Final = 1012
TRY_AGAIN_LATER: Final = 1013
"""Standard WebSocket close codes, from the registry that RFC 6455 defines."""

_NO_CLOSE_FRAME: Final = (None, 1005, 1006)
"""The codes that ASGI servers report if there was no close frame, or it contained no code."""
_PRIVATE_CODES: Final = 3000
"""Added to a standard close code that the server refuses to send: 1013 becomes 4013."""

_warnings: Final = ThrottledWarnings()


class GossipConsumer(AsyncWebsocketConsumer):  # type: ignore[misc] # Channels has no types
    """Carries frames between a peer's WebSocket connection and the node.

    A subclass can override the following methods, and must call `super()` in each of them:

    - `connect()` is called once, for the handshake. To reject a peer, call `close()` instead of
      `super().connect()`. `self.scope` is available, as in any consumer.
    - `receive()` is called for each incoming frame, in order. The next frame isn't read until the
      method returns.
    - `send()` is called for each frame that the node sends. The node passes the frame as the only
      positional argument, so `text_data` is `bytes` if the frame is binary.
    - `close()` is called when the node closes the connection.
    - `disconnect()` is called once when the connection ends, even if the server cancels the
      consumer. It isn't called if `connect()` didn't hand the connection to the node.

    Unlike other Channels consumers, this one doesn't use the channel layer. It has no
    `channel_layer` or `channel_name`, doesn't support `groups`, and never calls `dispatch()` or
    `websocket_disconnect()`. It doesn't close old database connections either, so wrap queries in
    `database_sync_to_async`. To exchange your own messages with browsers, write a separate
    consumer: the node treats frames that aren't part of its protocol as errors.
    """

    _link: OpenLink | None = None
    _closed = False
    _sent_code: int | None = None
    _closing: asyncio.Task[None] | None = None

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve the connection until it closes.

        This replaces Channels' dispatch loop, which creates a task and switches to a thread for
        every frame. That costs far more than handling the frame, and is unnecessary here because
        this consumer uses neither the database nor the channel layer.
        """
        self.scope, self.base_send = scope, send
        await self.websocket_connect(await receive())
        if self._link is None:
            return
        code = None
        IN_REQUEST.set(True)
        try:
            # Close the connection ourselves at shutdown, because gunicorn waits for open WebSockets
            # but doesn't close them.
            with STREAMS.opened(self._close_soon):
                while (message := await receive())["type"] == "websocket.receive":
                    await self.websocket_receive(message)
            code = message.get("code")
        finally:
            # Clean up in `finally`, because a server that is stopping may cancel this task without
            # sending `websocket.disconnect`.
            await self.disconnect(code)

    async def connect(self) -> None:
        """Accept a peer's connection and hand it to the node.

        The connection is closed if it comes from a web page with a disallowed origin, if no node is
        running, if the node was deployed with development data, or if the peer runs as a user that
        the node doesn't trust.
        """
        if not _origin_is_allowed(self.scope):
            await self.close()
            return
        # Accept even if no node is running, because a rejected handshake can't carry the "try again
        # later" close code.
        await self.accept()
        try:
            hub, user = _hub(), _stranger(self.scope)
        except OSError:
            hub = user = None
        if hub is None:
            await self.close(TRY_AGAIN_LATER)
        elif data_dir.is_deployed_from_development(node := settings.GOSSIP):
            detail = (
                f"Rejected a peer, because this node's data directory, {node.data_dir}, was created"
                f" in development. {data_dir.remedies(node)}"
            )
            _warnings.warn("peer_refused", detail=detail)
            # This close code tells a new node that a cluster exists, so it doesn't start its own.
            await self.close(CloseCode.NOT_ADMITTED, "this store is from development")
        elif user is not None:
            detail = (
                f"Rejected a peer that runs as {describe(user)}. Without a cluster key, this node"
                f" admits only its own user and root. {SAME_KEY}"
            )
            _warnings.warn("peer_refused", detail=detail)
            await self.close(CloseCode.NOT_ADMITTED, "not admitted: it runs as another user")
        else:
            self._link = hub.opened(
                self,
                remote_is_loopback=_is_local(self.scope),
                tls=came_by_tls(self.scope),
            )

    async def receive(self, text_data: str | None = None, bytes_data: bytes = b"") -> None:
        """Pass a frame to the node, and wait if too many of this connection's frames are queued."""
        link = self._link
        if link is not None and not link.received(bytes_data if text_data is None else text_data):
            await link.room()

    async def disconnect(self, code: int | None) -> None:
        """Tell the node that the connection has closed.

        `code` is None if the server cancelled the consumer or reported no close code.
        """
        self._closed = True
        if self._link is not None:
            self._link.closed(self._sent_code if code in _NO_CLOSE_FRAME else code)

    async def send(
        self,
        text_data: str | bytes | None = None,
        bytes_data: bytes | None = None,
        close: bool | int = False,
    ) -> None:
        """Send a frame to the peer.

        This waits while the server applies backpressure. If the connection has closed, the frame
        is discarded and no exception is raised.

        Args:
            text_data: The content of a text frame. Unlike in Channels, it may also be `bytes`,
                which are sent as a binary frame.
            bytes_data: The content of a binary frame. As in Channels, it is used only if
                `text_data` is None.
            close: True or a close code, to close the connection after the frame.

        Raises:
            ValueError: Both `text_data` and `bytes_data` are None.
        """
        frame = bytes_data if text_data is None else text_data
        if frame is None:
            raise ValueError("You must pass one of bytes_data or text_data")
        if self._closed:
            return
        kind = "text" if isinstance(frame, str) else "bytes"
        try:
            await self.base_send({"type": "websocket.send", kind: frame})
        except Exception:  # noqa: BLE001
            # The socket has closed, and `websocket.disconnect` will follow. ASGI specifies
            # `OSError` for this, but uvicorn may raise `RuntimeError`, and Daphne an Autobahn
            # exception.
            self._closed = True
        if close:
            await self.close(None if close is True else close)

    async def close(self, code: int | None = None, reason: str | None = "") -> None:
        """Close the connection after the frames that were already sent.

        Before `accept()`, this rejects the handshake. It does nothing if the connection has closed.

        Args:
            code: The close code. Daphne refuses to send the codes from 1001 to 2999, so 3000 is
                added to them there. For example, 1013 becomes 4013.
            reason: An explanation for the peer, which is truncated to fit into a close frame.
                It is omitted if the server refuses the original code.
        """
        if self._closed:
            return
        self._closed, self._sent_code = True, code
        try:
            await super().close(code, truncate_reason(reason or ""))
        except OSError, RuntimeError:
            pass  # The peer has already closed the connection.
        except Exception:
            # Daphne raises a plain `Exception` for every code from 1001 to 2999.
            if code is None or code >= _PRIVATE_CODES:
                raise
            await super().close(code + _PRIVATE_CODES)

    def _close_soon(self) -> None:
        self._closing = asyncio.create_task(self.close(SERVICE_RESTART, "the server stops"))


def came_by_tls(scope: Scope) -> bool:
    """Return True if the peer uses TLS, according to the server or to `X-Forwarded-Proto`."""
    schemes = (value.lower() for name, value in scope["headers"] if name == b"x-forwarded-proto")
    return scope.get("scheme") == "wss" or any(value in (b"https", b"wss") for value in schemes)


def _is_local(scope: Scope) -> bool:
    """Return True if the peer is on this machine.

    A node without a cluster key admits every such peer, so it applies the stricter rule for callers
    without credentials.
    """
    node, client = settings.GOSSIP, Client.of_scope(scope)
    if not node.local_peers_only:
        return client.is_local
    # Nodes on one machine may share a bootstrap list whose names all lead to that machine.
    aliases = {place(url).host for url in node.bootstrap_peers}
    return node.trusts_this_machine and client.is_direct(aliases)


def _stranger(scope: Scope) -> int | None:
    """Return the user of a local peer, if that user needs a cluster key to join."""
    node = settings.GOSSIP
    is_checked = node.local_peers_only and not node.local_http and _is_local(scope)
    return Client.of_scope(scope).stranger() if is_checked else None


def _origin_is_allowed(scope: Scope) -> bool:
    """Return True if the `Origin` header is allowed or absent. Browsers always send this header.

    Comparing it with the `Host` header wouldn't be safe, because another website can make its own
    domain resolve to this node (DNS rebinding).
    """
    node = settings.GOSSIP
    local = (f"http://{host}:{node.port}" for host in ("localhost", "127.0.0.1", "[::1]"))
    allowed = {origin.lower() for origin in (*node.cors_origins, node.public_origin, *local)}
    origins = (value for name, value in scope["headers"] if name == b"origin")
    return all(origin.decode("latin-1").lower() in allowed for origin in origins)


def _hub() -> Hub | None:
    running = None if settings.GOSSIP.offline else registry.running()
    # Only a node that runs on our own event loop can accept this connection. The registry may
    # instead return another thread's client for a node in a different process.
    if running is None or running.interface.loop is not asyncio.get_running_loop():
        return None
    return running.hub
