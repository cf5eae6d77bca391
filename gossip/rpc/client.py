"""The connections from a process to the one that runs its node."""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable
from itertools import count
from math import inf
from time import monotonic
from typing import Any, Final
from weakref import WeakSet

import msgspec
from websockets.asyncio.client import ClientConnection, connect, unix_connect
from websockets.exceptions import ConnectionClosed, InvalidHandshake
from websockets.protocol import State

from gossip.core.errors import GossipError, WriteUnanswered
from gossip.rpc import protocol
from gossip.rpc.protocol import Method, P, RemotePort, SendBuffer, Stream, T, lag_tolerant_timeout
from gossip.rpc.server import Address, authorization
from gossip.runtime.driver import SETTLE_WITHIN
from gossip.runtime.ports import Unavailable
from gossip.runtime.tasks import Tasks, cancel
from gossip.runtime.timers import instant
from gossip.runtime.websocket import PING_INTERVAL, PING_TIMEOUT
from gossip.utils.log import Outage, get_logger

NO_WORKER: Final = "no worker of this node answers at present"
"""The message for people."""
CONNECT_WITHIN: Final = 1.0
"""Seconds to connect; within one network it takes a millisecond."""
TAKEOVER: Final = 1.0
"""Seconds that calls wait for another process to take the node over: longer than an election on one
machine."""
LOOK: Final = 0.1
"""Seconds between two looks for the node, while none is found."""
BEAT: Final = 1.0
"""Seconds between two checks of a node that was found."""
RESPONSE_TIMEOUT: Final = 2.5
"""Seconds without an answer after which the node does not count any more: it may be paused."""
KEPT: Final = {RemotePort.vitals: 0.0, RemotePort.overview: 0.0, RemotePort.members: 10.0}
"""Methods whose last results stand in for the node while it does not answer, and the seconds for
which a result is kept. A list of a thousand members has 300 kB. The worker's view in the cache
cannot replace them: Redis may be away as well, and a node need not have one."""

_log = get_logger()


