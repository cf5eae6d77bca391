"""Writes the core's notices to the log."""

from gossip.core.machine.effects import Notice, NoticeKind
from gossip.logs.logger import get_logger
from gossip.logs.stderr import without_waiting

_log = get_logger()
_WARNINGS = frozenset(
    {
        NoticeKind.PEER_REMOVED,
        NoticeKind.INPUT_REFUSED,
        NoticeKind.LINK_FAULTED,
        NoticeKind.BOOTSTRAP_SILENT,
        NoticeKind.CLOCK_DIFFERS,
        NoticeKind.ID_TAKEN,
        NoticeKind.SHARED_URL,
        NoticeKind.FETCH_FAILED,
        NoticeKind.NOT_ADMITTED,
        NoticeKind.OLD_KEYS_SPREAD,
        NoticeKind.NOT_HANDED_OVER,
    }
)


def log_notice(notice: Notice) -> None:
    """Log a notice from the core, as a warning if an operator may have to act."""
    named = {"name": notice.name} if notice.name else {}
    fields = {"subject": notice.subject, **named, "detail": notice.detail}
    if notice.caused_by:
        fields["caused_by"] = notice.caused_by.value
    if notice.kind in _WARNINGS:
        _log.warning(notice.kind.value, **fields)
    else:
        # Don't wait for this line to be written. Every node logs every change of every member, so
        # there can be many such lines.
        with without_waiting():
            _log.info(notice.kind.value, **fields)
