"""The RPC client: calls the process that runs the node, and reconnects after a takeover."""

import asyncio
import os
from collections.abc import Awaitable, Callable
from contextlib import suppress
from itertools import count
from math import inf
from time import monotonic
from typing import Any, Final
from weakref import WeakSet

import msgspec
from websockets import ConnectionClosed, ConnectionClosedOK, InvalidHandshake, InvalidStatus
from websockets.asyncio.client import ClientConnection, connect, unix_connect

from gossip.core.client_rules import SETTLE_TIMEOUT
from gossip.core.errors import GossipError, Unavailable, WriteUnanswered
from gossip.core.health import Problem
from gossip.core.stats import Overview
from gossip.logs.logger import Outage, get_logger
from gossip.rpc import protocol
from gossip.rpc.protocol import Method, SendBuffer, Worker, lag_tolerant_timeout
from gossip.rpc.server import Address, authorization
from gossip.rpc.shared_streams import Receiver
from gossip.rpc.snapshot import members_outdated
from gossip.runtime.tasks import Tasks, cancel
from gossip.runtime.timers import instant
from gossip.runtime.websocket import PING_INTERVAL, PING_TIMEOUT
from gossip.utils.unix_sockets import connected_socket

TAKEOVER_TIMEOUT: Final = 1.0
"""Seconds that calls wait for another process to take over after the worker is lost.

This is long enough for processes on the same machine to elect a new worker.
"""
RECONNECT_INTERVAL: Final = 0.1
"""Seconds between attempts to find the worker while this process isn't connected to one."""
CHECK_INTERVAL: Final = 1.0
"""Seconds between two health checks of a connected node."""
RESPONSE_TIMEOUT: Final = 2.5
"""Seconds without a response after which the worker counts as lost, for example if it is paused."""
CONNECT_TIMEOUT: Final = RESPONSE_TIMEOUT
"""The timeout in seconds for connecting to the worker.

It equals `RESPONSE_TIMEOUT`, because a busy worker delays handshakes as much as calls.
"""
RESTART_TIMEOUT: Final = 10.0
"""Seconds to allow for a new worker to start after a graceful stop, before logging an outage."""
CACHED_METHODS: Final = {Worker.vitals: 0.0, Worker.overview: 0.0, Worker.members: 10.0}
"""Maps each method whose result is cached to the minimum number of seconds between refreshes.

The cached results are served while the worker doesn't respond. The member list is refreshed less
often, because a thousand members take 300 kB.

The worker's snapshot in Django's cache can't replace these results, because Redis may be down too,
and not every node has a snapshot.
"""

_log = get_logger()


def no_worker(why: str = "") -> str:
    """Return the message for a worker that can't be reached. Clients may see it."""
    return (
        f"no worker of this node answers{why and f' ({why})'}, so writes fail. The worker may be"
        " busy or loading its keys. If it isn't running, start `python manage.py"
        " rungossip --no-web`"
    )


class WrongWorker(Unavailable):
    """The worker that was found doesn't use the database of this process."""

    caused_by = "store_differs"


