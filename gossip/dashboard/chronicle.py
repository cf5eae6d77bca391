"""The history of a node in words."""

from collections.abc import Callable
from typing import Final, NamedTuple

from django.template.defaultfilters import pluralize

from gossip.dashboard.rows import duration, iso, moment, short_id
from gossip.dashboard.words import explain_reason
from gossip.services import Record
from gossip.utils.escaping import in_line

ABOUT_MEMBERS: Final = {
    "peer_joined": "joined",
    "peer_suspected": "stopped answering",
    "peer_refuted": "answers again",
    "peer_left": "left",
    "peer_removed": "is lost",
    "peer_updated": "changed its tags",
    "not_admitted": "and this node stay apart",
    "link_faulted": "sent what is not taken, and was cut off",
    "fetch_failed": "does not show its state",
    "id_taken": "has this node's id",
}
"""What follows the name or the address of a member in a line."""
TROUBLE: Final = {
    "peer_suspected", "peer_removed", "trouble", "writes_refused", "paused",
    "fetch_failed", "id_taken", "link_faulted", "not_admitted",
}  # fmt: skip


_OF_THIS_NODE: Final[dict[str, Callable[[Record], tuple[str, str]]]] = {
    "started": lambda it: (f"This node started, with gossipnode {it.subject}", it.detail),
    "stopped": lambda _: ("This node stopped", ""),
    "paused": lambda it: (f"This process stood still for {duration(int(it.detail))}", ""),
    "met": lambda it: (f"This node met {_counted(it, 'other')}", ""),
    "trouble": lambda it: (explain_reason(it.subject).title, it.detail),
    "trouble_over": lambda it: (f"Over: {explain_reason(it.subject).title}", ""),
    "writes_refused": lambda it: (f"Refused: {_counted(it, 'write')}", it.subject),
}


class HistoryLine(NamedTuple):
    number: int
    at: str
    """ISO 8601."""
    clock: str
    text: str
    detail: str
    trouble: bool


def _counted(record: Record, what: str) -> str:
    return f"{int(record.detail):,} {what}{pluralize(int(record.detail))}"


def line(record: Record) -> HistoryLine:
    text, detail = map(in_line, _told(record))
    trouble = record.kind in TROUBLE or bool(record.kind == "started" and record.detail)
    return HistoryLine(record.number, iso(record.at), moment(record.at), text, detail, trouble)


def _told(record: Record) -> tuple[str, str]:
    """Return what happened, and its details."""
    if record.kind in _OF_THIS_NODE:
        return _OF_THIS_NODE[record.kind](record)
    is_url = "://" in record.subject
    who = record.name or (record.subject if is_url else short_id(record.subject))
    return f"{who} {ABOUT_MEMBERS.get(record.kind, record.kind)}", record.detail
