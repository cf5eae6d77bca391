"""The node's clock and named timers, with a histogram of the event-loop lag."""

import asyncio
import time
from collections.abc import Callable
from functools import partial

from gossip.core.machine.effects import SetTimer
from gossip.core.machine.events import Event, Instant, TimerFired
from gossip.logs.logger import ThrottledWarnings
from gossip.runtime.instruments import Histogram

LATE_WARNING_AFTER = 1.0
"""Log a warning if a timer fires this many seconds late, since peers may then suspect the node."""

monotonic = partial(time.monotonic)
"""`time.monotonic`, wrapped so that freezegun doesn't replace it.

Otherwise, the tests of a Django project could stop the node's clock or move it by decades.
"""


def instant() -> Instant:
    """Return the current monotonic time and wall clock time."""
    return Instant(monotonic(), time.time_ns() // 1_000_000)


class Timers:
    """The node's timers. At most one is set for each name."""

    def __init__(self, enqueue: Callable[[Event], None]) -> None:
        self._enqueue = enqueue
        self.lag = Histogram()
        """How late the timers fired, in seconds. At least one timer is due every second."""
        self._warnings = ThrottledWarnings()
        self._handles: dict[str, asyncio.TimerHandle] = {}

    def set(self, effect: SetTimer) -> None:
        """Set a timer, replacing the one of that name. A timer that is overdue fires at once."""
        if (previous := self._handles.get(effect.timer)) is not None:
            previous.cancel()
        now = monotonic()
        due = max(now, effect.at)
        self._handles[effect.timer] = asyncio.get_running_loop().call_later(
            due - now, self._fire, effect, due
        )

    def clear(self) -> None:
        """Cancel all timers."""
        for handle in self._handles.values():
            handle.cancel()
        self._handles.clear()

    def _fire(self, effect: SetTimer, due: float) -> None:
        del self._handles[effect.timer]
        self.lag.observe(max(0.0, monotonic() - effect.at))
        if (late := monotonic() - due) >= LATE_WARNING_AFTER:
            self._warnings.warn(
                "loop_held_up",
                seconds=f"{late:.1f}",
                detail=f"The node couldn't run for {late:.1f} seconds.",
                remedy="Wrap blocking calls in your async code in `sync_to_async()`, or check the"
                " machine's load. To isolate the node from your views, run it with `manage.py"
                " rungossip --no-web`.",
            )
        self._enqueue(TimerFired(effect.timer, effect.generation))