class RpcClient:
    """Follows the node to whichever process runs it, and calls it there. For one event loop.

    `find` returns where that process listens, or None. It may raise `Unavailable`. `on_silence` is
    called when that process does not answer, although its connections are open.
    """

    def __init__(
        self,
        find: Callable[[], Awaitable[Address | None]],
        on_silence: Callable[[], None] = lambda: None,
    ) -> None:
        self._find = find
        self._on_silence = on_silence
        self._place: Address | None = None
        self._session: _Session | None = None
        self._found = asyncio.Event()
        """Set while the node answers."""
        self._heard = monotonic()
        self._kept: dict[Callable[..., object], tuple[float, msgspec.Raw]] = {}
        self._open: WeakSet[ClientConnection] = WeakSet()
        self._tasks = Tasks()
        self._following: asyncio.Task[None] | None = None
        self._outage = Outage("worker")
        self.trouble = NO_WORKER
        """Why nobody answers, for people."""
        self.stale: str | None = None
        """`NodePort.stale`, as the answer has it that a caller got last."""
        self.partial = False
        """Likewise `NodePort.partial`."""
        self.skew = 0
        """Milliseconds by which the node's clock is ahead of ours, at least."""

    @property
    def connected(self) -> bool:
        """Whether a process runs the node, and answers."""
        return self._found.is_set()

    @property
    def session(self) -> object | None:
        """Identifies the present connection for calls; None while the node does not answer."""
        return self._session if self._found.is_set() else None

    @property
    def silent_for(self) -> float:
        """Seconds since the node answered; 0 while it does."""
        return 0.0 if self.connected else monotonic() - self._heard

    async def begin(self) -> None:
        """Look for the node, and then follow it until `close`."""
        await self._look()
        self._following = self._tasks.start(self._follow())

    def reconnect_now(self) -> None:
        """Look for the node at once, because another process may run it now.

        Breaks off the present look, which may wait for the former process.
        """
        if self._following is not None:
            self._following = self._tasks.start(self._follow(self._following))

    async def wait_connected(self, within: float | None) -> None:
        """Return once the node answers. Raises `Unavailable`."""
        try:
            async with asyncio.timeout(within):
                await self._found.wait()
        except TimeoutError:
            raise Unavailable(self.trouble) from None

    async def call(self, method: Method[P, T], *arguments: P.args, **_: P.kwargs) -> T:
        """Call this method of the node with all its arguments, and return its result.

        Raises what the method raises; `Unavailable` if the node is not there; and `WriteUnanswered`
        if a write was sent and its answer is lost.
        """
        session = await self._connected()
        result: T = protocol.result_of(method, self._result(await session.ask(method, arguments)))
        return result

    async def stream(
        self, within: float | None, method: Stream[P, T], *arguments: P.args, **_: P.kwargs
    ) -> AsyncGenerator[T, None]:
        """Yield the items of this stream, as `call` does; each must come `within` seconds."""
        await self._connected()
        connection = await self.connect(protocol.STREAM)
        try:
            await connection.send(protocol.encode(protocol.call(0, method, arguments)))
            while True:
                async with lag_tolerant_timeout(within):
                    answer = protocol.decode_response(await connection.recv(decode=False))
                if method is RemotePort.entries:
                    self.partial = answer.partial
                if (item := protocol.result_of(method, self._result(answer))) is None:
                    return
                yield item
                # `recv` returns at once for messages that came together: let other tasks run.
                await asyncio.sleep(0)
        except (ConnectionClosed, TimeoutError) as error:
            raise Unavailable("the worker was lost") from error
        finally:
            _abort(connection)

    async def connect(self, path: str) -> ClientConnection:
        """Open a connection for one path of `calls`. Raises `Unavailable`."""
        if (place := self._place) is None:
            raise Unavailable(self.trouble)
        connection = await _opened(place, path)
        self._open.add(connection)
        if place != self._place:
            _abort(connection)
        return connection

    def last(self, method: Method[[], T]) -> T:
        """Return the last known result of one of the methods `KEPT`. Raises `Unavailable`."""
        if method not in self._kept:
            raise Unavailable(self.trouble)
        result: T = protocol.result_of(method, self._kept[method][1])
        return result

    def kept_at(self, method: Callable[..., object]) -> float:
        """Return the monotonic time of the result of `last`; minus infinity if there is none."""
        return self._kept.get(method, (-inf, None))[0]

    def _result(self, answer: protocol.RpcResponse) -> msgspec.Raw:
        """Note the mark of an answer, and return its result or raise its error."""
        self.stale = answer.stale
        if answer.fault is not None:
            raise protocol.to_exception(answer.fault)
        return answer.result

    async def _connected(self) -> "_Session":
        """Return the connection for calls; wait for a new one if it was lost just now."""
        if not self.connected:
            await self.wait_connected(self._heard + TAKEOVER - monotonic())
        if self._session is None:
            raise Unavailable(self.trouble)
        return self._session

    async def _follow(self, *before: asyncio.Task[None]) -> None:
        await cancel(*before)
        while True:
            await self._look()
            if self._session is None:
                await asyncio.sleep(LOOK)
            else:
                await self._session.ended(within=BEAT)

    async def _look(self) -> None:
        try:
            await self._move()
        except Unavailable as error:
            self.trouble = str(error)
        if self._session is not None:
            await self._check(self._session)

    async def _move(self) -> None:
        """Connect to the node, unless we are connected to its latest process.

        The former process may only be paused. After a fail-over, Redis may name the former one.
        """
        if (place := await self._find()) is None:
            raise Unavailable(NO_WORKER)
        if self._session and self._place and place.epoch <= self._place.epoch:
            return
        connection = await _opened(place, protocol.CALLS)
        if place != self._place:
            self._cut()
        self._open.add(connection)
        self._place = place
        self._session = _Session(connection, self._tasks, self._note_lost)

    async def _check(self, session: "_Session") -> None:
        """Learn how the node is. If it does not say, let nobody else wait for it."""
        try:
            async with lag_tolerant_timeout(RESPONSE_TIMEOUT):
                for method, lasts in KEPT.items():
                    if monotonic() - self.kept_at(method) >= lasts and not self._waits(method):
                        asked_at = monotonic()
                        self._kept[method] = asked_at, self._result(await session.ask(method, ()))
                        if method is RemotePort.overview:
                            self.skew = self.last(RemotePort.overview).me.last_seen - instant().wall
        except (TimeoutError, GossipError) as error:
            session.give_up("the worker does not answer")
            if isinstance(error, TimeoutError):
                self._on_silence()
            return
        self._heard = monotonic()
        if not self.connected and self._session is session:
            self._found.set()
            self._outage.end()

    def _waits(self, method: Callable[..., object]) -> bool:
        """Whether the node holds this answer back until its first dials have settled."""
        if method is not RemotePort.members:
            return False
        return any(it.startswith("starting") for it in self.last(RemotePort.overview).reasons)

    def _note_lost(self, session: "_Session") -> None:
        if self._session is not session:
            return
        self._session = None
        if self.connected:
            self._found.clear()
            self._heard = monotonic()
            self.trouble = NO_WORKER
            self._outage.begin(self.trouble)

    def _cut(self) -> None:
        for connection in tuple(self._open):
            _abort(connection)

    async def close(self) -> None:
        """Give calls under way time to be answered, and close all connections."""
        if self._session is not None:
            await self._session.settle()
        self._place = self._session = self._following = None
        self._cut()
        await self._tasks.stop()


