"""The RPC server, on TCP or a Unix socket, in the process that runs the node."""

import asyncio
import errno
import logging
import os
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, closing, suppress
from functools import partial
from hmac import compare_digest
from http import HTTPStatus
from math import inf
from pathlib import Path
from typing import Any, Final
from weakref import WeakSet

import msgspec
from websockets.asyncio.server import Server, ServerConnection, serve, unix_serve
from websockets.exceptions import ConnectionClosed
from websockets.http11 import Request, Response

from gossip.conf import NodeSettings
from gossip.core.errors import ConfigurationError, GossipError, Unavailable, WriteUnanswered
from gossip.core.replica.entries import Entry
from gossip.logs.logger import get_logger
from gossip.rpc import protocol, settings_check
from gossip.rpc.protocol import SendBuffer
from gossip.rpc.shared_streams import Sender
from gossip.runtime.change_counters import ChangeCounters, Location
from gossip.runtime.interfaces import Hub, NodeInterface
from gossip.runtime.scans import Scan
from gossip.runtime.streams.listeners import Gap, Message, Topics
from gossip.runtime.streams.watch import Change, ChangeFilter
from gossip.runtime.tasks import Tasks
from gossip.runtime.websocket import MESSAGE_LIMIT, PING_INTERVAL, PING_TIMEOUT
from gossip.transport.client import SocketWire, read_loop
from gossip.utils.accepting import stop_accepting
from gossip.utils.unix_sockets import private_socket

STOP_TIMEOUT: Final = 0.5
"""Seconds that a stopping server waits for its pending responses to be sent."""
MAX_CURSORS: Final = 1_000
"""How many unfinished listings the server remembers. Each refers to one chunk of entries."""
CURSOR_TIME: Final = 10.0
"""Seconds after which the server forgets an idle listing, because callers abandon them silently."""
SOCKET: Final = "node.sock"
"""The name of the Unix socket in the data directory. Only its owner may connect."""

_log = get_logger()
# Log only warnings from `websockets`. At the `INFO` level, it would add a line to the Django
# project's log for every RPC connection.
_library_log = logging.getLogger("gossip.rpc.websockets")
_library_log.setLevel(logging.WARNING)

_OPTIONS: Final[dict[str, Any]] = {
    "logger": _library_log,
    "compression": None,
    # Allow many pending connections, because all forwarded peers may reconnect at the same time.
    "backlog": 1_024,
    "max_size": MESSAGE_LIMIT,
    "ping_interval": PING_INTERVAL,
    "ping_timeout": PING_TIMEOUT,
    "close_timeout": STOP_TIMEOUT,
    "server_header": None,
}


class Store(msgspec.Struct, frozen=True):
    """Identifies a worker's database, so that other processes can check that they use the same one.

    See `gossip.host.redis.store_check`.
    """

    node_id: str
    incarnation: int
    host: str
    data_dir: str
    database: str
    """The path of the SQLite file, or the database's URL without the user name and password."""


class Address(msgspec.Struct, frozen=True, array_like=True):
    """The address of an `RpcServer`."""

    epoch: int = 0
    """With Redis, this increases at each takeover, so that clients recognize a newer worker."""
    host: str = ""
    port: int = 0
    secret: str = ""
    path: str = ""
    """The path of a Unix socket, which is used instead of host and port. It may be too long for
    `connect()`, so use `gossip.utils.unix_sockets.connected_socket`."""
    store: Store | None = None
    """The worker's database. None if only its socket is known."""


async def _no_check() -> None:
    """Do nothing. This is the default check that this process is still the worker.

    Without Redis, no check is needed, because the lock on the data directory prevents a takeover.
    """


