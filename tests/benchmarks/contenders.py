"""A common interface to gossipnode and Serf clusters, so that the same code measures both."""

import asyncio
import re
import time
from abc import ABC, abstractmethod
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Sequence
from contextlib import (
    AbstractAsyncContextManager,
    AsyncExitStack,
    asynccontextmanager,
    closing,
    suppress,
)
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import msgspec

from tests.benchmarks.http import Connection, write_once
from tests.benchmarks.nodes import PATIENCE
from tests.benchmarks.serf import Agent, Rpc
from tests.benchmarks.streams import Stream, following, posting
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.node_process import NodeProcess

Send = Callable[[str, str], Awaitable[None]]
"""Sends a `message` or a `write` that has the given subject, and waits for the response."""

_MESSAGES = "/gossip/messages"
_KINDS = {
    b"message": ("delivered", "topic"),
    b"data_set": ("delivered", "key"),
    b"peer_suspected": ("noticed", "nodeId"),
    b"peer_removed": ("dead", "nodeId"),
}
"""For each of gossipnode's events: the kind of report, and the field that holds its subject."""
_FAILED = re.compile(r"serf: EventMemberFailed: (\S+)")


class Contender(ABC):
    """A running cluster of one of the compared systems. Its nodes are identified by their index.

    A node makes three kinds of report: it has `delivered` a message or a write, it has `noticed`
    that a member stopped responding, or it has declared a member `dead`.
    """

    def __init__(self, nodes: Sequence[NodeProcess | Agent], stack: AsyncExitStack) -> None:
        self.nodes = nodes
        self.reports: dict[tuple[str, str], dict[int, float]] = defaultdict(dict)
        """For each kind of report and subject, the time at which each node first reported it."""
        self._stack = stack
        self._changed = asyncio.Event()

    @abstractmethod
    async def listen(self) -> None:
        """Start to record the messages that the nodes deliver."""

    @abstractmethod
    def sender(self, index: int) -> AbstractAsyncContextManager[Send]:
        """Open a connection to a node, and yield a function that sends through it."""

    @abstractmethod
    def failing(self, index: int) -> AbstractAsyncContextManager[str]:
        """Record the reports of failures, and yield the name that they use for this node.

        The caller makes the node fail. Afterwards, the node is restarted, and the block ends when
        every node lists all the others as alive.
        """

    @abstractmethod
    async def drain(self) -> None:
        """Wait until the nodes have stopped retransmitting what was sent."""

    def count(self, kind: str) -> int:
        """Count the reports of this kind, once for each node and each subject."""
        return sum(len(at) for (each, _), at in self.reports.items() if each == kind)

    async def reported(self, kind: str, subject: str, nodes: Collection[int]) -> float:
        """Wait until all these nodes have made a report, and return the time of the last one."""
        times = self.reports[kind, subject]
        async with asyncio.timeout(PATIENCE):
            while len(times) < len(nodes) or any(index not in times for index in nodes):
                self._changed.clear()
                await self._changed.wait()
        return max(times[index] for index in nodes)

    def _record(self, index: int, kind: str, subject: str) -> None:
        self.reports[kind, subject].setdefault(index, time.perf_counter())
        self._changed.set()


class Gossipnode(Contender):
    """Sends HTTP requests to gossipnode, and reads its event streams."""

    def __init__(self, cluster: Cluster, stack: AsyncExitStack) -> None:
        super().__init__(cluster.nodes, stack)
        self.cluster = cluster
        self.stopped: set[str] = set()
        """The IDs of the nodes that the benchmark has stopped, frozen or killed."""
        self.lost = 0
        """The number of times that a node was reported as lost although it wasn't in `stopped`."""

    async def watch(self, *indexes: int) -> None:
        """Start to record the writes and failures that these nodes report, or that all nodes do."""
        for index in indexes or range(len(self.nodes)):
            await self._follow(index, "/gossip/events")

    async def listen(self) -> None:
        for index in range(len(self.nodes)):
            await self._follow(index, _MESSAGES)

    @asynccontextmanager
    async def sender(self, index: int) -> AsyncIterator[Send]:
        async def send(kind: str, subject: str) -> None:
            if kind == "write":
                await write_once(connection, subject, 1)
            else:
                response = await connection.ask(posting(_MESSAGES, {"topic": subject, "value": 1}))
                assert response.status == 202, response

        with closing(await Connection.open(self.nodes[index].port)) as connection:
            yield send

    @asynccontextmanager
    async def failing(self, index: int) -> AsyncIterator[str]:
        node = self.cluster.nodes[index]
        name = node.client.node_id()
        self.stopped.add(name)
        yield name
        await asyncio.to_thread(node.kill)
        await asyncio.to_thread(node.bring_up)
        await self.watch(index)
        await self.wait_whole()
        self.stopped.remove(name)

    async def drain(self) -> None:
        await asyncio.to_thread(self.cluster.wait_equal, PATIENCE)

    async def wait_whole(self) -> None:
        """Wait until every node lists all the others as active."""
        await asyncio.to_thread(self.cluster.wait_whole, PATIENCE)

    async def _follow(self, index: int, path: str) -> None:
        async with asyncio.timeout(PATIENCE):
            stream = await self._stack.enter_async_context(following(self.nodes[index].port, path))
        self._stack.callback(asyncio.create_task(self._read(index, stream)).cancel)

    async def _read(self, index: int, stream: Stream) -> None:
        # Reading fails with one of these errors when the benchmark stops the node.
        with suppress(AssertionError, ValueError, OSError, EOFError):
            while True:
                for event, data in await stream.events():
                    if event in _KINDS:
                        kind, field = _KINDS[event]
                        subject = msgspec.json.decode(data)[field]
                        self._record(index, kind, subject)
                        if kind == "dead" and subject not in self.stopped:
                            self.lost += 1


