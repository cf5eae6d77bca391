"""A priority queue of keys by due time, so that periodic checks don't have to scan all keys."""

import heapq
from collections.abc import Iterator

_MAX_STALE_ITEMS = 1_000
"""The heap is rebuilt once its outdated items outnumber the queued keys by more than this.

The margin keeps a small heap from being rebuilt too often.
"""


class DueQueue:
    """A priority queue with one due time for each key."""

    def __init__(self) -> None:
        self._due_times: dict[str, float] = {}
        self._heap: list[tuple[float, str]] = []
        """Pairs of due time and key. `pop_due` skips a pair if the key was rescheduled or
        removed."""

    def drop(self, key: str) -> bool:
        """Remove a key. Returns whether it was queued."""
        return self._due_times.pop(key, None) is not None

    def add(self, key: str, due_at: float) -> None:
        self._due_times[key] = due_at
        heapq.heappush(self._heap, (due_at, key))
        if len(self._heap) > 2 * len(self._due_times) + _MAX_STALE_ITEMS:
            self._heap = [(due_at, key) for key, due_at in self._due_times.items()]
            heapq.heapify(self._heap)

    def pop_due(self, now: float) -> Iterator[str]:
        """Remove and yield the keys that are due."""
        while self._heap and self._heap[0][0] <= now:
            due_at, key = heapq.heappop(self._heap)
            if self._due_times.get(key) == due_at:
                del self._due_times[key]
                yield key