class RpcClient:
    """Calls the worker, whichever process that currently is. Use it from a single event loop.

    Args:
        find: Returns the worker's address, or None. It may raise `Unavailable`, which leaves the
            open connections alone, or `WrongWorker`, which closes them.
        on_silence: Called when the worker stops responding although its connections are open.
        name: The name of the worker in log events. If it is empty, outages aren't logged.
    """

    def __init__(
        self,
        find: Callable[[], Awaitable[Address | None]],
        on_silence: Callable[[], None] = lambda: None,
        name: str = "worker",
    ) -> None:
        self._find = find
        self._on_silence = on_silence
        self.find_socket: Callable[[], Address | None] = lambda: None
        """Returns the Unix socket to try if the worker's TCP address can't be reached, or None."""
        self._address: Address | None = None
        self._tried = ""
        """The worker's TCP address that was tried last."""
        self._logged: str | None = ""
        """The address in the last warning, or None if another event explained that warning."""
        self._caused_by = ""
        """The event that explains the last failure, if Redis or the wrong database caused it."""
        self._session: _Session | None = None
        self._responsive = asyncio.Event()
        """Set while the node responds."""
        self._last_response_at = monotonic()
        self._listed_after: Overview | None = None
        """The node's overview from just before the cached member list was fetched.

        It is compared with the current overview to decide whether that list is outdated.
        """
        self._cached: dict[Callable[..., object], tuple[float, msgspec.Raw]] = {}
        self._open: WeakSet[ClientConnection] = WeakSet()
        self._tasks = Tasks()
        self._monitor_task: asyncio.Task[None] | None = None
        self._closing = False
        self._outage = Outage(name) if name else None
        self.last_error = no_worker()
        """A message for users that explains why the worker can't be reached."""
        self.stale: str | None = None
        """Why the latest response may be stale, or None. See `NodeInterface.stale`."""
        self.partial = False
        """Whether the worker's latest listing may have skipped corrupt keys."""
        self.skew = 0
        """A lower bound on how many milliseconds the worker's clock is ahead of ours."""

    @property
    def connected(self) -> bool:
        """Whether this process is connected to a worker that is responding."""
        return self._responsive.is_set()

    @property
    def session(self) -> object | None:
        """An object that identifies the current RPC connection, or None while not `connected`."""
        return self._session if self._responsive.is_set() else None

    @property
    def silent_for(self) -> float:
        """Seconds for which this client has had no responding worker, or 0 while it has one."""
        return 0.0 if self.connected else monotonic() - self._last_response_at

    async def begin(self) -> None:
        """Try once to connect to the node, then reconnect in the background until `close`."""
        await self._poll()
        self._monitor_task = self._tasks.start(self._monitor())

    def reconnect_now(self) -> None:
        """Look for the worker again immediately, because another process may have taken over.

        This cancels the current attempt, which may be stuck waiting for the previous worker.
        """
        if self._monitor_task is not None and not self._closing:
            self._monitor_task = self._tasks.start(self._monitor(self._monitor_task))

    def report_missing(self, detail: str = "") -> None:
        """Warn that this process starts without a worker, and log when one arrives."""
        fields = {"caused_by": self._caused_by} if self._caused_by else {}
        _log.warning("worker_missing", detail=detail or self._explain(), **fields)
        self._outage = self._outage or Outage("worker")
        self._outage.ongoing, self._logged = True, None if fields else self._tried

    async def wait_connected(self, within: float | None) -> None:
        """Wait up to `within` seconds for the worker to respond, or raise `Unavailable`."""
        try:
            async with asyncio.timeout(within):
                await self._responsive.wait()
        except TimeoutError:
            raise Unavailable(self.last_error) from None

    async def call[**P, T](self, method: Method[P, T], *arguments: P.args, **_: P.kwargs) -> T:
        """Call a method in the worker and return its result.

        Pass all arguments by position.

        This re-raises the method's errors. It raises `Unavailable` if the worker can't be reached,
        and `WriteUnanswered` if a write was sent but its response was lost.
        """
        session = await self._wait_for_session()
        result: T = protocol.result_of(
            method, self._result(await session.request(method, arguments))
        )
        return result

    async def subscribe(
        self, request: protocol.RpcRequest, receive: Callable[[Any], None]
    ) -> Callable[[], None]:
        """Start a stream on the shared connection, and return a function that unsubscribes.

        `receive` is called with each result, and with the `GossipError` that ends the stream. It
        must not modify a result, because other subscribers may receive the same object. Unsubscribe
        exactly once, even after an error.
        """
        session = await self._wait_for_session()
        if session.receiver is None or session.receiver.closed:
            session.receiver = Receiver(self.connect, self._result, self._tasks)
        return session.receiver.subscribe(request, receive)

    async def connect(self, path: str) -> ClientConnection:
        """Open a connection to a path on the worker, such as `protocol.SUBSCRIPTIONS`.

        Raises `Unavailable` if the worker can't be reached.
        """
        if (address := self._address) is None:
            raise Unavailable(self.last_error)
        connection = await _open_connection(address, path)
        self._open.add(connection)
        if address != self._address:
            protocol.abort(connection)
        return connection

    def last[T](self, method: Method[[], T]) -> T:
        """Return a method's cached result, or raise `Unavailable` if there is none."""
        if method not in self._cached:
            raise Unavailable(self.last_error)
        result: T = protocol.result_of(method, self._cached[method][1])
        return result

    def kept_at(self, method: Callable[..., object]) -> float:
        """Return the monotonic time at which this method's result was cached, or minus infinity."""
        return self._cached.get(method, (-inf, None))[0]

    def _result(self, response: protocol.RpcResponse) -> msgspec.Raw:
        """Save the response's `stale` value, and return its result or raise its error."""
        self.stale = response.stale
        if response.fault is not None:
            raise protocol.to_exception(response.fault)
        return response.result

    async def _wait_for_session(self) -> _Session:
        """Return the current session. If it was lost recently, wait briefly for a new worker."""
        if not (self.connected or self._closing):
            await self.wait_connected(self._last_response_at + TAKEOVER_TIMEOUT - monotonic())
        if self._closing:
            raise Unavailable("this process is stopping")
        if self._session is None:
            raise Unavailable(self.last_error)
        return self._session

    async def _monitor(self, *before: asyncio.Task[None]) -> None:
        await cancel(*before)
        while True:
            await self._poll()
            if self._caused_by and not self._cached:
                # Redis or the wrong database keeps us from the worker, and has been reported. Once
                # that is fixed, give the worker the usual time to start.
                self._last_response_at = monotonic() - TAKEOVER_TIMEOUT
            # A shell that has never found a worker has no outage to report.
            is_expected = self._cached or self._tried or self._logged is None
            if is_expected and self.silent_for > RESTART_TIMEOUT:
                self._log_outage()
            if self._session is None:
                await asyncio.sleep(RECONNECT_INTERVAL)
            else:
                await self._session.ended(within=CHECK_INTERVAL)

    async def _poll(self) -> None:
        try:
            await self._connect_to_latest()
        except Unavailable as error:
            self.last_error, self._caused_by = str(error), getattr(error, "caused_by", "")
            if isinstance(error, WrongWorker):
                self._forget_worker()
        if self._session is not None:
            await self._check(self._session)

    def _forget_worker(self) -> None:
        """Close all connections, and discard the cached results.

        This is called after `WrongWorker`, so those results may describe a different node.
        """
        self._address = self._session = self._listed_after = None
        self._responsive.clear()
        self._cached.clear()
        self._tried = ""
        self._abort_all()

    async def _connect_to_latest(self) -> None:
        """Look up the worker's address, and connect to it if necessary.

        With Redis, the address includes an epoch number, which increases at each takeover. If the
        epoch is greater than that of our current connection, reconnect: that connection may lead to
        a paused worker that has been replaced. Otherwise, keep the connection, because after a
        failover, Redis may return the address of a previous worker.
        """
        if (address := await self._find()) is None:
            self._tried = ""
            raise Unavailable(no_worker())
        if self._session and self._address and address.epoch <= self._address.epoch:
            return
        address, connection = await self._reach(address)
        if address != self._address:
            self._abort_all()
        self._open.add(connection)
        self._address = address
        self._session = _Session(connection, self._tasks, self._note_lost)

    async def _reach(self, address: Address) -> tuple[Address, ClientConnection]:
        """Open a connection for calls, and return it together with the address that worked.

        A worker keeps publishing the IP address that its machine had when it took over, so fall
        back to the Unix socket. Send the published secret there too, so that any other worker that
        owns the socket, such as a deposed one, rejects the connection.
        """
        if not address.path:
            self._tried = _host_and_port(address)
        try:
            return address, await _open_connection(address, protocol.CALLS)
        except Unavailable:
            if not address.path and (local := self.find_socket()):
                address = msgspec.structs.replace(address, path=local.path)
                with suppress(Unavailable):
                    return address, await _open_connection(address, protocol.CALLS)
            raise

    async def _check(self, session: _Session) -> None:
        """Refresh the cached results. If the node does not respond, fail all pending calls."""
        try:
            async with lag_tolerant_timeout(RESPONSE_TIMEOUT):
                for method, interval in CACHED_METHODS.items():
                    if monotonic() - self.kept_at(method) >= interval and not self._is_deferred(
                        method
                    ):
                        requested_at = monotonic()
                        self._cached[method] = (
                            requested_at,
                            self._result(await session.request(method, ())),
                        )
                        if method is Worker.members:
                            self._listed_after = self.last(Worker.overview)
                        if method is Worker.overview:
                            self.skew = self.last(Worker.overview).me.last_seen - instant().wall
        except (TimeoutError, GossipError) as error:
            session.give_up("the worker does not answer")
            if isinstance(error, TimeoutError):
                self._on_silence()
            return
        self._last_response_at = monotonic()
        if not self.connected and self._session is session:
            self._responsive.set()
            if self._outage:
                self._outage.end()

    def _is_deferred(self, method: Callable[..., object]) -> bool:
        """Return True if the refresh of this method's cached result should be skipped for now.

        Only the member list is skipped: while `members_outdated` is false, and while the node is
        starting.
        """
        if method is not Worker.members:
            return False
        then, now = self._listed_after, self.last(Worker.overview)
        if then is not None and not members_outdated(then, now, monotonic() - self.kept_at(method)):
            return True
        # Skip the refresh while the node is starting. The node answers `members` only after its
        # first attempts to connect to peers, so the call could block for about two seconds.
        return Problem.STARTING in now.problems

    def _note_lost(self, session: _Session) -> None:
        if self._session is not session:
            return
        self._session = None
        if self.connected:
            self._responsive.clear()
            self._last_response_at = monotonic()
            self.last_error = no_worker()
            if not session.closed_gracefully:
                self._log_outage()

    def _log_outage(self) -> None:
        if self._outage:
            # Log again if another worker has taken over, and can't be reached either.
            if self._logged is None or (self._tried and self._tried != self._logged):
                self._logged, self._outage.ongoing = self._tried, False
            self._outage.begin(self._explain())

    def _explain(self) -> str:
        """Return `last_error` for the log, which may include the worker's address."""
        where = self._tried and f" at {self._tried}"
        return self.last_error.replace(" answers", f" answers{where}", 1)

    def _abort_all(self) -> None:
        for connection in tuple(self._open):
            protocol.abort(connection)

    async def close(self) -> None:
        """Reject new calls, give pending calls time to finish, and close all connections."""
        self._closing = True
        if self._session is not None:
            await self._session.settle()
        # Stop the tasks first, so that the monitor can't open another connection afterwards.
        await self._tasks.stop()
        self._address = self._session = None
        self._abort_all()


