"""Structured logs: one line of `key=value` pairs for each event that matters, on standard error.

Our own events come from structlog, those of libraries from `logging`; both get the same format.
"""

import logging
from typing import Any, Final

import structlog
from structlog.typing import EventDict, Processor

from gossip.core.effects import Notice, NoticeKind
from gossip.utils.escaping import in_line
from gossip.utils.log import NAME, get_logger
from gossip.utils.stderr import unblocked

_log = get_logger()
_WARNINGS = frozenset(
    {
        NoticeKind.PEER_REMOVED,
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

_COMMON: Final[tuple[Processor, ...]] = (
    structlog.stdlib.add_log_level,
    structlog.stdlib.ExtraAdder(),
    structlog.processors.TimeStamper(fmt="iso", utc=True),
    # Makes a traceback one value with escaped line ends, so that the event stays on one line.
    structlog.processors.format_exc_info,
)


def log_notice(notice: Notice) -> None:
    """Log a notice; as a warning if an operator may have to act."""
    log = _log.warning if notice.kind in _WARNINGS else _log.info
    named = {"name": notice.name} if notice.name else {}
    log(notice.kind.value, subject=notice.subject, **named, detail=notice.detail)


def configure(level: str, *, embedded: bool = False) -> None:
    """Log events at or above `level`, a level of `logging` in any case. May be called again.

    A host project keeps its logs: there the node only prints its own events, and only if no handler
    of the project takes them.
    """
    if embedded:
        _configure_embedded(level)
        return
    structlog.configure(
        processors=[
            structlog.stdlib.filter_by_level,
            *_COMMON,
            structlog.stdlib.ProcessorFormatter.wrap_for_formatter,
        ],
        logger_factory=structlog.stdlib.LoggerFactory(),
        wrapper_class=structlog.stdlib.BoundLogger,
        cache_logger_on_first_use=True,
    )
    handler = _handler(*_COMMON, structlog.stdlib.add_logger_name)
    logging.basicConfig(level=level.upper(), handlers=[handler], force=True)
    for name, threshold in _LIBRARY_LEVELS.items():
        logging.getLogger(name).setLevel(threshold)
    logging.getLogger("django.request").addFilter(_has_exception)


def _configure_embedded(level: str) -> None:
    logger = logging.getLogger(NAME)
    if not logger.hasHandlers():
        logger.addHandler(_handler(*_COMMON, _unpack_fields))
        logger.setLevel(level.upper())


def _handler(*for_records: Processor) -> logging.Handler:
    """Return a handler for standard error; `for_records` make events of plain records."""
    handler = logging.StreamHandler(unblocked())
    handler.setFormatter(
        structlog.stdlib.ProcessorFormatter(
            foreign_pre_chain=for_records,
            processors=[
                structlog.stdlib.ProcessorFormatter.remove_processors_meta,
                structlog.processors.LogfmtRenderer(key_order=["timestamp", "level", "event"]),
                # It only escapes line feeds, and strangers choose the ids of their nodes.
                lambda _logger, _name, line: in_line(str(line)),
            ],
        )
    )
    return handler


def _unpack_fields(_logger: Any, _name: str, event: EventDict) -> EventDict:
    fields = event.pop(NAME, {})
    return {**event, **fields}


def _has_exception(record: logging.LogRecord) -> bool:
    """Whether the record has an exception that a view did not handle.

    Django logs every 503 as an error: a line for each health check of a node that is not ready, and
    for each write refused while the disk is full.
    """
    return record.exc_info is not None
