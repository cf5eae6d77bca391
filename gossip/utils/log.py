"""The logger of the node's events: `_log = get_logger()`, then `_log.info("event", field=value)`.

The configuration of structlog is global, so it belongs to the program that runs the node. If that
program has configured structlog, the events go there. Otherwise they go to the logger `gossip` of
`logging`, each as one line, with its fields in the attribute `gossip` of the record.

`ThrottledWarnings` and `Outage` keep repeated failures from flooding the log.
"""

import logging
from collections import Counter
from functools import cache
from time import monotonic
from typing import Any, Final

import structlog
from structlog.typing import EventDict

from gossip.utils.escaping import in_line

NAME: Final = "gossip"
WARN_EVERY: Final = 60.0
"""Seconds between two warnings of one kind."""

_render: Final = structlog.processors.LogfmtRenderer(key_order=["event"], drop_missing=True)


def get_logger() -> Any:
    """Return a logger with the methods of structlog's."""
    return _Logger()


class _Logger:
    """Chooses the destination for each event, because a program may configure structlog late."""

    def __init__(self) -> None:
        self._configured = structlog.get_logger(NAME)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._configured if structlog.is_configured() else _standard(), name)


@cache
def _standard() -> Any:
    # Made at the first event: `LOGGING` may disable the loggers that exist before Django reads it.
    return structlog.wrap_logger(
        logging.getLogger(NAME),
        processors=[structlog.stdlib.filter_by_level, _as_record],
        wrapper_class=structlog.stdlib.BoundLogger,
    )


def _as_record(logger: Any, name: str, event: EventDict) -> tuple[tuple[str], dict[str, Any]]:
    # Kept separate for tools that collect errors.
    error = event.pop("exc_info", None)
    extra = {NAME: dict(event)}
    return (in_line(str(_render(logger, name, event))),), {"exc_info": error, "extra": extra}


_log = get_logger()


class ThrottledWarnings:
    """Logs each kind of warning at most once in `WARN_EVERY`, with the count since the last."""

    def __init__(self) -> None:
        self._unreported: Counter[str] = Counter()
        self._quiet_until: dict[str, float] = {}

    def warn(self, event: str, **details: object) -> None:
        self._unreported[event] += 1
        if (now := monotonic()) >= self._quiet_until.get(event, now):
            self._quiet_until[event] = now + WARN_EVERY
            _log.warning(event, count=self._unreported.pop(event), **details)


class Outage:
    """Logs `<name>_failing` as it begins and `<name>_recovered` as it ends."""

    def __init__(self, name: str) -> None:
        self._name = name
        self.lasts = False

    def begin(self, error: object) -> None:
        """Note that an attempt failed."""
        if not self.lasts:
            self.lasts = True
            _log.warning(f"{self._name}_failing", detail=str(error))

    def end(self) -> None:
        """Note that an attempt succeeded."""
        if self.lasts:
            self.lasts = False
            _log.info(f"{self._name}_recovered")
