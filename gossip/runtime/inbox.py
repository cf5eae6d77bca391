"""The node's event queue, with priorities and fair scheduling.

There are four kinds of event:

- Urgent events are all those that aren't listed below, such as commit results, failed connection
  attempts, flow control, outgoing messages and the request to stop. There are few of them, because
  most result from something that the node did, and outgoing messages are combined into one event.
- Timers are also few. If 30 connection events are queued when a timer fires, it normally waits
  until 30 have been handled. Each connection adds at most `AHEAD_OF_TIMERS` to that number.
- Writes come from local clients, and are limited by `Limits.pending_writes`.
- Connection events wait in a bounded queue for each connection (see `connections`).

Urgent events go first. Writes alternate with connection events, and the connections are served
round-robin, one event each. So neither a flooding peer nor a busy client can starve the others.

Timers wait so that a node with a backlog doesn't suspect peers whose frames it simply hasn't read
yet. Such a node also does its periodic work less often, and notices that it is running late (see
`gossip.core.machine.context`).
"""

import asyncio
from collections import deque
from typing import Protocol

from gossip.core.machine.events import Event, TimerFired, WriteRequested

AHEAD_OF_TIMERS = 100
"""The most queued events, per connection, that count towards delaying a timer that has fired.

Frames that arrived before the timer are normally handled first. This limit keeps a flood of frames
from delaying the timer for long.
"""


class Source(Protocol):
    """The receive queue of one connection, from which the inbox takes events."""

    enlisted: bool
    """Whether the inbox is already tracking this source. Only the inbox may change it."""

    @property
    def waiting(self) -> bool:
        """Whether `take` would return an event."""

    @property
    def events_waiting(self) -> int:
        """The number of queued events."""

    def take(self) -> Event:
        """Remove and return the oldest event."""


class Inbox:
    """The events of one node, taken one at a time by its driver."""

    def __init__(self) -> None:
        self._urgent: deque[Event] = deque()
        self._timers: deque[tuple[int, TimerFired]] = deque()
        """The fired timers, as `(count, event)` pairs.

        Each timer waits until a total of `count` events have been taken from connections, or until
        no connection has an event ready.
        """
        self._taken = 0
        """The total number of events that have been taken from connections."""
        self._writes: deque[WriteRequested] = deque()
        self._ready: deque[Source] = deque()
        self._held: list[Source] = []
        self._served: Source | None = None
        self._writes_next = True
        self._paused = False
        self._wake = asyncio.Event()

    def enqueue(self, event: Event) -> None:
        """Add a timer or an urgent event."""
        if type(event) is TimerFired:
            ahead = sum(min(source.events_waiting, AHEAD_OF_TIMERS) for source in self._ready)
            self._timers.append((self._taken + ahead, event))
        else:
            self._urgent.append(event)
        self._wake.set()

    def write(self, event: WriteRequested) -> None:
        """Add a local write. The caller must limit the number of pending writes."""
        self._writes.append(event)
        self._wake.set()

    def enlist(self, source: Source) -> None:
        """Add a source to the round-robin until it has no more events."""
        if not source.enlisted:
            source.enlisted = True
            self._ready.append(source)
            self._wake.set()

    def pause_links(self) -> None:
        """Stop returning events from connections until `resume_links` is called."""
        self._paused = True

    def resume_links(self) -> None:
        self._paused = False
        self._wake.set()

    def hold(self) -> None:
        """Suspend the connection that supplied the last event, until `release` is called.

        The driver calls this when the node postpones part of its work for an event. Otherwise,
        the connection's further frames would pile up more unfinished work in the node.
        """
        source = self._served
        if source is None:
            return
        self._served = None
        if source.enlisted:
            self._ready.remove(source)
        # Keep `enlisted` set, so that a new frame doesn't put the suspended connection back into
        # the round-robin.
        source.enlisted = True
        self._held.append(source)

    def finish(self) -> None:
        """Mark the last event as handled, so that a later `hold` doesn't suspend its connection."""
        self._served = None

    def release(self) -> None:
        """Return the connections that `hold` suspended to the round-robin."""
        for source in self._held:
            self._put_back(source)
        self._held.clear()

    def __len__(self) -> int:
        """Return the number of queued events, excluding those in the queues of connections."""
        return len(self._urgent) + len(self._timers) + len(self._writes)

    @property
    def waiting(self) -> bool:
        """Whether `next` would return an event."""
        return bool(len(self) or (self._ready and not self._paused))

    async def wait(self) -> None:
        """Wait until an event may be available. `next` can still return None afterwards."""
        await self._wake.wait()
        self._wake.clear()

    def next(self) -> Event | None:
        """Remove and return the next event; None if there is none to take."""
        self._served = None
        if self._urgent:
            return self._urgent.popleft()
        links = bool(self._ready) and not self._paused
        if self._timers and (not links or self._timers[0][0] <= self._taken):
            return self._timers.popleft()[1]
        if self._writes and (self._writes_next or not links):
            self._writes_next = False
            return self._writes.popleft()
        if not links:
            return None
        self._writes_next = True
        self._taken += 1
        source = self._served = self._ready.popleft()
        event = source.take()
        self._put_back(source)
        return event

    def _put_back(self, source: Source) -> None:
        if source.waiting:
            self._ready.append(source)
        else:
            source.enlisted = False
