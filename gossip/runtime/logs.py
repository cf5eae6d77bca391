"""Structured logs: one line of `key=value` pairs for each event that matters, on standard error.

Our own events and the messages of libraries get the same format.
"""

import logging
from datetime import UTC, datetime
from typing import Final

from django.conf import settings

from gossip.core.effects import Notice, NoticeKind
from gossip.utils.log import NAME, get_logger, logfmt
from gossip.utils.stderr import unblocked

_log = get_logger()
_WARNINGS = frozenset(
    {
        NoticeKind.PEER_REMOVED,
        NoticeKind.INPUT_REFUSED,
        NoticeKind.LINK_FAULTED,
        NoticeKind.BOOTSTRAP_SILENT,
        NoticeKind.ID_TAKEN,
        NoticeKind.FETCH_FAILED,
        NoticeKind.NOT_ADMITTED,
        NoticeKind.OLD_KEYS_SPREAD,
        NoticeKind.NOT_HANDED_OVER,
    }
)

_LIBRARY_LEVELS: Final = {
    # Logs a line for each connection or refused request, so strangers could fill the log.
    "daphne": logging.ERROR,
    # Logs a traceback each second while Redis is away; `gossip.rpc` reports that once.
    "channels_redis.pubsub": logging.CRITICAL,
    "django.channels.server": logging.ERROR,
    "django.request": logging.ERROR,
    # Logs a traceback for each suspicious request.
    "django.security": logging.CRITICAL,
    "django.server": logging.ERROR,
    "uvicorn.access": logging.ERROR,
    "websockets": logging.CRITICAL,
    # At DEBUG it logs every SQL statement, twice in the same line.
    "django.db.backends": logging.INFO,
    # At DEBUG it logs lines of the event loop, which do not help to debug the node.
    "asyncio": logging.WARNING,
}

_USUAL: Final = {"message", *vars(logging.makeLogRecord({}))}
"""The attributes of every record. Any others are fields that a library has added."""


def log_notice(notice: Notice) -> None:
    """Log a notice; as a warning if an operator may have to act."""
    log = _log.warning if notice.kind in _WARNINGS else _log.info
    named = {"name": notice.name} if notice.name else {}
    log(notice.kind.value, subject=notice.subject, **named, detail=notice.detail)


def configure(level: str, *, embedded: bool = False) -> None:
    """Log events at or above `level`, a level of `logging` in any case. May be called again.

    A host project keeps its logs: there the node only prints its own events, and only if no handler
    of the project takes them. A standalone node leaves alone what `LOGGING` has configured.
    """
    if embedded:
        _configure_embedded(level)
        return
    loggers = settings.LOGGING.get("loggers", {})
    root = settings.LOGGING.get("root") or loggers.get("") or loggers.get("root") or {}
    ours = logging.getLevelNamesMapping()[level.upper()]
    if "handlers" not in root:
        logging.basicConfig(level=root.get("level", ours), handlers=[_handler()], force=True)
    theirs = tuple(f"{name}." for name, logger in loggers.items() if "level" in logger)
    for name, threshold in {NAME: ours, "django": ours, **_LIBRARY_LEVELS}.items():
        if not f"{name}.".startswith(theirs):
            logging.getLogger(name).setLevel(threshold)
    if not "django.request.".startswith(theirs):
        logging.getLogger("django.request").addFilter(_has_exception)


def _configure_embedded(level: str) -> None:
    logger = logging.getLogger(NAME)
    if not logger.hasHandlers():
        logger.addHandler(_handler())
        logger.setLevel(level.upper())


def _handler() -> logging.Handler:
    handler = logging.StreamHandler(unblocked())
    handler.setFormatter(_Formatter())
    return handler


class _Formatter(logging.Formatter):
    """Makes one line of a record, even if it has a traceback."""

    def format(self, record: logging.LogRecord) -> str:
        added = {name: value for name, value in vars(record).items() if name not in _USUAL}
        fields = {
            "timestamp": f"{datetime.fromtimestamp(record.created, UTC):%Y-%m-%dT%H:%M:%S.%fZ}",
            "level": record.levelname.lower(),
            **(added.get(NAME) or {"event": record.getMessage(), **added}),
        }
        if record.exc_info:
            fields["exception"] = self.formatException(record.exc_info)
        return logfmt(fields if NAME in added else fields | {"logger": record.name})


def _has_exception(record: logging.LogRecord) -> bool:
    """Whether the record has an exception that a view did not handle.

    Django logs every 503 as an error: a line for each health check of a node that is not ready, and
    for each write refused while the disk is full.
    """
    return record.exc_info is not None
