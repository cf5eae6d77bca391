"""Conflicting rows about a member resolve identically on all nodes, in any order of arrival."""

from itertools import permutations
from random import Random

import pytest

from gossip.core.fields import to_json
from gossip.core.members.record import NodeKey
from gossip.core.replica.entries import Entry
from tests.support.core.core_harness import Subject
from tests.support.core.core_pair import Pair
from tests.support.core.frames import MOVED, WALL, exchange, key_of, record, row, wire
from tests.support.core.member_table import (
    DEAD,
    FORGOTTEN,
    GONE,
    MINUTE,
    SENDER_LINK,
    SUSPECTED,
    death,
    deliver_rows,
    later,
    listening,
    suspicion,
    table,
)

OTHER_KEY = NodeKey(b"k" * 32)
LEAVING = later("x", 2, left=WALL + GONE)


def taken(*members: Entry) -> tuple[object, object]:
    """Deliver these rows to a new node in order, and return the resulting row and status of `x`."""
    subject = listening()
    for member in members:
        deliver_rows(subject, member)
    return table(subject).get("x"), subject.statuses().get("x")


@pytest.mark.parametrize(
    ("lesser", "greater", "status"),
    [
        (row("x"), suspicion("x"), "suspected"),
        (suspicion("x"), death("x"), "lost"),
        (death("x"), row("x", FORGOTTEN, WALL + GONE), "inactive"),
        (death("x"), row(later("x")), "active"),
        (row(later("x")), row(LEAVING), "inactive"),
        (death(later("x")), row(LEAVING), "inactive"),
        (row(LEAVING), row(later("x", 3)), "active"),
    ],
    ids=["suspected", "dead", "forgotten", "refuted", "left", "left after all", "back"],
)
def test_membership_conflict_is_decided_by_incarnation_and_then_by_status_severity(
    lesser: Entry, greater: Entry, status: str
) -> None:
    assert taken(lesser, greater) == taken(greater, lesser) == taken(greater)
    assert taken(greater)[1] == status


def test_merging_two_suspicions_of_same_member_keeps_earlier_expiry() -> None:
    sooner, longer = suspicion("x"), suspicion("x", WALL + 2 * MINUTE)
    for order in permutations([sooner, longer]):
        held, _ = taken(*order)
        assert held["expiresAt"] == WALL + MINUTE


def test_records_with_equal_incarnation_resolve_identically_in_either_order() -> None:
    """Two nodes use one id, and started at the same moment."""
    here = row("x")
    there = row(record("x", node_key=OTHER_KEY.public, gossip_endpoint=MOVED), key=OTHER_KEY)
    assert taken(here, there) == taken(there, here)


def every_row() -> list[Entry]:
    """Return many kinds of row for one node ID, across three incarnations and two keys."""
    made = [row(LEAVING)]
    for incarnation in (WALL, WALL + 1, WALL + 2):
        for key in (key_of("x"), OTHER_KEY):
            said = record("x", incarnation=incarnation, node_key=key.public)
            made.append(row(said, key=key))
            for until in (WALL + MINUTE, WALL + 2 * MINUTE):
                made += [row(said, verdict, until, key=key) for verdict in (SUSPECTED, DEAD)]
    return made


@pytest.mark.slow
def test_member_table_is_independent_of_order_in_which_updates_arrive() -> None:
    rng, each = Random(1), every_row()
    ends = []
    for _ in range(40):
        rng.shuffle(each)
        ends.append(taken(*each))
    assert ends == [ends[0]] * 40


def test_anti_entropy_converges_different_member_tables() -> None:
    """The nodes compare their tables in gossip rounds, and exchange the rows that differ."""
    pair = Pair()
    rng = Random(2)
    for node in (pair.ours, pair.theirs):
        node.joined(9, "teller")
        for name in "uvwxyz":
            said = later(name, rng.randrange(3))
            deliver_rows(node, rng.choice([row, suspicion, death])(said), link=9)
    pair.frames.clear()
    for _ in range(3):
        pair.round()
    assert _members(pair.ours) == _members(pair.theirs)
    assert len(_members(pair.ours)) == 9


def _members(subject: Subject) -> object:
    return table(subject, link=9)


def test_membership_entry_over_size_limit_is_refused() -> None:
    """Nodes cache the text of each row, so a peer must not be able to pad it without limit."""
    subject = listening()
    fields = wire(row("x"))
    most = subject.config.limits.row - len(to_json(fields | {"later": ""}))
    for length, statuses in ((most + 1, {}), (most, {"x": "active"})):
        padded = exchange("", "rows", entries=[fields | {"later": "-" * length}])
        subject.receive(SENDER_LINK, to_json(padded))
        assert subject.statuses() == {"teller": "active"} | statuses