class RpcServer:
    """Serves calls, streams and forwarded peer connections from the node's other processes.

    Clients must send `secret`. A Unix socket needs no secret, because `open_socket` restricts the
    socket file to its owner. A client that does send one there is looking for a particular worker,
    and is rejected if the secret doesn't match.

    `check` returns once it is certain that this process is still the worker, and raises
    `Unavailable` if another process has taken over. `lease_left` returns the number of seconds
    during which no other process can take over.
    """

    def __init__(
        self,
        hub: Hub,
        node: NodeInterface,
        secret: str = "",
        *,
        check: Callable[[], Awaitable[None]] = _no_check,
        lease_left: Callable[[], float] = lambda: inf,
        counters: ChangeCounters | None = None,
        settings: NodeSettings | None = None,
    ) -> None:
        self._lease_left = lease_left
        self._counters = counters
        self._hub = hub
        self._node = node
        self._secret = secret
        self._check = check
        self._server: Server | None = None
        self._options: dict[str, Any] = _OPTIONS | {"create_connection": self._new_connection}
        self._call_tasks = Tasks()
        self._callers: WeakSet[ServerConnection] = WeakSet()
        """The connections from the node's other processes, except those that relay peer traffic."""
        self._handlers: dict[str, Callable[[ServerConnection], Awaitable[None]]] = {
            protocol.CALLS: self._serve_calls,
            protocol.SUBSCRIPTIONS: self._serve_subscriptions,
            protocol.PEER: partial(self._serve_peer, local=False),
            protocol.LOCAL_PEER: partial(self._serve_peer, local=True),
            protocol.PEER + protocol.BY_TLS: partial(self._serve_peer, local=False, tls=True),
            protocol.LOCAL_PEER + protocol.BY_TLS: partial(self._serve_peer, local=True, tls=True),
            protocol.DRAINING: self._serve_draining,
            protocol.STANDBY: self._serve_standby,
        }
        if settings is not None:
            self._handlers[protocol.SETTINGS] = partial(settings_check.serve, settings)
        self._streams: dict[str, Callable[..., AsyncGenerator[object]]] = {
            "changes": self._changes,
            "messages": self._messages,
        }
        self._cursors: dict[bytes, tuple[AsyncIterator[list[Entry]], asyncio.TimerHandle]] = {}
        """The unfinished listings, starting with the one that has been idle the longest."""
        self._connected = 0
        self.standbys = 0
        """The number of standby workers that are connected to this server."""
        self.draining = 0
        """The number of connected web processes that are draining."""

    @property
    def processes(self) -> int:
        """The number of RPC clients connected to this server, excluding standbys."""
        return max(0, self._connected - self.standbys)

    async def open(self, host: str, port: int = 0) -> int:
        """Listen on TCP, and return the port. If `port` is in use, choose a free one instead."""
        options = {"process_request": self._admit, **self._options}
        try:
            self._server = await serve(self._serve, host, port, **options)
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise ConfigurationError(
                    f"The worker cannot listen on {host} ({error}). Set GOSSIP_WORKER_HOST to an"
                    " address of this machine, and check GOSSIP_WORKER_PORT."
                ) from error
            detail = (
                f"Port {port} is already in use, so the worker listens on a random port instead."
                " If a firewall allows only that port, free it or change GOSSIP_WORKER_PORT, and"
                " restart the worker."
            )
            _log.warning("worker_port_taken", port=port, detail=detail)
            self._server = await serve(self._serve, host, 0, **options)
        taken: int = next(iter(self._server.sockets)).getsockname()[1]
        return taken

    async def open_socket(self, path: str) -> None:
        """Listen on a private Unix socket. The caller is responsible for removing its file."""
        options = {"process_request": partial(self._admit, private=True), **self._options}
        # Stop asyncio from deleting the socket file when the server closes. It would use the
        # temporary path from `short_path`, which is no longer valid by then.
        options["cleanup_socket"] = False
        self._server = await unix_serve(self._serve, sock=private_socket(Path(path)), **options)

    async def close(self) -> None:
        """Wait briefly for pending responses to be sent, and then shut down the server.

        The connections of peers stay open. The engine closes them after sending its last frames.
        """
        # Let subscriptions that have just ended queue their last items and their reason for ending.
        await asyncio.sleep(0)
        await self._call_tasks.ended(STOP_TIMEOUT)
        await self._call_tasks.stop()
        if self._server is not None:
            # `websockets` has no public way to reach its `asyncio.Server`.
            await stop_accepting(self._server.server)
            self._server.close(close_connections=False)
            with suppress(TimeoutError):
                async with asyncio.timeout(STOP_TIMEOUT):
                    await asyncio.gather(*(caller.close() for caller in self._callers))
            for caller in self._callers:
                protocol.abort(caller)

    def _new_connection(self, *args: Any, **options: Any) -> ServerConnection:
        # Track a connection before its handshake, so that `close` also ends unfinished handshakes.
        self._callers.add(connection := ServerConnection(*args, **options))
        return connection

    def _admit(
        self, connection: ServerConnection, request: Request, *, private: bool = False
    ) -> Response | None:
        presented = request.headers.get("Authorization", "").encode()
        checked = presented.removeprefix(b"Bearer").strip() if private else self._secret
        if checked and not compare_digest(presented, authorization(self._secret).encode()):
            return connection.respond(HTTPStatus.FORBIDDEN, "this is for processes of the node\n")
        if request.path not in self._handlers:
            return connection.respond(HTTPStatus.NOT_FOUND, "there is nothing here\n")
        return None

    async def _serve(self, connection: ServerConnection) -> None:
        path = "" if connection.request is None else connection.request.path
        if path.startswith(protocol.PEER):
            self._callers.discard(connection)
        with suppress(ConnectionClosed):
            try:
                await self._handlers[path](connection)
            except msgspec.DecodeError as error:
                _log.error("relay_broken", detail=str(error))

    async def _serve_draining(self, connection: ServerConnection) -> None:
        self.draining += 1
        await connection.wait_closed()
        self.draining -= 1

    async def _serve_standby(self, connection: ServerConnection) -> None:
        self.standbys += 1
        await connection.wait_closed()
        self.standbys -= 1

    # Calls

    async def _serve_calls(self, connection: ServerConnection) -> None:
        self._connected += 1
        responses = SendBuffer(connection, self._call_tasks)
        try:
            while True:
                group = protocol.decode_requests(await connection.recv(decode=False))
                try:
                    await self._check()
                except Unavailable as error:
                    for request in group:
                        responses.put(
                            protocol.error_response(request.number, error, protocol.WORKER)
                        )
                    continue
                # Extend the time for which other processes may trust their read caches. No timer is
                # needed for this, because every connected process makes a call once a second.
                self._extend_counters()
                for request in group:
                    handling = self._handle_request(responses, request)
                    if request.method in {"get", "get_many"} and self._node.ready:
                        # On a ready node, these reads never wait, so skip the cost of creating a
                        # task.
                        await handling
                    else:
                        self._call_tasks.start(handling)
                # Let other tasks run, because `recv` doesn't yield while messages are buffered.
                await asyncio.sleep(0)
        finally:
            self._connected -= 1

    async def _handle_request(self, responses: SendBuffer, request: protocol.RpcRequest) -> None:
        try:
            ours: dict[str, Any] = {"counters": self._locate_counters, "steps": self._steps}
            method = ours.get(request.method) or getattr(self._node, request.method)
            result = await method(*protocol.arguments_of(request))
            response = protocol.result_response(request.number, result, self._node.stale)
        except GossipError as error:
            response = protocol.error_response(request.number, error, self._node.stale)
        except Exception as error:  # noqa: BLE001  # a bug: the caller must not wait for ever
            _log.error("request_failed", exc_info=error)
            failure = WriteUnanswered if request.method in protocol.WRITING else Unavailable
            response = protocol.error_response(
                request.number, failure("the worker hit an unexpected error"), protocol.WORKER
            )
        responses.put(response)

    async def _locate_counters(self) -> Location | None:
        return None if self._counters is None else self._counters.location()

    async def _steps(
        self, cursor: bytes, wanted: Scan, count: int
    ) -> tuple[list[list[Entry]], bool]:
        steps = self._take_cursor(cursor) or self._node.scan(wanted)
        found: list[list[Entry]] = []
        while len(found) < count and (step := await anext(steps, None)):
            found.append(step)
        if len(found) == count:
            expiry = asyncio.get_running_loop().call_later(CURSOR_TIME, self._take_cursor, cursor)
            self._cursors[cursor] = steps, expiry
            if len(self._cursors) > MAX_CURSORS:
                self._take_cursor(next(iter(self._cursors)))
        return found, self._node.partial

    def _take_cursor(self, cursor: bytes) -> AsyncIterator[list[Entry]] | None:
        if cursor not in self._cursors:
            return None
        steps, expiry = self._cursors.pop(cursor)
        expiry.cancel()
        return steps

    def _extend_counters(self) -> None:
        if self._counters is not None:
            self._counters.extend(self._lease_left)

    # Streams

    async def _begin(self, request: protocol.RpcRequest) -> AsyncGenerator[object]:
        await self._check()
        stream = self._streams[request.method]
        return stream(*protocol.arguments_of(request))

    async def _serve_subscriptions(self, connection: ServerConnection) -> None:
        await Sender(connection, self._node, self._begin, self._call_tasks).serve()

    async def _changes(
        self, interest: ChangeFilter, after: str | None
    ) -> AsyncGenerator[protocol.WatchStarted | list[Change]]:
        with closing(await self._node.watch(interest, after, asyncio.get_running_loop())) as watch:
            yield protocol.WatchStarted(watch.start, watch.resumed)
            while True:
                yield await watch.batch()

    async def _messages(self, topics: Topics) -> AsyncGenerator[list[Message | Gap]]:
        with closing(await self._node.listen(topics, asyncio.get_running_loop())) as listener:
            yield []
            while True:
                yield await listener.batch()

    # Peers

    async def _serve_peer(
        self, connection: ServerConnection, *, local: bool, tls: bool = False
    ) -> None:
        link = self._hub.opened(SocketWire(connection), remote_is_loopback=local, tls=tls)
        await read_loop(link, connection)


