"""Helpers for the member table of a node, which peers read and change by rows."""

from collections.abc import Iterable
from typing import Any

from gossip.core.effects import Effect
from gossip.core.members.record import PeerRecord
from gossip.core.replica.entries import Entry
from gossip.core.wire.fields import to_json
from tests.support.core import ME, Subject, sent
from tests.support.frames import WALL, Frame, exchange, parts, record, row, rows

SUSPECTED, DEAD, FORGOTTEN = 1, 2, 3
"""Verdicts, encoded as in the version of a row."""
MINUTE = 60_000
"""Milliseconds: `cleanup_timeout`, the duration of a suspicion."""
DAY = 24 * 60 * MINUTE
GONE = MINUTE + 3 * DAY
"""Milliseconds for which a node keeps the row of a member that left."""
SENDER_LINK = 1
"""The link of the peer that sends rows about others."""


def quiet(**changes: Any) -> Subject:
    """A node that never suspects its peers for their silence."""
    return Subject(**({"suspicion_timeout": 1e6} | changes))


def listening(**changes: Any) -> Subject:
    """A node with one peer, "teller", which sends it rows on `SENDER_LINK`."""
    subject = quiet(**changes)
    subject.joined(SENDER_LINK, "teller")
    return subject


def deliver_rows(
    subject: Subject, *members: Entry, link: int = SENDER_LINK, hops: int = 0
) -> list[Effect]:
    """Deliver these rows from a peer."""
    return subject.receive(link, rows(*members, hops=hops))


def suspicion(said: PeerRecord | str, until: int = WALL + MINUTE) -> Entry:
    """The row of a suspected member."""
    return row(said, SUSPECTED, until)


def death(said: PeerRecord | str, until: int = WALL + 1_000 * MINUTE) -> Entry:
    """The row of a dead member, which did not refute the suspicion."""
    return row(said, DEAD, until)


def later(node_id: str, by: int = 1, **changes: Any) -> PeerRecord:
    """The record of a node, with an incarnation `by` higher than the default."""
    return record(node_id, incarnation=WALL + by, **changes)


def table(subject: Subject, link: int = SENDER_LINK) -> dict[str, Frame]:
    """All rows that a node serves, by id."""
    asked = exchange("", "page-req", set="members", ranges=parts())
    [page] = sent(subject.receive(link, asked), link)
    return {entry["key"]: entry for entry in page["data"]["entries"]}


def pushed_rows(effects: Iterable[Effect], link: int | None = None) -> dict[str, Frame]:
    """The last row of each member that the node pushed, by id."""
    return {
        entry["key"]: entry
        for frame in sent(effects, link)
        if isinstance(frame["data"], dict) and frame["data"].get("x") == "rows"
        for entry in frame["data"]["entries"]
    }


def verdict(entry: Frame) -> tuple[int, int]:
    """The incarnation and the verdict of a row."""
    return divmod(entry["version"], 4)


def accuse(subject: Subject, verdict: int = SUSPECTED) -> list[Effect]:
    """Deliver a suspicion of this node itself, in its present incarnation."""
    ours = own_row(subject)
    version, until = ours["version"] + verdict, subject.wall + MINUTE
    return deliver_rows(subject, Entry(ME, version, to_json(ours["value"]), until, subject.wall))


def own_row(subject: Subject) -> Frame:
    """The node's row about itself."""
    return table(subject)[ME]
