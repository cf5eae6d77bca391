"""Gathers the changes of `watch --debounce` into bursts."""

import threading
import time
from collections.abc import Callable, Iterable, Iterator
from typing import Final, Generic, TypeVar

LONGEST_QUIET: Final = 3_600.0
"""Seconds of the longest `--debounce`: a greater number was probably meant as milliseconds."""
LONGEST_BURST: Final = 10
"""A burst ends after so many times the quiet time, so that steady changes are reported too."""
MOST: Final = 100_000
"""Items of a burst. Beyond it the watch pauses, and later reads what it has missed."""

T = TypeVar("T")


class Bursts(Generic[T]):
    """Yields lists of items: the last item of each subject, in the order of their arrival.

    A thread reads the items, because a watch blocks until its next change. It also reads while the
    caller handles a burst, so all changes of that time form the next one.
    """

    def __init__(self, items: Iterable[T], subject: Callable[[T], str], quiet: float) -> None:
        """A burst ends when no item came for `quiet` seconds."""
        self._items = items
        self._subject = subject
        self._quiet = quiet
        self._changed = threading.Condition()
        self._burst: dict[str, T] = {}
        self._first = self._last = 0.0
        self._has_ended = False
        self._error: Exception | None = None

    def __iter__(self) -> Iterator[list[T]]:
        """Yield the bursts. An error of the items is raised after the last one."""
        threading.Thread(target=self._gather, daemon=True).start()
        while burst := self._next():
            yield burst
        if self._error is not None:
            raise self._error

    def _next(self) -> list[T]:
        with self._changed:
            self._changed.wait_for(lambda: self._burst or self._has_ended)
            while not self._has_ended and len(self._burst) < MOST and (left := self._left()) > 0:
                self._changed.wait(left)
            burst, self._burst = self._burst, {}
            self._changed.notify()
        return list(burst.values())

    def _left(self) -> float:
        end = min(self._last + self._quiet, self._first + LONGEST_BURST * self._quiet)
        return end - time.monotonic()

    def _gather(self) -> None:
        try:
            for item in self._items:
                self._add(item)
        except Exception as error:  # noqa: BLE001  # the caller's thread raises it
            self._error = error
        with self._changed:
            self._has_ended = True
            self._changed.notify()

    def _add(self, item: T) -> None:
        with self._changed:
            self._changed.wait_for(lambda: len(self._burst) < MOST)
            self._last = time.monotonic()
            if not self._burst:
                self._first = self._last
            self._burst.pop(self._subject(item), None)
            self._burst[self._subject(item)] = item
            self._changed.notify()
