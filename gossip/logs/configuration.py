"""Structured logs: one line of `key=value` pairs for each event that matters, on standard error.

In a standalone node, our own events and the messages of libraries get the same format by default.
If standard error is a terminal, the log has the format of `gossip.logs.console` instead.
"""

import logging
from datetime import UTC, datetime
from typing import Any, Final

from django.conf import settings

from gossip.logs.console import ConsoleHandler
from gossip.logs.logger import NAME
from gossip.logs.stderr import STDERR, unblocked
from gossip.texts.escaping import logfmt

_LIBRARY_LEVELS: Final = {
    # Daphne logs every connection and rejected request, so anyone could fill the log.
    "daphne": logging.ERROR,
    # channels_redis logs a traceback every second while Redis is down. The node reports the outage
    # once.
    "channels_redis.pubsub": logging.CRITICAL,
    "django.channels.server": logging.ERROR,
    "django.request": logging.ERROR,
    # Django logs a traceback for each suspicious request.
    "django.security": logging.CRITICAL,
    "django.server": logging.ERROR,
    "uvicorn.access": logging.ERROR,
    "websockets": logging.CRITICAL,
    # At DEBUG, Django logs every SQL statement, twice in the same line.
    "django.db.backends": logging.INFO,
    # At DEBUG, asyncio logs event loop internals, which don't help to debug the node.
    "asyncio": logging.WARNING,
}

_USUAL: Final = {"message", *vars(logging.makeLogRecord({}))}
"""The attributes of every record. Any others are fields that a library has added."""


def configure(level: str, *, embedded: bool = False) -> None:
    """Set up logging at `level`, a case-insensitive level name. It is safe to call this again.

    In a Django project (`embedded`), the project's logging is left alone. The node prints only its
    own events, and only if the project has no handler for them. A standalone node configures all
    logging, except for the handlers and levels that its operator has set.
    """
    if embedded:
        _configure_embedded(level)
        return
    ours = logging.getLevelNamesMapping()[level.upper()]
    levels = {NAME: ours, "django": ours, **_LIBRARY_LEVELS}
    if settings.LOGGING_CONFIG:
        loggers = settings.LOGGING.get("loggers", {})
        _configure_root(loggers, ours)
        theirs = {name for name, logger in loggers.items() if "level" in logger}
    else:
        # `basicConfig` does nothing if the root logger already has a handler.
        logging.basicConfig(level=ours, handlers=[_handler()])
        # Find the loggers whose level the operator has set. Exclude `uvicorn.access`, because
        # uvicorn sets that level itself.
        theirs = {name for name in levels if logging.getLogger(name).level} - {"uvicorn.access"}
    for name, threshold in levels.items():
        if not any(f"{name}.".startswith(f"{parent}.") for parent in theirs):
            logging.getLogger(name).setLevel(threshold)
    logging.getLogger("django.request").addFilter(_is_worth_logging)


def _configure_root(loggers: dict[str, Any], level: int) -> None:
    root = settings.LOGGING.get("root") or loggers.get("") or loggers.get("root") or {}
    if "handlers" in root:
        return
    logging.basicConfig(level=root.get("level", level), handlers=[_handler()], force=True)
    if "django" not in loggers:
        # With `DEBUG`, Django's default handler would print each record a second time.
        django = logging.getLogger("django")
        for handler in [each for each in django.handlers if each.name == "console"]:
            django.removeHandler(handler)


def _configure_embedded(level: str) -> None:
    logger = logging.getLogger(NAME)
    if not logger.hasHandlers():
        logger.addHandler(_handler())
        logger.setLevel(level.upper())


def _handler() -> logging.Handler:
    if unblocked() is STDERR and STDERR.isatty():
        return ConsoleHandler()
    handler = logging.StreamHandler(unblocked())
    handler.setFormatter(_Formatter())
    return handler


class _Formatter(logging.Formatter):
    """Formats a log record as a single line, even if it has a traceback."""

    def format(self, record: logging.LogRecord) -> str:
        added = {name: value for name, value in vars(record).items() if name not in _USUAL}
        if record.name.startswith("django."):
            # Omit the request, because its query string may contain a token.
            added.pop("request", None)
        fields = {
            "timestamp": f"{datetime.fromtimestamp(record.created, UTC):%Y-%m-%dT%H:%M:%S.%fZ}",
            "level": record.levelname.lower(),
            **(added.get(NAME) or {"event": record.getMessage(), **added}),
        }
        if record.exc_info:
            fields["exception"] = self.formatException(record.exc_info)
        return logfmt(fields if NAME in added else fields | {"logger": record.name})


def _is_worth_logging(record: logging.LogRecord) -> bool:
    """Return False for a 5xx response that one of the node's views returned on purpose.

    Django logs every 503 as an error. Without this filter, there would be a log line and an email
    for each health check of a node that isn't ready, and for each write that is rejected while the
    disk is full.
    """
    if record.exc_info or record.levelno < logging.ERROR:
        return True
    match = getattr(getattr(record, "request", None), "resolver_match", None)
    return not (match and getattr(match.func, "__module__", "").startswith("gossip."))
