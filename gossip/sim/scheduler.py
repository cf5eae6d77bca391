"""The virtual clock, which runs scheduled actions in order of their due times."""

from collections.abc import Callable
from heapq import heappop, heappush
from typing import Any


class Scheduler:
    """A simulation's virtual clock. It jumps directly from one scheduled action to the next."""

    def __init__(self) -> None:
        self.now = 0.0
        """Seconds since the simulation began."""
        self._heap: list[tuple[float, int, Callable[..., None], tuple[Any, ...]]] = []
        self._sequence = 0

    def __len__(self) -> int:
        return len(self._heap)

    def at(self, time: float, action: Callable[..., None], *args: Any) -> None:
        """Call `action(*args)` at this time, or after the current action if this time is past.

        Actions due at the same time run in the order of the calls.
        """
        self._sequence += 1
        heappush(self._heap, (max(time, self.now), self._sequence, action, args))

    def after(self, delay: float, action: Callable[..., None], *args: Any) -> None:
        """Call `action(*args)` in `delay` seconds."""
        self.at(self.now + delay, action, *args)

    def run_until(self, time: float) -> None:
        """Run all actions that are due by `time`, and then advance the clock to `time`."""
        heap = self._heap
        while heap and heap[0][0] <= time:
            self.now, _, action, args = heappop(heap)
            action(*args)
        self.now = max(self.now, time)
