"""Gathers the changes of `watch --debounce` into bursts."""

import math
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from typing import Final, Generic, TypeVar

from gossipnode.cli.text import print_stderr

LONGEST_QUIET: Final = 3_600.0
"""Seconds of the longest `--debounce`: a greater number was probably meant as milliseconds."""
LONGEST_BURST: Final = 10
"""A burst ends after so many times the quiet time, so that steady changes are reported too."""
MOST: Final = 100_000
"""Items of a burst. Beyond it the watch pauses, and later reads what it has missed."""

T = TypeVar("T")


class Debouncer(Generic[T]):
    """Yields lists of items: the last item of each subject, in the order of their arrival.

    A thread reads the items, because a watch blocks until its next change. It also reads while the
    caller handles a burst, so all changes of that time form the next one.
    """

    def __init__(self, subject: Callable[[T], str], quiet: float, *, held: bool = False) -> None:
        """A burst ends when no item came for `quiet` seconds. `held`: not before `release`."""
        self._is_held = held
        self._subject = subject
        self._quiet = quiet
        self._changed = threading.Condition()
        self._burst: dict[str, T] = {}
        self._first = self._last = 0.0
        self._due = math.inf
        """When the next burst begins, even if no item comes."""
        self._failed: list[T] = []
        self._has_ended = False
        self._error: Exception | None = None

    def of(self, items: Iterable[T]) -> Iterator[list[T]]:
        """Yield the bursts. An error of the items is raised after the last one."""
        threading.Thread(target=self._gather, args=(items,), daemon=True).start()
        while (burst := self._next()) is not None:
            yield burst
        if self._error is not None:
            raise self._error

    def release(self, *, even_empty: bool) -> None:
        """Let the first burst end: it has all items that belong together."""
        with self._changed:
            self._is_held = False
            if even_empty:
                self._due = time.monotonic()
            self._changed.notify_all()

    def repeat(self, failed: list[T], after: float) -> None:
        """Begin the next burst with these items, unless it has later ones of their subjects.

        If no item comes for `after` seconds, they are that burst, even if there are none.
        """
        with self._changed:
            self._due, self._failed = time.monotonic() + after, failed

    def _next(self) -> list[T] | None:
        with self._changed:
            while not self._has_ended and len(self._burst) < MOST and (left := self._left()) > 0:
                self._changed.wait(min(left, threading.TIMEOUT_MAX))
            if self._has_ended and (self._is_held or not self._burst):
                return None
            again = [item for item in self._failed if self._subject(item) not in self._burst]
            burst = [*again, *self._burst.values()]
            if len(burst) > MOST:
                # Only a program that keeps failing gets here.
                print_stderr(f"the oldest {len(burst) - MOST:,} changes are not repeated")
            self._burst, self._failed, self._due = {}, [], math.inf
            self._changed.notify_all()
        return burst[-MOST:]

    def _left(self) -> float:
        if self._is_held:
            return math.inf
        if not self._burst:
            return self._due - time.monotonic()
        end = min(self._last + self._quiet, self._first + LONGEST_BURST * self._quiet)
        return end - time.monotonic()

    def _gather(self, items: Iterable[T]) -> None:
        try:
            for item in items:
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
