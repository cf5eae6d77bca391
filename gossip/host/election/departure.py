"""Decides when a stopping worker ends its engine, and whether the node leaves the cluster."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from gossip.core.stats import MemberView
from gossip.host.election.election import Election
from gossip.host.launch import Role
from gossip.runtime.engine import Engine

SUCCESSOR_GRACE: Final = 1.0
"""Seconds that a stopping worker keeps serving, to find out whether its standby is stopping too.

When a machine shuts down, both processes receive their stop signals at about the same time.
"""
DRAIN_GRACE: Final = 0.5
"""Seconds that a stopping worker waits for a web process to report that it is draining."""
REDIAL_TIMEOUT: Final = 2.0
"""Seconds that a stopping embedded node waits for a connection on which to send `leave`.

Connecting and sending `join` take two round trips, or four with TLS.
"""


class Departure:
    """Stops the engine in a process that has won the election."""

    def __init__(self, engine: Engine, election: Election, role: Role) -> None:
        self._engine = engine
        self._election = election
        self._role = role
        self._grace = SUCCESSOR_GRACE

    async def serve_during_drain(self, seconds: float) -> None:
        """Keep serving while a web process drains, unless a standby is going to take over.

        This waits for at most `seconds`, in addition to `SUCCESSOR_GRACE`.
        """
        election = self._election
        # A web process may receive its signal slightly later than we do. The same time counts
        # towards the wait for the standby, so that a planned failover doesn't take longer.
        await asyncio.sleep(DRAIN_GRACE)
        await self._serve_while(lambda: election.has_successor, self._grace - DRAIN_GRACE)
        self._grace = 0
        await self._serve_while(lambda: election.draining and not election.has_successor, seconds)

    async def leave(self) -> None:
        """Stop the engine. It sends `leave`, unless a standby is going to take over the node."""
        # In a site, wait for a peer connection on which to send `leave`, even if the node isn't
        # ready yet. This process may have taken over the node during the server's shutdown, and a
        # peer that has just received our `join` needs our `leave` too.
        if self._role is Role.IN_SITE and self._engine.error is None:
            await _wait_for_a_link(self._engine)
        await self._serve_while(lambda: self._election.has_successor, self._grace)
        await self._engine.finish(leave=not self._election.has_successor)

    async def _serve_while(self, condition: Callable[[], bool], seconds: float) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                while condition() and self._engine.error is None:  # noqa: ASYNC110  # there is no event to wait for
                    await asyncio.sleep(0.01)


async def _wait_for_a_link(engine: Engine) -> None:
    """Wait up to `REDIAL_TIMEOUT` seconds for a peer connection on which to send `leave`.

    A site's server closes all incoming WebSockets before the node stops, so the node needs a new
    connection. It tries to open one for half of the time, and then also accepts one from a peer.
    """
    with suppress(TimeoutError):
        async with asyncio.timeout(REDIAL_TIMEOUT):
            # Check whether any active member has an address that we can connect to. Just after a
            # takeover, `_active` first waits for the node's initial connection attempts.
            if any(view.record.gossip_endpoint for view in await _active(engine)):
                # Close incoming connections, so that the node opens outgoing ones. An incoming
                # connection may pass through another process of the server, which could close it at
                # any moment.
                await engine.close_accepted_links()
                with suppress(TimeoutError):
                    async with asyncio.timeout(REDIAL_TIMEOUT / 2):
                        if await _wait_for_link(engine):
                            return
                # The node couldn't connect to any peer, so use a connection that a peer has opened.
                # A firewall may allow connections in only that direction.
                engine.reveal_accepted_links()
            await _wait_for_link(engine)


async def _wait_for_link(engine: Engine) -> bool:
    """Wait until an active member is connected. Return False if no member is active."""
    while True:
        # Sleep before the first check too, because the node may not have noticed yet that its
        # connections have opened or closed.
        await asyncio.sleep(0.05)
        active = await _active(engine)
        if not active or any(view.linked for view in active):
            return bool(active)


async def _active(engine: Engine) -> list[MemberView]:
    return [view for view in await engine.interface.members() if view.status == "active"]
