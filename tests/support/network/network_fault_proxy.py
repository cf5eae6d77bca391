"""A TCP proxy between nodes that simulates a bad network.

    dialer ── accepted ──▶ pump ──▶ connected ── node
                  ◀────── pump ◀──────

Each node has a proxy in front of it, so that all connections to the node pass through it. A fault
affects some open connections (`Link`), or a whole `Proxy` with its new connections. The proxy asks
the kernel which node dialed a connection, because before a `join` nothing else shows it.
"""

import asyncio
import socket
import struct
import threading
from collections.abc import Callable, Collection, Coroutine, Iterable
from concurrent.futures import Future
from contextlib import suppress
from enum import Enum
from typing import Any, Protocol, Self

from tests.support.nodes.node_process import sockets
from tests.support.waiting import DEADLINE

CHUNK = 16_384
"""Bytes per read. A stalled connection buffers about this much, and then blocks the sender."""
_RESET = struct.pack("ii", 1, 0)


class Trouble(Enum):
    """The network faults that the proxy can simulate on a connection."""

    DELAY = "delay"
    """Every chunk is delayed."""
    CUT = "cut"
    """Both ends are reset at once."""
    HALF_OPEN = "half-open"
    """All data is lost, and neither end notices that the other is gone. At the end of the fault
    the connection is reset, since the lost data does not come back."""
    STALL = "stall"
    """Nothing is read during the fault; afterwards all data arrives."""


class Node(Protocol):
    """The parts of `NodeProcess` that are needed to simulate a network partition."""

    port: int

    def open_files(self) -> list[str]:
        """The open files and sockets of the node."""


