"""One open connection between its transport and the driver."""

import asyncio
from collections import deque

from gossip.core.events import (
    Event,
    FrameReceived,
    LinkBlocked,
    LinkClosed,
    LinkOpened,
    LinkWritable,
)
from gossip.runtime.inbox import Inbox
from gossip.runtime.outbound import Outbound
from gossip.runtime.ports import Wire

WAITING_FRAMES = 2_000
"""Frames of one link that may wait before its socket is paused: a tenth of a second of work."""
WAITING_SIZE = 1_048_576
"""Characters or bytes that these frames may have; a single frame may be larger."""


class LinkConnection:
    """A connection that the node knows: an `OpenLink` for its transport, a `Source` for the inbox.

    Its events wait in one queue from `LinkOpened` to `LinkClosed`, so that the node sees them in
    the order in which they happened.
    """

    def __init__(self, opened: LinkOpened, wire: Wire, inbox: Inbox) -> None:
        self.id = opened.link
        self.enlisted = False
        self._inbox = inbox
        self._events: deque[Event] = deque((opened,))
        self._size = 0
        self._room: asyncio.Event | None = None
        self._closed = False
        self._outbound = Outbound(wire, self._pressure)
        inbox.enlist(self)

    def received(self, data: str | bytes) -> bool:
        """Queue one frame for the node; return False if too much of this link waits."""
        if self._closed or self._outbound.closing:
            return True
        self._events.append(FrameReceived(self.id, data))
        self._size += len(data)
        if not self.enlisted:
            self._inbox.enlist(self)
        if self._size <= WAITING_SIZE and len(self._events) <= WAITING_FRAMES:
            return True
        if self._room is None:
            self._room = asyncio.Event()
        return False

    async def room(self) -> None:
        """Return once the queue is down to half of its bound, or the link closes."""
        if self._room is not None:
            await self._room.wait()

    def closed(self, code: int | None) -> None:
        """Note that the socket is closed. The node still gets the frames that came before."""
        if self._closed:
            return
        self._closed = True
        self._outbound.abandon()
        self._events.append(LinkClosed(self.id, code))
        self._inbox.enlist(self)

    @property
    def waiting(self) -> bool:
        return bool(self._events)

    @property
    def events_waiting(self) -> int:
        """How many events of this link wait for the node."""
        return len(self._events)

    @property
    def outbound_waiting(self) -> int:
        """Characters or bytes that wait for the socket."""
        return self._outbound.waiting

    def take(self) -> Event:
        event = self._events.popleft()
        if type(event) is FrameReceived:
            self._size -= len(event.data)
            if self._room is not None and self._has_room:
                self._make_room()
        return event

    def send(self, frame: str | bytes) -> None:
        """Queue one frame for the socket."""
        self._outbound.send(frame)

    def close(self, code: int, reason: str) -> None:
        """Close after sending what is queued. Drop what the peer sends from now on."""
        self._outbound.close(code, reason)
        # The transport may wait in `room`, where it would never see the socket close.
        self._make_room()

    @property
    def outbound(self) -> asyncio.Task[None]:
        """The task that sends; done once the wire is closed."""
        return self._outbound.task

    @property
    def _has_room(self) -> bool:
        # Half of the bound, so that a waiting socket is not woken for every single frame.
        return self._size <= WAITING_SIZE // 2 and len(self._events) <= WAITING_FRAMES // 2

    def _make_room(self) -> None:
        if self._room is not None:
            self._room.set()
            self._room = None

    def _pressure(self, blocked: bool) -> None:
        self._inbox.enqueue(LinkBlocked(self.id) if blocked else LinkWritable(self.id))
