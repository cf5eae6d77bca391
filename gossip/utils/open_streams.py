"""Tracks event streams, blocking queries and peer connections, to end them when the server stops.

A stopping server waits for its requests to finish, but streaming requests may never finish by
themselves. Some servers stop the node only after the last request, so the streams must be ended
before that.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final

IN_REQUEST: Final = ContextVar("in_request", default=False)
"""Whether the current task serves a request whose streams must end when the server stops.

This is true for HTTP requests and the node's WebSockets. It is false for background jobs and for
the WebSockets of a site that embeds the node, so their watches keep running.
"""


class Streams:
    """Tracks open streams, to end them at shutdown. Use it only in the server's event loop."""

    def __init__(self) -> None:
        self._ends: set[Callable[[], None]] = set()
        self._ended = False

    @contextmanager
    def opened(self, end: Callable[[], None]) -> Iterator[None]:
        """Register `end` as the function that ends a stream, for the duration of the block.

        This does nothing outside a request.
        """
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
        """End all open streams, and immediately end any that are opened later."""
        self._ended = True
        for end in tuple(self._ends):
            end()

    def allow(self) -> None:
        """Let new streams stay open again, after a call to `end()` had disallowed them."""
        self._ended = False


STREAMS: Final = Streams()
