"""Bounds the requests inside Django's middleware, where each has a thread and may query a database.

A request takes a turn once its body has arrived, and ends it when its response begins. So a slow
client holds none. Neither does a view of the node that waits, as for a commit or a change.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from asgiref.sync import sync_to_async
from django.db import connections
from django.http.response import HttpResponseBase

from gossip.utils.log import ThrottledWarnings

MAX_WAIT: Final = 10.0
"""Seconds that a request waits for its turn. The number of sockets bounds how many wait.

A request that keeps its turn for longer than this is logged as stalled.
"""


class Lane:
    """Requests that queue together."""

    def __init__(self, name: str, at_once: int) -> None:
        self._name, self._warnings = name, ThrottledWarnings()
        self.inward = asyncio.Semaphore(at_once)
        self.outward = asyncio.Semaphore(at_once)
        """For a request whose view has waited. It has a thread, so it must overtake new ones."""

    def warn(self, event: str, problem: str) -> None:
        """Log that a request has been delayed for `MAX_WAIT`, at most once a minute per event."""
        detail = f"{problem} {MAX_WAIT:g} s: check the project's database and middleware"
        self._warnings.warn(event, queue=self._name, detail=detail)


class Turn:
    """The place of one request in its lane."""

    def __init__(self, lane: Lane) -> None:
        self._lane = lane
        self._held: tuple[asyncio.Semaphore, asyncio.TimerHandle] | None = None
        """The semaphore that this request holds, and the timer that will report it as stalled."""
        self._ended = False

    async def begin(self) -> None:
        """Wait for a place. Raises `TimeoutError`."""
        async with asyncio.timeout(MAX_WAIT):
            await self._take(self._lane.inward)

    def end(self) -> None:
        """Give the place up for good."""
        self._ended = True
        self._release()

    async def around_view(
        self, view: Callable[[], Awaitable[HttpResponseBase]]
    ) -> HttpResponseBase:
        """Call a view of the node. While it waits, it has neither a place nor a connection."""
        await close_connections()
        # The loop gets to this call only if the view waits for something.
        if_it_waits = asyncio.get_running_loop().call_soon(self._release)
        try:
            response = await view()
        finally:
            if_it_waits.cancel()
        if self._held is None:
            await self._take(self._lane.outward)
        return response

    async def _take(self, places: asyncio.Semaphore) -> None:
        await places.acquire()
        stall = "request_stalled", "A request has been running for"
        stall_timer = asyncio.get_running_loop().call_later(MAX_WAIT, self._lane.warn, *stall)
        self._held = places, stall_timer
        # A view outlives its request if a middleware has shielded it.
        if self._ended:
            self._release()

    def _release(self) -> None:
        if self._held is not None:
            places, stall_timer = self._held
            places.release()
            stall_timer.cancel()
            self._held = None


@sync_to_async
def close_connections() -> None:
    """Close those of this request. Django keeps them until the response ends, perhaps never."""
    for connection in connections.all(initialized_only=True):
        if not connection.in_atomic_block:
            connection.close()