class Serf(Contender):
    """Sends commands to Serf's RPC ports, and reads its streams.

    Serf has no key-value store, so both a message and a write are sent as a user event.
    """

    async def listen(self) -> None:
        await self._follow(self._stack, "stream", {"Type": "user"})

    @asynccontextmanager
    async def sender(self, index: int) -> AsyncIterator[Send]:
        async def send(_kind: str, subject: str) -> None:
            # Coalescing would delay each event, and drop events that are superseded meanwhile.
            await rpc.command("event", {"Name": subject, "Payload": "1", "Coalesce": False})

        with closing(await Rpc.open(self.nodes[index].rpc_port)) as rpc:
            yield send

    @asynccontextmanager
    async def failing(self, index: int) -> AsyncIterator[str]:
        # An agent holds back `member-failed` events in order to coalesce them, and has no option
        # to turn that off. It logs the failure immediately, so read its log stream instead. Close
        # that stream afterwards, because the agent also logs every user event.
        async with AsyncExitStack() as stack:
            await self._follow(stack, "monitor", {"LogLevel": "INFO"})
            yield self.nodes[index].name
        self.nodes[index].kill()
        await self.nodes[index].start()
        await self.wait_whole()

    async def drain(self) -> None:
        await self._until_all("stats", lambda stats: stats["serf"]["event_queue"] == "0")

    async def wait_whole(self) -> None:
        """Wait until every agent lists all the agents as alive."""
        alive = ["alive"] * len(self.nodes)
        await self._until_all(
            "members", lambda body: [m["Status"] for m in body["Members"]] == alive
        )

    async def _until_all(self, command: str, condition: Callable[[Any], bool]) -> None:
        async with asyncio.timeout(PATIENCE):
            for agent in self.nodes:
                with closing(await Rpc.open(agent.rpc_port)) as rpc:
                    while not condition(await rpc.query(command)):
                        await asyncio.sleep(0.1)

    async def _follow(self, stack: AsyncExitStack, command: str, body: object) -> None:
        for index, agent in enumerate(self.nodes):
            rpc = stack.enter_context(closing(await Rpc.open(agent.rpc_port)))
            await rpc.command(command, body)
            stack.callback(asyncio.create_task(self._read(index, rpc)).cancel)

    async def _read(self, index: int, rpc: Rpc) -> None:
        # Reading fails with one of these errors when the benchmark kills the agent.
        with suppress(OSError, EOFError):
            while True:
                record = await rpc.record()
                if "Log" not in record:
                    self._record(index, "delivered", record["Name"])
                elif failed := _FAILED.search(record["Log"]):
                    # Serf doesn't expose suspicions, so this is also its first report.
                    self._record(index, "noticed", failed[1])
                    self._record(index, "dead", failed[1])


@asynccontextmanager
async def watched(cluster: Cluster) -> AsyncIterator[Gossipnode]:
    """Connect a watcher to every node of a running gossipnode cluster."""
    async with AsyncExitStack() as stack:
        ours = Gossipnode(cluster, stack)
        await ours.watch()
        yield ours


@asynccontextmanager
async def serf_cluster(size: int) -> AsyncIterator[Serf]:
    """Run a Serf cluster whose agents all join through the first agent."""
    async with AsyncExitStack() as stack:
        directory, agents = Path(stack.enter_context(TemporaryDirectory())), []
        for number in range(size):
            agents.append(Agent(f"agent-{number}", directory, agents[0] if agents else None))
            stack.callback(agents[-1].kill)
            await agents[-1].start()
        serf = Serf(agents, stack)
        await serf.wait_whole()
        yield serf
