"""A non-blocking standard error, so that a node keeps running while nobody reads its log.

A thread does the writing, because a write to a full pipe or a stopped terminal blocks, and the
descriptor cannot be made non-blocking: other processes share that flag. The caller waits a moment
for its line, so a log that flows has each line at once, even if the process is killed next. Lines
that wait are bounded. The oldest are dropped, since the last ones say why a node has stopped.
"""

import atexit
import os
import select
import sys
import threading
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from datetime import UTC, datetime
from io import TextIOBase
from typing import Final

from gossip.utils.escaping import for_stream

QUEUED: Final = 1_048_576
"""Bytes that may wait for the reader: some thousand lines."""
WRITE_TIMEOUT: Final = 0.1
"""Seconds that a caller waits for its line, unless an earlier one has waited in vain."""
AT_EXIT: Final = 1.0
"""Seconds that the end of the process waits for the reader."""
_DESCRIPTOR: Final = 2
_waits: Final = ContextVar("waits", default=True)


@contextmanager
def without_waiting() -> Iterator[None]:
    """Only queue the lines of this block. On a busy machine, each wait costs a turn at a core."""
    token = _waits.set(False)
    try:
        yield
    finally:
        _waits.reset(token)


class Stderr(TextIOBase):
    """A text stream for any thread. It drops what it cannot write, and says so once it can."""

    def __init__(self) -> None:
        self._reset()
        atexit.register(self.wait)
        # A child has neither our thread nor a right to our lines.
        os.register_at_fork(after_in_child=self._reset)

    def _reset(self) -> None:
        self.dropped = 0
        """Lines that this process has lost."""
        self._reported = 0
        self._flows = True
        """False from a wait in vain until the reader has caught up."""
        self._changed = threading.Condition()
        self._queue: deque[bytes] = deque()
        self._unwritten = 0
        """Bytes in the queue, and in the write under way."""
        self._thread: threading.Thread | None = None

    def fileno(self) -> int:
        return _DESCRIPTOR

    def isatty(self) -> bool:
        return os.isatty(_DESCRIPTOR)

    def write(self, text: str) -> int:
        """Write the text, or queue it if that takes longer than `WRITE_TIMEOUT`."""
        if not (data := for_stream(text, self).encode(errors="backslashreplace")):
            return 0
        with self._changed:
            self._flows |= not self._unwritten
            while self._queue and self._unwritten + len(data) > QUEUED:
                oldest = self._queue.popleft()
                self._unwritten -= len(oldest)
                self.dropped += oldest.count(b"\n")
            self._queue.append(data)
            self._unwritten += len(data)
            if self._thread is None:
                self._thread = threading.Thread(target=self._run, name="log", daemon=True)
                self._thread.start()
            self._changed.notify_all()
            if self._flows and _waits.get():
                self.wait(WRITE_TIMEOUT)
                self._flows = not self._unwritten
        return len(text)

    def wait(self, within: float = AT_EXIT) -> None:
        with self._changed:
            self._changed.wait_for(lambda: not self._unwritten, within)

    def _run(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._queue)
                data, dropped = self._queue.popleft(), self.dropped
            if written := _write(_notice(dropped - self._reported) + data):
                self._reported = dropped
            with self._changed:
                self.dropped += 0 if written else data.count(b"\n")
                self._unwritten -= len(data)
                self._changed.notify_all()


def _notice(count: int) -> bytes:
    if not count:
        return b""
    now = f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%S.%fZ}"
    return f"timestamp={now} level=warning event=log_lines_dropped count={count}\n".encode()


def _write(data: bytes) -> bool:
    """Write all of it. Returns False if the reader has left, or the disk is full."""
    while data:
        try:
            data = data[os.write(_DESCRIPTOR, data) :]
        except BlockingIOError:
            select.select((), (_DESCRIPTOR,), ())
        except OSError:
            return False
    return True


STDERR: Final = Stderr()


def unblocked() -> TextIOBase:
    """Return `STDERR`, unless the program has no standard error, or has put another in place."""
    usual = sys.stderr is not None and sys.stderr is sys.__stderr__
    return STDERR if usual else sys.stderr  # type: ignore[return-value]  # a text stream too
