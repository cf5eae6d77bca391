"""A non-blocking standard error, so that a node keeps running while nobody reads its log.

A background thread does the writing, because a write to a full pipe or a stopped terminal blocks.
The descriptor can't be made non-blocking, because other processes share that flag.

The caller waits briefly for its line to be written. If the log's reader keeps up, the line
therefore appears even if the process is killed right afterwards.

The queue has a size limit. When it is full, the oldest lines are dropped, because the last lines
explain why a node stopped.
"""

import atexit
import os
import select
import sys
import threading
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from datetime import UTC, datetime
from io import TextIOBase
from typing import Final

from gossip.texts.escaping import for_stream

MAX_QUEUED_BYTES: Final = 1_048_576
"""Above this many unwritten bytes (a few thousand lines), the oldest queued lines are dropped."""
WRITE_TIMEOUT: Final = 0.1
"""Seconds that a logging call waits for its line to be written.

After a timeout, later calls don't wait at all until the queue has emptied.
"""
EXIT_FLUSH_TIMEOUT: Final = 1.0
"""Seconds that an exiting process waits for the queued lines to be written."""
_DESCRIPTOR: Final = 2
_waits: Final = ContextVar("waits", default=True)


@contextmanager
def without_waiting() -> Iterator[None]:
    """Queue the lines that are logged in this block, without waiting for them to be written.

    On a busy machine waiting is slow, because the calling thread gives up the CPU for each line.
    """
    with _waits.set(False):
        yield


class Stderr(TextIOBase):
    """A thread-safe standard error stream that drops lines instead of blocking.

    It logs the number of dropped lines once it can write again.
    """

    def __init__(self) -> None:
        self.describe_dropped: Callable[[int], str] = _dropped_as_logfmt
        """Returns the line that reports a number of dropped lines, in the format of the log."""
        self._reset()
        atexit.register(self.wait)
        # Reset after a fork. The child has no writer thread, and must not repeat the parent's
        # queued lines.
        os.register_at_fork(after_in_child=self._reset)

    def _reset(self) -> None:
        self.dropped = 0
        """The total number of lines that this process has dropped."""
        self._reported = 0
        self._flows = True
        """Whether `write` waits for its text to be written.

        A timeout turns waiting off until the queue has emptied.
        """
        self._changed = threading.Condition()
        self._queue: deque[bytes] = deque()
        self._unwritten = 0
        """The number of bytes that are queued or currently being written."""
        self._thread: threading.Thread | None = None

    def fileno(self) -> int:
        return _DESCRIPTOR

    def isatty(self) -> bool:
        return os.isatty(_DESCRIPTOR)

    def write(self, text: str) -> int:
        """Write the text. On a terminal, its control characters are escaped."""
        self.write_escaped(for_stream(text, self))
        return len(text)

    def write_escaped(self, text: str) -> None:
        """Queue the text for the writer thread, and wait at most `WRITE_TIMEOUT` for the write.

        The text is written as it is, so the caller must have escaped any text from other sources.
        """
        if not (data := text.encode(errors="backslashreplace")):
            return
        with self._changed:
            self._flows |= not self._unwritten
            while self._queue and self._unwritten + len(data) > MAX_QUEUED_BYTES:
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

    def wait(self, within: float = EXIT_FLUSH_TIMEOUT) -> None:
        with self._changed:
            self._changed.wait_for(lambda: not self._unwritten, within)

    def _run(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._queue)
                data, dropped = self._queue.popleft(), self.dropped
            unreported = dropped - self._reported
            notice = f"{self.describe_dropped(unreported)}\n" if unreported else ""
            if written := _write(notice.encode() + data):
                self._reported = dropped
            with self._changed:
                self.dropped += 0 if written else data.count(b"\n")
                self._unwritten -= len(data)
                self._changed.notify_all()


def _dropped_as_logfmt(count: int) -> str:
    now = f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%S.%fZ}"
    return f"timestamp={now} level=warning event=log_lines_dropped count={count}"


def _write(data: bytes) -> bool:
    """Write all of `data`. Returns False on an error, such as a closed pipe or a full disk."""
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
    """Return the non-blocking `STDERR` stream.

    If `sys.stderr` is None or has been replaced, return `sys.stderr` instead.
    """
    usual = sys.stderr is not None and sys.stderr is sys.__stderr__
    return STDERR if usual else sys.stderr  # type: ignore[return-value]  # a text stream too
