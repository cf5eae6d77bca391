"""Writes the notices of the node to the log."""

from gossip.core.effects import Notice, NoticeKind
from gossip.utils.log import get_logger

_log = get_logger()
_WARNINGS = frozenset(
    {
        NoticeKind.PEER_REMOVED,
        NoticeKind.LINK_FAULTED,
        NoticeKind.BOOTSTRAP_SILENT,
        NoticeKind.ID_TAKEN,
        NoticeKind.FETCH_FAILED,
        NoticeKind.NOT_ADMITTED,
        NoticeKind.KEYS_WITHHELD,
        NoticeKind.DELETES_FORGOTTEN,
        NoticeKind.NOT_HANDED_OVER,
    }
)


def log_notice(notice: Notice) -> None:
    """Log a notice; as a warning if an operator may have to act."""
    tell = _log.warning if notice.kind in _WARNINGS else _log.info
    named = {"name": notice.name} if notice.name else {}
    tell(notice.kind.value, subject=notice.subject, **named, detail=notice.detail)
