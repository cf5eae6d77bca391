"""Ends a process even if one of its threads hangs."""

import os
import sys
import threading
from typing import Final, NoReturn

AT_LAST: Final = 0.5
"""Seconds that threads have to end by themselves, of the five for a whole stop."""


def force_exit(code: int) -> NoReturn:
    """Exit with this code, even if a thread hangs. Call it last in a command.

    Python first joins the threads of its pools, and one of them may wait for a database that hangs.
    """
    last = threading.Timer(AT_LAST, os._exit, (code,))
    last.daemon = True
    last.start()
    sys.exit(code)


def force_exit_soon(code: int) -> None:
    """Make the process exit with this code, from within a command of others that would return 0."""
    last = threading.Timer(AT_LAST, os._exit, (code,))
    last.daemon = code == 0
    last.start()
