"""Lets a command clean up after SIGTERM."""

import signal
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def exit_at_sigterm() -> Iterator[None]:
    """Turn SIGTERM into `SystemExit`, so that cleanup code runs before the process exits."""
    # Leave the signal alone if we're not in the main thread, or if the caller already handles it.
    in_main = threading.current_thread() is threading.main_thread()
    if not in_main or signal.getsignal(signal.SIGTERM) != signal.SIG_DFL:
        yield
        return
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    try:
        yield
    finally:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
