"""Detects a store that hangs: it reports no error, and the thread that called it blocks.

Typical causes are a frozen file system, a stuck network volume and a stopped database server. The
event loop checks the thread once a second.
"""

import asyncio
from collections.abc import Callable
from typing import Final

POLL_INTERVAL: Final = 1.0
"""Seconds between two looks."""
LOOKS: Final = 6
"""Looks that find the thread waiting for the same answer before the store counts as hanging. They
take longer than the timeout for a lock, which raises an error. We count looks, not seconds, because
a process that was stopped for a minute looks only once when it continues."""


class Watchdog:
    """Watches the thread from the event loop in which it is created, until `stop`.

    `asked` returns when the thread's current call began, or None if it waits for nothing. `hangs`
    is called with that time, once for each call that gets no answer.
    """

    def __init__(self, asked: Callable[[], float | None], hangs: Callable[[float], None]) -> None:
        self._asked = asked
        self._hangs = hangs
        self._seen: float | None = None
        self._looks = 0
        self._loop = asyncio.get_running_loop()
        self._next = self._loop.call_later(POLL_INTERVAL, self._look)

    def stop(self) -> None:
        """Stop looking. May be called more than once."""
        self._next.cancel()

    def _look(self) -> None:
        self._next = self._loop.call_later(POLL_INTERVAL, self._look)
        asked = self._asked()
        self._looks = self._looks + 1 if asked == self._seen else 1
        self._seen = asked
        if asked is not None and self._looks == LOOKS:
            self._hangs(asked)