class _Session:
    """The connection for all calls of this process. Calls `lost` once it is closed."""

    def __init__(
        self, connection: ClientConnection, tasks: Tasks, lost: Callable[["_Session"], None]
    ) -> None:
        self._connection = connection
        self._lost = lost
        self._outbox = SendBuffer(connection, tasks)
        self._numbers = count(1)
        self._asked: dict[int, tuple[str, asyncio.Future[protocol.RpcResponse]]] = {}
        self._reading = asyncio.create_task(self._read(), name="answers")

    async def ask(
        self, method: Callable[..., object], arguments: tuple[object, ...]
    ) -> protocol.RpcResponse:
        number = next(self._numbers)
        answer: asyncio.Future[protocol.RpcResponse] = asyncio.get_running_loop().create_future()
        self._asked[number] = method.__name__, answer
        try:
            self._outbox.put(protocol.call(number, method, arguments))
            return await answer
        finally:
            del self._asked[number]

    async def ended(self, within: float) -> None:
        """Return once the connection is gone, or after these seconds."""
        await asyncio.wait((self._reading,), timeout=within)

    async def settle(self) -> None:
        """Give the calls under way as much time as a node that stops gives its writes."""
        if self._asked:
            answers = [answer for _, answer in self._asked.values()]
            await asyncio.wait(answers, timeout=SETTLE_WITHIN)

    def give_up(self, why: str) -> None:
        """Close the connection, and wait for no answer any more."""
        _abort(self._connection)
        self._lost(self)
        for method, answer in self._asked.values():
            if not answer.done():
                error = WriteUnanswered if method in protocol.WRITING else Unavailable
                answer.set_exception(error(why))

    async def _read(self) -> None:
        try:
            while True:
                for answer in protocol.decode_responses(await self._connection.recv(decode=False)):
                    _, waiting = self._asked.get(answer.number, (None, None))
                    if waiting is not None and not waiting.done():
                        waiting.set_result(answer)
        except ConnectionClosed:
            pass
        except msgspec.DecodeError as error:
            _log.error("relay_broken", detail=str(error))
        finally:
            self.give_up("the worker was lost")


def _abort(connection: ClientConnection) -> None:
    # asyncio's `abort` raises if the transport was closed with data waiting, as of a large batch.
    if connection.state is not State.CLOSED:
        connection.transport.abort()


async def _opened(place: Address, path: str) -> ClientConnection:
    options: dict[str, Any] = {
        "additional_headers": {"Authorization": authorization(place.secret)},
        "compression": None,
        "max_size": None,
        # The library counts messages. What a slow reader has not taken must wait at the worker.
        "max_queue": 1 if path == protocol.STREAM else 16,
        "open_timeout": None,
        "close_timeout": CONNECT_WITHIN,
        "ping_interval": PING_INTERVAL,
        "ping_timeout": PING_TIMEOUT,
        "user_agent_header": None,
    }
    try:
        async with lag_tolerant_timeout(CONNECT_WITHIN):
            if place.path:
                return await unix_connect(place.path, f"ws://node{path}", **options)
            host = f"[{place.host}]" if ":" in place.host else place.host
            url = f"ws://{host}:{place.port}{path}"
            return await connect(url, proxy=None, **options)
    except (OSError, InvalidHandshake, ConnectionClosed) as error:
        raise Unavailable(f"{NO_WORKER}: {str(error) or 'timed out'}") from error
