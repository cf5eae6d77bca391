"""Limits the number of admin and API requests in Django's middleware.

Each of these requests uses a thread, and may use a database connection. Requests for the project's
own views aren't limited. The `queue` field of a warning names one of these queues:

| queue | requests | how many run concurrently |
|---|---|---|
| `users` | requests to the node's views that may need to look up a user in the database | 16 |
| `clients` | all other requests to the node's views | 16 |
| `probes` | `/healthz` and `/readyz` | 16 |
| `admin` | admin pages | 16 |
| `login` | the admin's login page | 4 |

A request takes a *turn*, which is a slot in its queue, once its body has arrived. It releases the
slot when its response starts, so slow clients don't occupy slots. A request also releases its slot
while one of the node's views is waiting, for example for a commit or a change.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from asgiref.sync import sync_to_async
from django.db import connections
from django.http.response import HttpResponseBase

from gossip.logs.logger import ThrottledWarnings

MAX_WAIT: Final = 10.0
"""Seconds that a new request may wait for a slot in its queue.

The queue has no maximum length. A request that holds its slot for this many seconds is logged as
stalled.
"""


class Lane:
    """A queue for one kind of request, with a fixed number of slots for running requests."""

    def __init__(self, name: str, at_once: int) -> None:
        self._name, self._warnings = name, ThrottledWarnings()
        self.inward = asyncio.Semaphore(at_once)
        self.outward = asyncio.Semaphore(at_once)
        """Slots for requests that are returning through the middleware with their response.

        A request needs one if it released its `inward` slot while its view was waiting. It already
        has a thread, so it must not queue behind new requests.
        """

    def warn(self, event: str, problem: str) -> None:
        """Log that a request has been delayed for `MAX_WAIT`, at most once a minute per event."""
        detail = (
            f"{problem} {MAX_WAIT:g} seconds. Check that the project's database is responding, and"
            " that none of its middleware is blocking."
        )
        self._warnings.warn(event, queue=self._name, detail=detail)


class Turn:
    """One request's claim to a slot in a `Lane`, which it needs to run Django's middleware."""

    def __init__(self, lane: Lane) -> None:
        self._lane = lane
        self._held: tuple[asyncio.Semaphore, asyncio.TimerHandle] | None = None
        """The semaphore that this request holds, and the timer that will report it as stalled."""
        self._ended = False

    async def begin(self) -> None:
        """Wait for a free slot. Raises `TimeoutError` after `MAX_WAIT` seconds."""
        async with asyncio.timeout(MAX_WAIT):
            await self._take(self._lane.inward)

    def end(self) -> None:
        """Release the request's slot. A slot that it acquires later is released immediately."""
        self._ended = True
        self._release()

    async def around_view(
        self, view: Callable[[], Awaitable[HttpResponseBase]]
    ) -> HttpResponseBase:
        """Call a node view, freeing the request's slot and database connections while it waits."""
        await close_connections()
        # Release the slot as soon as the view yields to the event loop. If the view returns without
        # yielding, the callback is cancelled before it runs, and the request keeps its slot.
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
        # Release the slot immediately if the request has already ended. A view can outlive its
        # request if a middleware shields it from cancellation.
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
    """Close the current request's database connections, unless they are in a transaction.

    Django would keep them open until the response ends, which for a stream may be never.
    """
    for connection in connections.all(initialized_only=True):
        if not connection.in_atomic_block:
            connection.close()