def authorization(secret: str) -> str:
    """Return the `Authorization` header that a process sends when it connects to the worker."""
    return f"Bearer {secret}"


def local_address(data_dir: Path) -> Address | None:
    """Return the address of the socket in this data directory, or None if none is visible."""
    return Address(path=str(data_dir / SOCKET)) if (data_dir / SOCKET).is_socket() else None


@asynccontextmanager
async def serve_locally(server: RpcServer, data_dir: Path) -> AsyncIterator[None]:
    """Let other processes on this machine reach the node during this block."""
    path, ours = data_dir / SOCKET, None
    try:
        # This process is now the worker, so any existing socket file belongs to a previous worker.
        path.unlink(missing_ok=True)
        await server.open_socket(str(path))
        ours = path.stat()
    except OSError as error:
        detail = (
            f"The node's socket couldn't be created ({error}), so shells and other processes can't"
            " use it to reach the node. Set GOSSIP_DATA_DIR to a writable directory on a file"
            " system that supports Unix sockets."
        )
        _log.warning("no_socket", path=str(path), detail=detail)
    try:
        yield
    finally:
        # A disk that became read-only must not keep the node from stopping.
        with suppress(OSError):
            # Remove only our own socket. After a takeover, the file belongs to the new worker.
            if ours is not None and os.path.samestat(ours, path.stat()):
                path.unlink()
        await server.close()
