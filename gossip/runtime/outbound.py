"""The queue in front of one socket, which never makes the node wait."""

import asyncio
from collections import deque
from collections.abc import Callable

from gossip.core.context import CloseCode
from gossip.core.limits import Limits
from gossip.runtime.ports import Wire
from gossip.runtime.tasks import report_failure

HIGH_WATER = 256_000
"""Queued characters above which the node holds data back: one frame of the largest size."""
LOW_WATER = 64_000
"""Queued characters below which a link takes data again. A guess: a quarter of `HIGH_WATER`."""
HARD_BOUND = Limits().outbox_bytes
"""Queued characters above which the link is closed, control frames included."""
CLOSE_WITHIN = 1.0
"""Seconds that a closing link has to send what is queued; a whole stop may take five."""


class Outbound:
    """The queue of one link, and the task that sends its frames.

    `on_pressure(True)` is called once when the queue passes `HIGH_WATER`, `on_pressure(False)` once
    when it is below `LOW_WATER` again.
    """

    def __init__(self, wire: Wire, on_pressure: Callable[[bool], None]) -> None:
        self._wire = wire
        self._on_pressure = on_pressure
        self._queue: deque[str | bytes] = deque()
        self._waiting = 0
        self._blocked = False
        self._wake = asyncio.Event()
        self._closing = False
        self._goodbye = (CloseCode.GOODBYE, "")
        self._gone = False
        self._drained = False
        self._deadline: asyncio.TimerHandle | None = None
        self._task = asyncio.create_task(self._run(), name="wire")
        self._task.add_done_callback(report_failure)

    @property
    def waiting(self) -> int:
        """Queued characters or bytes, including those of the frame that is being sent."""
        return self._waiting

    @property
    def closing(self) -> bool:
        """Whether the queue takes no more frames."""
        return self._closing

    @property
    def task(self) -> asyncio.Task[None]:
        """The task that sends; done once the wire is closed or given up."""
        return self._task

    def send(self, frame: str | bytes) -> None:
        """Queue one frame; drop it if the link is closing."""
        if self._closing:
            return
        self._queue.append(frame)
        self._waiting += len(frame)
        self._wake.set()
        if self._waiting > HARD_BOUND:
            self.close(CloseCode.SLOW_READER, "slow reader")
        elif self._waiting > HIGH_WATER and not self._blocked:
            self._blocked = True
            self._on_pressure(True)

    def close(self, code: int, reason: str) -> None:
        """Send what is queued, for `CLOSE_WITHIN` at most, then close the wire."""
        if self._closing:
            return
        self._closing = True
        self._goodbye = (code, reason)
        self._wake.set()
        loop = asyncio.get_running_loop()
        self._deadline = loop.call_later(CLOSE_WITHIN, self._task.cancel)

    def abandon(self) -> None:
        """Drop what is queued, because the socket is closed."""
        self._closing = self._gone = True
        self._queue.clear()
        if not self._drained:
            self._task.cancel()

    async def _run(self) -> None:
        try:
            await self._drain()
        finally:
            # Also reached by cancellation, when a slow reader blocks `_drain` until the deadline.
            self._closing = self._drained = True
            self._queue.clear()
            if self._deadline is not None:
                self._deadline.cancel()
            if not self._gone:
                await self._wire.close(*self._goodbye)

    async def _drain(self) -> None:
        while not self._closing or self._queue:
            if not self._queue:
                self._wake.clear()
                await self._wake.wait()
                continue
            frame = self._queue.popleft()
            await self._wire.send(frame)
            self._waiting -= len(frame)
            if self._blocked and self._waiting < LOW_WATER:
                self._blocked = False
                self._on_pressure(False)
