"""The node's event queue, with priorities and fair scheduling.

    urgent    commits, failed dials, flow control: few, bounded by what the node asked for
    timers    few as well; each waits for as many link events as were queued when it fired
    writes    of local clients: bounded by `Limits.pending_writes`
    links     each with a bounded queue of its own (see `connections`)

Urgent events go first. Writes and links alternate, and the links are served round-robin, one event
each, so that neither a flooding peer nor a busy client delays the others.

Timers wait so that a node with a backlog does not mistake its unread frames for silent peers. Such
a node also does its periodic work less often, and notices that it is late (`gossip.core.context`).
"""

import asyncio
from collections import deque
from typing import Protocol

from gossip.core.events import Event, TimerFired, WriteRequested

AHEAD_OF_TIMERS = 100
"""The most events of one link for which a timer waits, so that a flood cannot put it off."""


class Source(Protocol):
    """A link, as the inbox sees it."""

    enlisted: bool
    """Whether the inbox knows that events wait here. Only the inbox changes it."""

    @property
    def waiting(self) -> bool:
        """Whether `take` would return an event."""

    @property
    def events_waiting(self) -> int:
        """How many events wait here."""

    def take(self) -> Event:
        """Remove and return the oldest event."""


class Inbox:
    """The events of one node, taken one at a time by its driver."""

    def __init__(self) -> None:
        self._urgent: deque[Event] = deque()
        self._timers: deque[tuple[int, TimerFired]] = deque()
        """Each with the value of `_taken` at which its turn comes."""
        self._taken = 0
        """How many events of links were taken so far."""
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
        """Add a local write. The caller bounds their number."""
        self._writes.append(event)
        self._wake.set()

    def enlist(self, source: Source) -> None:
        """Add a source to the round-robin until it has no more events."""
        if not source.enlisted:
            source.enlisted = True
            self._ready.append(source)
            self._wake.set()

    def pause_links(self) -> None:
        """Take nothing from the links until `resume_links`."""
        self._paused = True

    def resume_links(self) -> None:
        self._paused = False
        self._wake.set()

    def hold(self) -> None:
        """Skip the link whose event was taken last until `release`.

        Otherwise a link with more work than fits into one slice would pile it up in the node.
        """
        source = self._served
        if source is None:
            return
        self._served = None
        if source.enlisted:
            self._ready.remove(source)
        # `enlisted` stays set, so that the held source cannot enlist itself again.
        source.enlisted = True
        self._held.append(source)

    def finish(self) -> None:
        """Note that the last event is handled, so that `hold` does not blame its link."""
        self._served = None

    def release(self) -> None:
        """Return the held links to the round-robin."""
        for source in self._held:
            self._put_back(source)
        self._held.clear()

    def __len__(self) -> int:
        """How many events wait here, without those of the links."""
        return len(self._urgent) + len(self._timers) + len(self._writes)

    @property
    def waiting(self) -> bool:
        """Whether `next` would return an event."""
        return bool(len(self) or (self._ready and not self._paused))

    async def wait(self) -> None:
        """Return once something was added since the last call."""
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
