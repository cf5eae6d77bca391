"""A common interface to gossipnode and Serf clusters, so that the same code measures both."""

import asyncio
import re
import time
from abc import ABC, abstractmethod
from collections import defaultdict
from collections.abc import AsyncIterator, Callable, Collection, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, closing, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import msgspec

from tests.benchmarks.http import Connection, write_once
from tests.benchmarks.nodes import PATIENCE
from tests.benchmarks.serf import Agent, Rpc
from tests.benchmarks.streams import Stream, following, posting
from tests.support.cluster import Cluster
from tests.support.node_process import NodeProcess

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
    async def connect(self, index: int) -> None:
        """Start to record the messages and writes that a node delivers."""

    @abstractmethod
    async def open_sender(self, index: int) -> None:
        """Open the connection that `send` uses for a node.

        Call this before starting the clock, because a server may close an idle connection.
        """

    @abstractmethod
    async def watch_failures(self, index: int) -> None:
        """Start to record the failures that a node reports."""

    @abstractmethod
    async def send(self, index: int, kind: str, subject: str) -> None:
        """Send a `message` or a `write` to a node, and wait for the response."""

    @abstractmethod
    async def drain(self) -> None:
        """Wait until the nodes have stopped retransmitting what was sent."""

    @abstractmethod
    async def restart(self, index: int) -> None:
        """Replace a failed process, and wait until every node lists all the others as alive."""

    @abstractmethod
    def name(self, index: int) -> str:
        """Return the name that other nodes use for a running node in their reports."""

    async def reported(self, kind: str, subject: str, nodes: Collection[int]) -> float:
        """Wait until all these nodes have made a report, and return the time of the last one."""
        times = self.reports[kind, subject]
        async with asyncio.timeout(PATIENCE):
            while any(index not in times for index in nodes):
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
        self._cluster = cluster
        self._senders: dict[int, Connection] = {}

    async def connect(self, index: int) -> None:
        await self._follow(index, _MESSAGES)
        await self._follow(index, "/gossip/events?types=data_set")

    async def watch_failures(self, index: int) -> None:
        await self._follow(index, "/gossip/events?types=peer_suspected,peer_removed")

    async def send(self, index: int, kind: str, subject: str) -> None:
        if kind == "write":
            await write_once(self._senders[index], subject, 1)
        else:
            request = posting(_MESSAGES, {"topic": subject, "value": 1})
            response = await self._senders[index].ask(request)
            assert response.status == 202, response

    async def open_sender(self, index: int) -> None:
        sender = await Connection.open(self.nodes[index].port)
        self._senders[index] = self._stack.enter_context(closing(sender))

    async def drain(self) -> None:
        await asyncio.to_thread(self._cluster.wait_equal, PATIENCE)

    async def restart(self, index: int) -> None:
        await asyncio.to_thread(self.nodes[index].kill)
        await asyncio.to_thread(self.nodes[index].bring_up)
        await asyncio.to_thread(self._cluster.wait_whole, PATIENCE)

    def name(self, index: int) -> str:
        return self.nodes[index].client.node_id()

    async def _follow(self, index: int, path: str) -> None:
        stream = await self._stack.enter_async_context(following(self.nodes[index].port, path))
        self._stack.callback(asyncio.create_task(self._read(index, stream)).cancel)

    async def _read(self, index: int, stream: Stream) -> None:
        # Reading fails with one of these errors when the benchmark kills the node.
        with suppress(ValueError, OSError, EOFError):
            while True:
                for event, data in await stream.events():
                    if event in _KINDS:
                        kind, field = _KINDS[event]
                        self._record(index, kind, msgspec.json.decode(data)[field])


class Serf(Contender):
    """Sends commands to Serf's RPC ports, and reads its streams.

    Serf has no key-value store, so both a message and a write are sent as a user event.
    """

    def __init__(self, agents: Sequence[Agent], stack: AsyncExitStack) -> None:
        super().__init__(agents, stack)
        self._senders: dict[int, Rpc] = {}

    async def connect(self, index: int) -> None:
        await self._follow(index, "stream", {"Type": "user"})

    async def watch_failures(self, index: int) -> None:
        # An agent holds back `member-failed` events in order to coalesce them, and has no option
        # to turn that off. It logs the failure immediately, so read its log stream instead.
        await self._follow(index, "monitor", {"LogLevel": "INFO"})

    async def open_sender(self, index: int) -> None:
        self._senders[index] = await self._open(index)

    async def send(self, index: int, kind: str, subject: str) -> None:
        # Coalescing would delay each event, and drop events that are superseded meanwhile.
        event = {"Name": subject, "Payload": "1", "Coalesce": False}
        await self._senders[index].command("event", event)

    async def drain(self) -> None:
        await self._until_all("stats", lambda stats: stats["serf"]["event_queue"] == "0")

    async def restart(self, index: int) -> None:
        self.nodes[index].kill()
        await self.nodes[index].start()
        await self.wait_whole()

    async def wait_whole(self) -> None:
        """Wait until every agent lists all the agents as alive."""
        alive = ["alive"] * len(self.nodes)
        await self._until_all(
            "members", lambda body: [m["Status"] for m in body["Members"]] == alive
        )

    def name(self, index: int) -> str:
        return self.nodes[index].name

    async def _until_all(self, command: str, condition: Callable[[Any], bool]) -> None:
        async with asyncio.timeout(PATIENCE):
            for agent in self.nodes:
                with closing(await Rpc.open(agent.rpc_port)) as rpc:
                    while not condition(await rpc.query(command)):
                        await asyncio.sleep(0.1)

    async def _open(self, index: int) -> Rpc:
        return self._stack.enter_context(closing(await Rpc.open(self.nodes[index].rpc_port)))

    async def _follow(self, index: int, command: str, body: object) -> None:
        rpc = await self._open(index)
        await rpc.command(command, body)
        self._stack.callback(asyncio.create_task(self._read(index, rpc)).cancel)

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
