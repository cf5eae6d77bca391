"""Helpers for clusters that mix fake legacy nodes with native (gossipnode) nodes.

The fake nodes run in the test's event loop, and the native nodes run as separate processes.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import asynccontextmanager
from dataclasses import replace
from typing import Any

from tests.compatibility.interop.double.double import Double
from tests.compatibility.interop.double.javascript import UNDEFINED
from tests.compatibility.interop.double.settings import Settings, Timers
from tests.support.clients.node_client import Client
from tests.support.nodes.node_process import NodeProcess, started
from tests.support.waiting import DEADLINE, eventually

TIMERS = replace(Timers().scaled(1 / 25), suspicion=5.0, cleanup=7.0)
"""Timers that run 25 times faster than the defaults. `SETTINGS` applies them to native nodes.

The suspicion and cleanup timeouts are shortened less, so that they don't expire when the processes
are paused for a second. Delays that a native node has no setting for keep their normal length.
"""
IDLE_ROUNDS = round(2 * TIMERS.cleanup / TIMERS.interval)
"""The number of gossip rounds for which a test watches an idle cluster.

That is long enough for a legacy node to reconnect several times, and to remove a silent peer.
"""


def _millis(seconds: float) -> str:
    return str(round(seconds * 1_000))


SETTINGS = {
    "GOSSIP_INTERVAL": _millis(TIMERS.interval),
    "GOSSIP_HEARTBEAT_INTERVAL": _millis(TIMERS.heartbeat),
    "GOSSIP_SUSPICION_TIMEOUT": _millis(TIMERS.suspicion),
    "GOSSIP_CLEANUP_TIMEOUT": _millis(TIMERS.cleanup),
}


def legacy(node_id: str, *, port: int = 0, bootstrap: Iterable[str] = ()) -> Double:
    """Return a fake legacy node that uses the fast `TIMERS`. Start it with `async with`."""
    return Double(Settings(node_id, port=port, bootstrap=tuple(bootstrap), timers=TIMERS))


async def soon[T](condition: Callable[[], T], *, within: float = DEADLINE) -> T:
    """Wait until a condition is met. The condition may block, for example on an HTTP request.

    This runs `eventually` in a thread, so that the fake nodes in the event loop keep running.
    """
    return await asyncio.to_thread(eventually, condition, within=within)


@asynccontextmanager
async def running(*nodes: NodeProcess) -> AsyncIterator[None]:
    """Start native nodes and wait until they are ready. Kill them when the block ends."""
    with started(*nodes):
        for node in nodes:
            await asyncio.to_thread(node.wait_ready)
        yield


# Helpers that inspect either a fake legacy node or a native node


def listed(node: Double | Client) -> set[str]:
    """Return the IDs of the other members that a node lists, except those that are `lost`."""
    if isinstance(node, Client):
        return {node_id for node_id, status in node.statuses().items() if status != "lost"}
    return {peer.node_id for peer in node.node.peers}


def active(node: Double | Client) -> set[str]:
    """The ids of the other members that a node lists as active."""
    if isinstance(node, Client):
        return {node_id for node_id, status in node.statuses().items() if status == "active"}
    return {peer.node_id for peer in node.node.peers.active()}


def data(node: Double | Client) -> dict[str, Any]:
    """All keys with their values."""
    if isinstance(node, Client):
        return node.data()
    entries = list(node.node.state.entries.values())
    return {entry.key: entry.value for entry in entries if entry.value is not UNDEFINED}


def versions(node: Double | Client) -> dict[str, Any]:
    """All keys with their versions, deleted ones included."""
    if isinstance(node, Client):
        return {key: entry["version"] for key, entry in node.state().items()}
    return {entry.key: entry.version for entry in list(node.node.state.entries.values())}


def agree(nodes: Iterable[Double | Client]) -> dict[str, Any]:
    """Assert that all nodes have the same values and versions, and return the values by key."""
    first, *others = nodes
    agreed, at = data(first), versions(first)
    for other in others:
        assert data(other) == agreed
        assert versions(other) == at
    return agreed