class _Session:
    """One connection to the worker, which carries a client's calls but not its streams.

    `lost` is called when the connection closes.
    """

    def __init__(
        self, connection: ClientConnection, tasks: Tasks, lost: Callable[[_Session], None]
    ) -> None:
        self._connection = connection
        self._lost = lost
        self._send_buffer = SendBuffer(connection, tasks)
        self._numbers = count(1)
        self._pending: dict[int, tuple[str, asyncio.Future[protocol.RpcResponse]]] = {}
        self._reader = asyncio.create_task(self._read(), name="answers")
        self.closed_gracefully = False
        self.receiver: Receiver | None = None
        """The connection for new subscriptions. That of an earlier session may be dead."""

    async def request(
        self, method: Callable[..., object], arguments: tuple[object, ...]
    ) -> protocol.RpcResponse:
        number = next(self._numbers)
        future: asyncio.Future[protocol.RpcResponse] = asyncio.get_running_loop().create_future()
        self._pending[number] = method.__name__, future
        try:
            self._send_buffer.put(protocol.call(number, method, arguments))
            return await future
        finally:
            del self._pending[number]

    async def ended(self, within: float) -> None:
        """Wait until the connection closes, for at most `within` seconds."""
        await asyncio.wait((self._reader,), timeout=within)

    async def settle(self) -> None:
        """Wait up to `SETTLE_TIMEOUT` seconds for pending calls to finish.

        A stopping node gives its pending writes the same amount of time.
        """
        if self._pending:
            futures = [future for _, future in self._pending.values()]
            await asyncio.wait(futures, timeout=SETTLE_TIMEOUT)

    def give_up(self, why: str) -> None:
        """Close the connection, and fail all pending calls."""
        protocol.abort(self._connection)
        self._lost(self)
        for method, future in self._pending.values():
            if not future.done():
                error = WriteUnanswered if method in protocol.WRITING else Unavailable
                future.set_exception(error(why))

    async def _read(self) -> None:
        try:
            while True:
                for response in protocol.decode_responses(
                    await self._connection.recv(decode=False)
                ):
                    _, waiting = self._pending.get(response.number, (None, None))
                    if waiting is not None and not waiting.done():
                        waiting.set_result(response)
        except ConnectionClosed as closed:
            self.closed_gracefully = isinstance(closed, ConnectionClosedOK)
        except msgspec.DecodeError as error:
            _log.error("relay_broken", detail=str(error))
        finally:
            self.give_up("the worker was lost")


