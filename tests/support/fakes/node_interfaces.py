"""Runs an engine, and provides its `NodeInterface` directly or through the local socket."""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager
from tempfile import TemporaryDirectory

import pytest

from gossip.rpc.remote import RemoteNode
from gossip.rpc.server import Address, RpcServer
from gossip.runtime.engine import Engine
from gossip.runtime.interfaces import Hub, NodeInterface
from gossip.testing.engine import MemoryEngine
from tests.support.fakes.runtime_fakes import MemoryJournal, memory_components


class Subject:
    """The `NodeInterface` under test, with functions that pause and resume its commits."""

    def __init__(
        self,
        interface: NodeInterface,
        hold: Callable[[], None],
        waiting: Callable[[], object],
        release: Callable[[], None],
        add_reason: Callable[[str], None],
        hub: Hub | None = None,
    ) -> None:
        self.interface = interface
        self.hub = hub
        self.hold = hold
        """Pause commits, so that later writes block until `release` is called."""
        self.waiting = waiting
        """Whether a write waits for its commit."""
        self.release = release
        """Commit the waiting writes."""
        self.add_reason = add_reason
        """Add a health reason to the process behind the interface."""

    @classmethod
    def on(cls, engine: Engine | MemoryEngine, journal: MemoryJournal) -> Subject:
        """Create a `Subject` for an engine that stores its entries in this journal."""

        def hold() -> None:
            journal.held = True

        def release() -> None:
            journal.held = False
            journal.release()

        def add_reason(reason: str) -> None:
            if isinstance(engine, Engine):
                engine.add_reason(reason)
            else:
                engine.reasons += (reason,)

        return cls(engine.interface, hold, lambda: journal.waiting, release, add_reason, engine.hub)


@asynccontextmanager
async def in_process(
    prepared: Callable[[Engine], Awaitable[None]] | None = None,
) -> AsyncIterator[Subject]:
    """The interface of a real node in the same process, with a store in memory."""
    parts = memory_components()
    engine = Engine(parts)
    await engine.prepare()
    if prepared is not None:
        await prepared(engine)
    await engine.begin()
    made = Subject.on(engine, parts.journal)
    yield made
    made.release()
    await engine.finish()


@asynccontextmanager
async def same_machine(path: str) -> AsyncIterator[Subject]:
    """The interface of another process on this machine, which reaches the node without Redis."""
    async with in_process() as made:
        rpc_server = RpcServer(made.hub, made.interface)
        await rpc_server.open_socket(path)

        async def find() -> Address:
            return Address(path=path)

        node = RemoteNode(find, "default")
        await node.client.begin()
        await node.client.wait_connected(30)
        yield Subject(node, made.hold, made.waiting, made.release, made.add_reason)
        made.release()
        await node.close()
        await rpc_server.close()


@pytest.fixture
def socket_path() -> Iterator[str]:
    # Don't use `tmp_path`, which can exceed the 107-byte limit for the path of a Unix socket.
    with TemporaryDirectory() as directory:
        yield f"{directory}/door"
