"""Shares the worker's snapshot of the cluster with the other processes, through the cache `node`.

They call the worker while it responds, and read the cache only while it does not. Both sides use
the cache in a thread for which no request waits, so a Redis that hangs holds up nothing.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from time import monotonic, thread_time
from typing import Final, NamedTuple

from django.core.cache import BaseCache

from gossip.conf import NodeSettings
from gossip.core.health import Problem
from gossip.core.stats import Overview
from gossip.host.redis.backends import node_cache
from gossip.rpc import snapshot
from gossip.rpc.remote import RemoteNode
from gossip.runtime import registry
from gossip.runtime.engine import Engine
from gossip.runtime.tasks import cancel, in_thread, report_failure
from gossip.utils.log import Outage

KEY: Final = "view"
"""The cache key of the snapshot. It is a single one, so that a reader never gets parts of two
snapshots."""
LIFETIME: Final = 86_400
"""Seconds after which the snapshot of a node that is gone leaves the cache."""
POLL_INTERVAL: Final = 1.0
"""Seconds between two polls for a change; all changes between them cost one write."""
LOCAL_POLL_INTERVAL: Final = 9.0
"""The same for a cache in this process's memory. It leaves a second to keep `REFRESH`."""
REFRESH: Final = 10.0
"""Seconds after which the snapshot is written without a change: the cache may have lost it."""
REST: Final = 100
"""The pause after a snapshot is this many times the processor time that it took, between
`POLL_INTERVAL` and `REFRESH`: a large cluster costs a hundredth of the event loop."""


@asynccontextmanager
async def publish_snapshots(
    settings: NodeSettings, engine: Engine, in_doubt: Callable[[], bool] = lambda: False
) -> AsyncIterator[None]:
    """Keep the snapshot of this engine in the cache during the block.

    `in_doubt` says whether another worker may have taken over, whose snapshot must stay.
    """
    if settings.embedded and settings.redis_url is None:
        # No other process could read it, and the caches of a site are not ours to fill.
        yield
        return
    # Without Redis no other process reads the snapshot, so nothing waits for its changes.
    poll = POLL_INTERVAL if settings.redis_url else LOCAL_POLL_INTERVAL
    task = asyncio.create_task(_publish(_Cache(settings), engine, in_doubt, poll), name="view")
    task.add_done_callback(report_failure)
    try:
        yield
    finally:
        await cancel(task)


class _Listed(NamedTuple):
    """The members of a snapshot, which later ones repeat until they are outdated."""

    members: snapshot.EncodedMembers
    overview: Overview
    at: float
    took: float
    """Seconds of processor time."""


async def _publish(
    cache: "_Cache", engine: Engine, in_doubt: Callable[[], bool], poll: float
) -> None:
    written: object = None
    listed: _Listed | None = None
    due, pause = 0.0, POLL_INTERVAL
    while True:
        await asyncio.sleep(pause)
        pause = POLL_INTERVAL
        # The last snapshot shows the node as it ran, not as it closed its links.
        if registry.running() is not engine or Problem.STOPPING in engine.reasons or in_doubt():
            continue
        began, used = monotonic(), thread_time()
        fingerprint = _fingerprint(now := await engine.port.overview())
        if fingerprint == written and began + poll < due:
            pause = poll
            continue
        if listed is None or snapshot.members_outdated(listed.overview, now, began - listed.at):
            members = snapshot.EncodedMembers(await engine.port.members())
            listed = _Listed(members, now, began, thread_time() - used)
        plain = await snapshot.take(engine.port, listed.members)
        pause = min(max(poll, REST * listed.took), REFRESH)
        if await cache.write(plain):
            written, due = fingerprint, began + REFRESH


def _fingerprint(now: Overview) -> object:
    """Return a value that changes with each gossip round and each change of a member.

    A watch would detect that as well, but makes the node record every write.
    """
    links = now.stats.links_opened, now.stats.links_closed
    return now.stats.gossip_rounds, now.listed, now.active, now.suspected, links, now.reasons


async def poll_snapshots(settings: NodeSettings, node: RemoteNode) -> None:
    """Give the node the snapshot from the cache while no worker responds, until cancelled."""
    cache = _Cache(settings)
    while True:
        if not node.client.connected and (found := await cache.read()) is not None:
            node.keep_snapshot(found)
        await asyncio.sleep(POLL_INTERVAL)


class _Cache:
    """The cache, for one task. Logs failures as an outage, and raises none."""

    def __init__(self, settings: NodeSettings) -> None:
        self._settings = settings
        self._backend: BaseCache | None = None
        self._outage = Outage("view")
        self._plain: object = None

    async def write(self, plain: object) -> bool:
        """Store a snapshot, and return whether that worked."""
        return await self._use(lambda backend: backend.set(KEY, plain, LIFETIME))

    async def read(self) -> snapshot.ClusterSnapshot | None:
        """Return the snapshot; None if there is none, or no new one."""
        found: list[snapshot.ClusterSnapshot] = []

        def get(backend: BaseCache) -> None:
            if (plain := backend.get(KEY)) is not None and plain != self._plain:
                found.append(snapshot.parse(plain))
                self._plain = plain

        await self._use(get)
        return found[0] if found else None

    async def _use(self, call: Callable[[BaseCache], object]) -> bool:
        def run() -> None:
            # Kept, because each thread would get an instance and a connection of its own.
            self._backend = self._backend or node_cache(self._settings)
            call(self._backend)

        try:
            await in_thread(run)
        except Exception as error:  # noqa: BLE001  # Django's caches have no common exception
            # The connection may lead to a server that has become a replica.
            self._backend = None
            self._outage.begin(str(error)[:200])
            return False
        self._outage.end()
        return True