def _host_and_port(address: Address) -> str:
    host = f"[{address.host}]" if ":" in address.host else address.host
    return f"{host}:{address.port}"


async def _open_connection(address: Address, path: str) -> ClientConnection:
    options: dict[str, Any] = {
        "additional_headers": {"Authorization": authorization(address.secret)},
        "compression": None,
        "max_size": None,
        # `max_queue` counts messages, not bytes, and stream messages can be large. Buffer only one,
        # so that a slow reader's backlog stays in the worker.
        "max_queue": 1 if path == protocol.SUBSCRIPTIONS else 16,
        "open_timeout": None,
        "close_timeout": CONNECT_TIMEOUT,
        "ping_interval": PING_INTERVAL,
        "ping_timeout": PING_TIMEOUT,
        "user_agent_header": None,
    }
    try:
        async with lag_tolerant_timeout(CONNECT_TIMEOUT):
            if address.path:
                sock = connected_socket(address.path)
                return await unix_connect(uri=f"ws://node{path}", sock=sock, **options)
            return await connect(f"ws://{_host_and_port(address)}{path}", proxy=None, **options)
    except (ConnectionRefusedError, FileNotFoundError) as error:
        raise Unavailable(no_worker()) from error
    except OSError as error:
        # The text of the error would include the worker's address.
        raise Unavailable(no_worker(os.strerror(error.errno) if error.errno else "")) from error
    except (InvalidHandshake, ConnectionClosed) as error:
        if isinstance(error, InvalidStatus) and error.response.status_code == 404:
            raise Unavailable(protocol.OTHER_RELEASE) from error
        raise Unavailable(no_worker(str(error))) from error
