"""Tracks event streams, blocking queries and the links of peers, to end them when the server stops.

These requests have no end, and a server that stops waits for its requests. A node that outlives
the last request of its server must therefore end them first.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final

IN_REQUEST: Final = ContextVar("in_request", default=False)
"""Whether this task serves a request or a link. The watches of jobs and signals go on."""


class Streams:
    """Ends the streams of this process. Use it in the event loop of the server."""

    def __init__(self) -> None:
        self._ends: set[Callable[[], None]] = set()
        self._ended = False

    @contextmanager
    def opened(self, end: Callable[[], None]) -> Iterator[None]:
        """Count a stream as open during the block, if a request has opened it. `end` ends it."""
        if not IN_REQUEST.get():
            yield
            return
        if self._ended:
            end()
        self._ends.add(end)
        try:
            yield
        finally:
            self._ends.discard(end)

    def end(self) -> None:
        """End all streams, and each that opens later."""
        self._ended = True
        for end in tuple(self._ends):
            end()

    def allow(self) -> None:
        """Undo `end` for the streams that open from now on."""
        self._ended = False


STREAMS: Final = Streams()
