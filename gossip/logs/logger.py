"""The logger of the node's events: `_log = get_logger()`, then `_log.info("event", field=value)`.

If the program that runs the node has configured structlog, the events go there. Otherwise they go
to the logger `gossip` of `logging`, each as one line, with its fields in the attribute `gossip` of
the record. We never load structlog ourselves, because it loads Twisted, Rich and Pygments.

`ThrottledWarnings` and `Outage` keep repeated failures from flooding the log.
"""

import logging
import os
import sys
from collections import Counter
from functools import partial
from inspect import currentframe
from time import monotonic
from traceback import walk_stack
from typing import Any, Final

from gossip.texts.console_messages import describe
from gossip.texts.escaping import in_line, logfmt

NAME: Final = "gossip"
WARN_EVERY: Final = 60.0
"""The minimum number of seconds between two throttled warnings with the same event name."""
TZ_AT_START: Final = os.environ.get("TZ", "")
"""The user's time zone, for the log on a terminal.

It is read here because a standalone node imports this module before Django overwrites `TZ`.
"""
_LEVELS: Final = {
    "debug": logging.DEBUG,
    "info": logging.INFO,
    "warning": logging.WARNING,
    "error": logging.ERROR,
    "exception": logging.ERROR,
}


def get_logger() -> Any:
    """Return a logger with the methods `debug`, `info`, `warning`, `error` and `exception`."""
    return _Logger()


class _Logger:
    """Sends events to structlog if that is configured, and otherwise to `logging`.

    It checks for each event, because a program may configure structlog after creating the logger.
    """

    def __getattr__(self, name: str) -> Any:
        # A site might not have structlog installed, so use it only if it is already loaded.
        if "structlog" in sys.modules:
            import structlog

            if structlog.is_configured():
                return getattr(structlog.get_logger(NAME), name)
        if name not in _LEVELS:
            raise AttributeError(name)
        return partial(_emit, _LEVELS[name], exc_info=name == "exception")


def _emit(level: int, event: str, /, exc_info: Any, **fields: object) -> None:
    # Don't create the logger at import time, because Django's `LOGGING` setting may disable loggers
    # that already exist.
    logger = logging.getLogger(NAME)
    if logger.isEnabledFor(level):
        fields = {"event": event, **fields}
        # Attribute the log record to the first caller outside this module.
        stack = enumerate(walk_stack(currentframe()), 1)
        depth = next((at for at, (frame, _) in stack if frame.f_globals is not globals()), 1)
        extra = {NAME: fields}
        # Without any handler, Python prints the bare message, so give a person a sentence.
        # A program may replace `sys.stderr` with an object that has no `isatty`. In that case,
        # `bool()` is called instead, and returns False.
        is_for_person = not logger.hasHandlers() and getattr(sys.stderr, "isatty", bool)()
        text = in_line(describe(fields)) if is_for_person else logfmt(fields)
        logger.log(level, text, exc_info=exc_info or None, extra=extra, stacklevel=depth)


_log = get_logger()


class ThrottledWarnings:
    """Logs each warning at most once every `WARN_EVERY` seconds, with a count of occurrences."""

    def __init__(self) -> None:
        self._unreported: Counter[str] = Counter()
        self._quiet_until: dict[str, float] = {}

    def warn(self, event: str, **details: object) -> None:
        self._unreported[event] += 1
        if (now := monotonic()) >= self._quiet_until.get(event, now):
            self._quiet_until[event] = now + WARN_EVERY
            _log.warning(event, count=self._unreported.pop(event), **details)


class Outage:
    """Logs `<name>_failing` once when an outage begins, and `<name>_recovered` when it ends."""

    def __init__(self, name: str) -> None:
        self._name = name
        self.ongoing = False

    def begin(self, error: object, /, **fields: object) -> None:
        """Record a failure, and log it if it is the first of this outage."""
        if not self.ongoing:
            self.ongoing = True
            _log.warning(
                f"{self._name}_failing", detail=str(error) or type(error).__name__, **fields
            )

    def end(self, **fields: object) -> None:
        """Record a success, and log the recovery if there was an outage."""
        if self.ongoing:
            self.ongoing = False
            _log.info(f"{self._name}_recovered", **fields)