class Link:
    """One connection through a proxy."""

    def __init__(self, ports: tuple[int, int]) -> None:
        self.ports = ports
        """The source and destination ports of the connection from the client to the proxy."""
        self.delay = 0.0
        self.lost = False
        self.flowing = asyncio.Event()
        self.flowing.set()
        self.ended = asyncio.Event()
        self.writers: list[asyncio.StreamWriter] = []

    def suffer(self, trouble: Trouble, delay: float) -> None:
        """Start simulating a fault on this connection."""
        match trouble:
            case Trouble.DELAY:
                self.delay = delay
            case Trouble.CUT:
                self.reset()
            case Trouble.HALF_OPEN:
                self.lost = True
            case Trouble.STALL:
                self.flowing.clear()

    def recover(self) -> None:
        """End all faults of this link."""
        self.delay = 0.0
        self.flowing.set()
        if self.lost:
            self.reset()

    def reset(self) -> None:
        """Reset the connections to both ends."""
        self.lost = False
        self.flowing.set()
        for writer in self.writers:
            with suppress(OSError):
                peer: socket.socket = writer.get_extra_info("socket")
                peer.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET)
            writer.transport.abort()
        self.ended.set()

    def is_dialed_by(self, nodes: Collection[Node]) -> bool:
        """Whether one of these nodes dialed the connection."""
        end = sockets().get(self.ports)
        for node in nodes:
            # The node's process may have exited, and then it has no open files to inspect.
            with suppress(FileNotFoundError):
                if end in node.open_files():
                    return True
        return False

    async def carry(self, source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
        """Forward data from one end until the end of the stream."""
        while data := await source.read(CHUNK):
            if self.delay:
                await asyncio.sleep(self.delay)
            await self.flowing.wait()
            if not self.lost:
                sink.write(data)
                await sink.drain()
        if self.lost:
            # The connection is half-open, so hide the close from the other end until the fault is
            # over.
            await self.ended.wait()
        sink.write_eof()


class Proxy:
    """Listens on one port and forwards connections to that of a node."""

    def __init__(self, port: int, target: int) -> None:
        self.port = port
        self.target = target
        self.links: dict[Link, None] = {}
        """The open links, in the order in which they opened."""
        self._trouble: tuple[Trouble, float] | None = None
        self._cut_off: Collection[Node] = ()

    async def serve(self) -> asyncio.Server:
        """Start to listen."""
        return await asyncio.start_server(self._accept, "127.0.0.1", self.port, limit=CHUNK)

    def suffer(self, trouble: Trouble, delay: float) -> None:
        """Start simulating a fault on all current and future connections."""
        self._trouble = trouble, delay
        for link in list(self.links):
            link.suffer(trouble, delay)

    def cut_off(self, dialers: Collection[Node]) -> None:
        """Make connections from these nodes half-open, and make their new attempts hang."""
        self._cut_off = dialers
        for link in list(self.links):
            if link.is_dialed_by(dialers):
                link.suffer(Trouble.HALF_OPEN, 0.0)

    def recover(self) -> None:
        """End all faults of the proxy and its links."""
        self._trouble = None
        self._cut_off = ()
        for link in list(self.links):
            link.recover()

    async def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        link = Link((writer.get_extra_info("peername")[1], self.port))
        link.writers.append(writer)
        # Identify the connecting node before adding the connection to `links`. A test may close the
        # connection as soon as it appears there, and then its owner can't be found.
        link.lost = bool(self._cut_off) and link.is_dialed_by(self._cut_off)
        self.links[link] = None
        try:
            await self._join(link, reader, writer)
        except* OSError:
            # One end reset its connection, or the node isn't listening. Reset the other end too,
            # but wait for the fault to end if the connection is half-open.
            if link.lost:
                await link.ended.wait()
        finally:
            del self.links[link]
            link.reset()

    async def _join(
        self, link: Link, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        if link.lost:
            # Neither answer nor refuse until the dialer gives up.
            while await reader.read(CHUNK):
                pass
            return
        there, back = await asyncio.open_connection("127.0.0.1", self.target, limit=CHUNK)
        link.writers.append(back)
        if self._trouble is not None:
            link.suffer(*self._trouble)
        async with asyncio.TaskGroup() as pumps:
            pumps.create_task(link.carry(reader, back))
            pumps.create_task(link.carry(there, writer))


class Network:
    """Runs all the proxies in a background thread. Call its methods from other threads.

    Use it as a context manager, which starts listening on entry and closes everything on exit.
    """

    def __init__(self, ports: Iterable[tuple[int, int]]) -> None:
        self._proxies = [Proxy(port, target) for port, target in ports]
        self._servers: list[asyncio.Server] = []
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, name="network", daemon=True)

    def __enter__(self) -> Self:
        self._thread.start()
        for proxy in self._proxies:
            self._servers.append(self._run(proxy.serve()))
        return self

    def __exit__(self, *_: object) -> None:
        self._run(self._close())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    @property
    def open_links(self) -> int:
        """The number of connections through all proxies."""
        return self._call(lambda: len(self._links()))

    def disturb_links(
        self, trouble: Trouble, chosen: Callable[[list[Link]], list[Link]], delay: float
    ) -> Disturbance:
        """Begin a fault on some open connections; `chosen` selects them from the list of all."""

        def begin() -> list[Link]:
            links = chosen(self._links())
            for link in links:
                link.suffer(trouble, delay)
            return links

        return Disturbance(self, self._call(begin))

    def disturb_node(self, trouble: Trouble, index: int, delay: float) -> Disturbance:
        """Start a fault on all inbound connections of the node behind proxy number `index`."""
        proxy = self._proxies[index]
        self._call(lambda: proxy.suffer(trouble, delay))
        return Disturbance(self, [proxy])

    def lead(self, index: int, target: int) -> None:
        """Forward new connections to another port, as when a DNS name changes."""
        self._proxies[index].target = target

    def split(self, *sides: Collection[Node]) -> Disturbance:
        """Partition the network: nothing passes between nodes of different sides."""

        def begin() -> None:
            for proxy in self._proxies:
                beyond = [side for side in sides if proxy.target not in {n.port for n in side}]
                proxy.cut_off([node for side in beyond for node in side])

        self._call(begin)
        return Disturbance(self, self._proxies)

    def end(self, sufferers: Iterable[Link | Proxy]) -> None:
        """End all faults of these links or proxies."""
        self._call(lambda: [each.recover() for each in sufferers])

    def _links(self) -> list[Link]:
        return [link for proxy in self._proxies for link in proxy.links]

    async def _close(self) -> None:
        for server in self._servers:
            server.close()
        for link in self._links():
            link.reset()
        others = asyncio.all_tasks() - {asyncio.current_task()}
        for task in others:
            task.cancel()
        await asyncio.gather(*others, return_exceptions=True)

    def _call[T](self, work: Callable[[], T]) -> T:
        async def called() -> T:
            return work()

        return self._run(called())

    def _run[T](self, work: Coroutine[Any, Any, T]) -> T:
        done: Future[T] = asyncio.run_coroutine_threadsafe(work, self._loop)
        return done.result(DEADLINE)


class Disturbance:
    """A network fault in progress. Call `end` to stop it."""

    def __init__(self, network: Network, sufferers: Iterable[Link | Proxy]) -> None:
        self._network = network
        self._sufferers = list(sufferers)

    def end(self) -> None:
        """End the fault."""
        self._network.end(self._sufferers)
