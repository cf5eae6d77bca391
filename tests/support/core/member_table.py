"""Helpers for testing a node's member table.

A row is one member's entry in that table. A verdict is the member status that a row records.
"""

from collections.abc import Iterable
from typing import Any

from gossip.core.fields import to_json
from gossip.core.machine.effects import Effect
from gossip.core.members.record import PeerRecord
from gossip.core.replica.entries import Entry
from tests.support.core.core_harness import ME, Subject, sent
from tests.support.core.frames import WALL, Frame, exchange, join, parts, record, root, row, rows

SUSPECTED, DEAD, FORGOTTEN = 1, 2, 3
"""Member statuses, as the numbers that are added to a membership entry's version."""
MINUTE = 60_000
"""One minute in milliseconds. This is the default time that a member stays suspected."""
DAY = 24 * 60 * MINUTE
GONE = MINUTE + 3 * DAY
"""How many milliseconds a node keeps the entry of a member that has left."""
SENDER_LINK = 1
"""The connection on which a fake peer sends entries about other members."""


def quiet(**changes: Any) -> Subject:
    """Return a node whose suspicion timeout is so long that silent peers aren't suspected."""
    return Subject(**({"suspicion_timeout": 1e6} | changes))


def listening(**changes: Any) -> Subject:
    """Return a node with one peer, "teller", that can send it entries on `SENDER_LINK`."""
    subject = quiet(**changes)
    subject.joined(SENDER_LINK, "teller")
    return subject


def deliver_rows(
    subject: Subject, *members: Entry, link: int = SENDER_LINK, hops: int = 0
) -> list[Effect]:
    """Deliver these membership entries to the node, as if a peer had pushed them."""
    return subject.receive(link, rows(*members, hops=hops))


def suspicion(said: PeerRecord | str, until: int = WALL + MINUTE) -> Entry:
    """Build a membership entry that marks a member as suspected."""
    return row(said, SUSPECTED, until)


def death(said: PeerRecord | str, until: int = WALL + 1_000 * MINUTE) -> Entry:
    """Build a membership entry that marks a member as dead, as after an unrefuted suspicion."""
    return row(said, DEAD, until)


def later(node_id: str, by: int = 1, **changes: Any) -> PeerRecord:
    """Return a node's descriptor with its incarnation number increased by `by`."""
    return record(node_id, incarnation=WALL + by, **changes)


def table(subject: Subject, link: int = SENDER_LINK) -> dict[str, Frame]:
    """Request the node's whole member table as a peer would, and return the entries by ID."""
    asked = exchange("", "page-req", set="members", ranges=parts())
    [page] = sent(subject.receive(link, asked), link)
    return {entry["key"]: entry for entry in page["data"]["entries"]}


def pushed_rows(effects: Iterable[Effect], link: int | None = None) -> dict[str, Frame]:
    """Return the last membership entry that the node pushed for each member, by ID."""
    return {
        entry["key"]: entry
        for frame in sent(effects, link)
        if isinstance(frame["data"], dict) and frame["data"].get("x") == "rows"
        for entry in frame["data"]["entries"]
    }


def verdict(entry: Frame) -> tuple[int, int]:
    """Split a membership entry's version into the incarnation number and the status."""
    return divmod(entry["version"], 4)


def accuse(subject: Subject, verdict: int = SUSPECTED) -> list[Effect]:
    """Tell the node that a peer suspects its current incarnation, or has given it `verdict`."""
    ours = own_row(subject)
    version, until = ours["version"] + verdict, subject.wall + MINUTE
    return deliver_rows(subject, Entry(ME, version, to_json(ours["value"]), until, subject.wall))


def own_row(subject: Subject) -> Frame:
    """Return the node's own entry in its member table."""
    return table(subject)[ME]


def linked(count: int, subject: Subject | None = None) -> Subject:
    subject = subject or quiet()
    for link in range(1, count + 1):
        frame = join(f"n{link}")
        frame["data"]["root"] = root(0, 0) | {"stage": "searching"}
        subject.accept(link)
        subject.receive(link, frame)
    return subject
