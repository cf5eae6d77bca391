"""Carries all subscriptions of a process on one connection to the worker.

Each watcher or listener has a numbered *stream* on the connection, and its own subscription in the
worker. The worker therefore filters, resumes, limits and ends each one separately. A stream starts
with a confirmation, continues with batches of items, and ends with an error. If several streams
have the same batch to send, the batch is encoded, sent and decoded only once.

The receiver never waits for a reader, so a stalled reader can't delay the others. It passes each
batch straight to the readers' own bounded queues (see `gossip.rpc.subscriptions`). If the whole
process stalls, the backlog stays in the bounded queues of the worker.
"""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Hashable
from contextlib import aclosing, suppress
from functools import partial
from itertools import count
from typing import Any, Final

import msgspec
from websockets.asyncio.connection import Connection
from websockets.exceptions import ConnectionClosed

from gossip.core.errors import GossipError, Unavailable
from gossip.rpc import protocol
from gossip.rpc.protocol import RpcRequest, RpcResponse, SendBuffer, Worker
from gossip.runtime.interfaces import NodeInterface
from gossip.runtime.tasks import Tasks

MESSAGE_BYTES: Final = 262_144
"""The size in bytes at which no more batches are added to a WebSocket message."""
_UNSUBSCRIBE: Final = "unsubscribe"
_decode: Final = msgspec.msgpack.Decoder(list[tuple[list[int], RpcResponse]]).decode
"""Decodes a message from the worker, in which each response follows the numbers of its streams."""


class Sender:
    """The worker's end of the connection.

    `begin` starts the stream that a request asks for. While there is something to send, a task runs
    in `sending`, so that a stopping server can wait for it.
    """

    def __init__(
        self,
        connection: Connection,
        node: NodeInterface,
        begin: Callable[[RpcRequest], Awaitable[AsyncGenerator[object]]],
        sending: Tasks,
    ) -> None:
        self._connection = connection
        self._node = node
        self._begin = begin
        self._sending = sending
        self._writer: asyncio.Task[None] | None = None
        self._waiting: dict[Hashable, tuple[object, list[int], asyncio.Event]] = {}
        """Each unsent result, the numbers of its streams, and the event that they wait for."""

    async def serve(self) -> None:
        """Start and stop streams on request, until the connection closes."""
        tasks = Tasks()
        streams: dict[int, asyncio.Task[None]] = {}
        try:
            while True:
                for request in protocol.decode_requests(await self._connection.recv(decode=False)):
                    if request.method == _UNSUBSCRIBE:
                        streams.pop(request.number).cancel()
                    else:
                        streams[request.number] = tasks.start(self._relay(request))
        finally:
            await tasks.stop()

    async def _relay(self, request: RpcRequest) -> None:
        try:
            async with aclosing(await self._begin(request)) as results:
                while True:
                    # Take one batch at a time, so that the streams take turns. Don't keep it in a
                    # variable, because the next batch may be hours away.
                    await self._put(request.number, await anext(results)).wait()
        except GossipError as error:
            self._put(request.number, error)
        except Exception:  # a bug: the subscriber must not wait for ever
            self._put(request.number, Unavailable("the worker hit an unexpected error"))
            raise

    def _put(self, number: int, result: object) -> asyncio.Event:
        """Queue a result for a stream, and return an event that is set when it leaves the queue."""
        # Subscriptions share the objects in their queues, so compare batches by their items'
        # identities. A confirmation or an error is for one stream only.
        key = tuple(map(id, result)) if isinstance(result, list) and result else number
        if key not in self._waiting:
            self._waiting[key] = result, [], asyncio.Event()
        _, numbers, taken = self._waiting[key]
        numbers.append(number)
        if self._writer is None or self._writer.done():
            self._writer = self._sending.start(self._write())
        return taken

    async def _write(self) -> None:
        try:
            with suppress(ConnectionClosed):
                while self._waiting:
                    await self._connection.send(self._take())
                    # Let the streams queue their next batches.
                    await asyncio.sleep(0)
        except Exception:  # a bug: the streams must not continue after a missing batch
            protocol.abort(self._connection)
            raise

    def _take(self) -> bytes:
        group, size = [], 0
        while self._waiting and size < MESSAGE_BYTES:
            result, numbers, taken = self._waiting.pop(next(iter(self._waiting)))
            taken.set()
            if isinstance(result, GossipError):
                response = protocol.error_response(0, result, self._node.stale)
            else:
                response = protocol.result_response(0, result, self._node.stale)
            group.append((numbers, response))
            size += len(response.result)
        return protocol.encode(group)


class Receiver:
    """The subscribers' end of the connection, which closes when its last subscriber leaves.

    It connects in its own task, so that cancelling one subscriber doesn't affect the others.
    `result` returns the result of a response, or raises its error.
    """

    def __init__(
        self,
        connect: Callable[[str], Awaitable[Connection]],
        result: Callable[[RpcResponse], msgspec.Raw],
        tasks: Tasks,
    ) -> None:
        self._result = result
        self._numbers = count(1)
        self._streams: dict[int, tuple[RpcRequest, Callable[[Any], None]]] = {}
        self._requests: SendBuffer | None = None
        self._failure = "the worker was lost"
        self._reader = tasks.start(self._read(connect, tasks))
        self._reader.add_done_callback(self._fail_streams)

    @property
    def closed(self) -> bool:
        return self._reader.done() or bool(self._reader.cancelling())

    def subscribe(self, request: RpcRequest, receive: Callable[[Any], None]) -> Callable[[], None]:
        """Give the request a number, and start its stream. See `RpcClient.subscribe`."""
        request = msgspec.structs.replace(request, number=next(self._numbers))
        self._streams[request.number] = request, receive
        if self._requests is not None:
            self._requests.put(request)
        return partial(self._unsubscribe, request.number)

    def _unsubscribe(self, number: int) -> None:
        del self._streams[number]
        if not self._streams:
            self._reader.cancel()
        elif self._requests is not None and not self.closed:
            self._requests.put(RpcRequest(number, _UNSUBSCRIBE, msgspec.Raw(protocol.encode(()))))

    async def _read(self, connect: Callable[[str], Awaitable[Connection]], tasks: Tasks) -> None:
        try:
            connection = await connect(protocol.SUBSCRIPTIONS)
        except Unavailable as error:
            self._failure = str(error)
            return
        self._requests = SendBuffer(connection, tasks)
        for request, _ in self._streams.values():
            self._requests.put(request)
        try:
            with suppress(ConnectionClosed):
                while True:
                    self._deliver(await connection.recv(decode=False))
                    # Let the readers run, because `recv` doesn't yield while messages are buffered.
                    await asyncio.sleep(0)
        finally:
            protocol.abort(connection)

    def _deliver(self, message: bytes) -> None:
        for numbers, response in _decode(message):
            result = None
            # Skip subscribers that have left, which can happen even during this loop.
            for request, receive in filter(None, map(self._streams.get, numbers)):
                if result is None:
                    method = getattr(Worker, request.method)
                    try:
                        result = protocol.result_of(method, self._result(response))
                    except GossipError as error:
                        result = error
                receive(result)

    def _fail_streams(self, _reader: object) -> None:
        for _, receive in tuple(self._streams.values()):
            receive(Unavailable(self._failure))
