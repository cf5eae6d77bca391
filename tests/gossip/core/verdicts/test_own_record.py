"""A node refutes other nodes' verdicts about it by publishing a newer record."""

from itertools import pairwise
from typing import Any

import pytest

from gossip.core.machine.effects import Effect, NoticeKind
from gossip.core.machine.events import Started, StopRequested
from gossip.core.members.record import SIGNATURE_LENGTH, NodeKey
from gossip.core.replica.entries import Entry
from tests.support.core.core_harness import ME, Subject, closed, notices
from tests.support.core.frames import MOVED, WALL, exchange, join, record, row
from tests.support.core.member_table import (
    DEAD,
    FORGOTTEN,
    SENDER_LINK,
    SUSPECTED,
    accuse,
    death,
    deliver_rows,
    listening,
    own_row,
    pushed_rows,
    suspicion,
    verdict,
)

TWIN_KEY = NodeKey(b"t" * 32)


def twin(subject: Subject, by: int = 1, **changes: Any) -> Entry:
    """The row of another node that uses the id of this one."""
    incarnation = subject.own().incarnation + by
    said = {"incarnation": incarnation, "node_key": TWIN_KEY.public, "gossip_endpoint": MOVED}
    return row(record(ME, **(said | changes)), key=TWIN_KEY)


def reasons(subject: Subject) -> list[str]:
    """Return the health warnings about a duplicate node ID."""
    all_reasons = subject.node.overview(subject.now).reasons
    return [reason for reason in all_reasons if reason.startswith("identity")]


# Refuting


@pytest.mark.parametrize("said", [SUSPECTED, DEAD, FORGOTTEN])
def test_node_immediately_refutes_report_of_its_failure_with_next_incarnation(said: int) -> None:
    subject = listening()
    effects = accuse(subject, said) + subject.wait(0.1)
    assert verdict(pushed_rows(effects, SENDER_LINK)[ME]) == (WALL + 1, 0)
    assert subject.own().incarnation == WALL + 1
    assert subject.node.stats.refutations == 1


def test_refutation_is_sent_in_short_form_without_member_details() -> None:
    subject, other = listening(), listening(node_id="other")
    whole = own_row(subject)
    short = pushed_rows(accuse(subject) + subject.wait(0.1), SENDER_LINK)[ME]
    assert len(short["value"]) == SIGNATURE_LENGTH
    # A node that doesn't have the record drops the delta.
    other.receive(SENDER_LINK, exchange("", "rows", entries=[short]))
    assert ME not in other.statuses()
    other.receive(SENDER_LINK, exchange("", "rows", entries=[whole]))
    other.receive(SENDER_LINK, exchange("", "rows", entries=[short]))
    assert other.record(ME).incarnation == subject.own().incarnation


def test_refutation_has_higher_incarnation_than_suspicion() -> None:
    subject = listening()
    deliver_rows(subject, suspicion(record(ME, incarnation=WALL + 1_000)))
    assert subject.own().incarnation == WALL + 1_001


def test_membership_entry_with_incarnation_near_maximum_is_rejected() -> None:
    """Otherwise, the node's next record would be invalid, and it could never join again."""
    subject, greatest = listening(), (2**53 - 1) // 4
    deliver_rows(
        subject, twin(subject, greatest - WALL), suspicion(record("x", incarnation=greatest))
    )
    assert subject.own().incarnation == WALL
    assert subject.statuses() == {"teller": "active"}


def test_node_ignores_failure_report_about_its_earlier_incarnation() -> None:
    subject = listening()
    accuse(subject)
    deliver_rows(subject, suspicion(ME), death(ME), row(ME))
    subject.wait(1.1)
    assert subject.own().incarnation == WALL + 1


@pytest.mark.slow
def test_node_refutes_at_most_once_per_second() -> None:
    subject = listening()
    for _ in range(100):
        accuse(subject)
    subject.wait(0.9)
    assert subject.own().incarnation == WALL + 1
    subject.wait(1.1)
    assert subject.own().incarnation == WALL + 2


def test_refutation_rate_limit_applies_to_leave_announcements_from_node_with_duplicate_id() -> None:
    subject = listening()
    for _ in range(100):
        deliver_rows(subject, twin(subject, left=subject.wall + 60_000))
    assert subject.node.stats.refutations == 1


def test_stopping_node_does_not_refute_suspicion() -> None:
    subject = listening()
    subject.handle(StopRequested())
    assert deliver_rows(subject, suspicion(record(ME, incarnation=WALL + 9))) == []


def test_joining_member_is_told_that_it_is_suspected() -> None:
    subject = listening()
    deliver_rows(subject, suspicion("x"))
    effects = subject.joined(2, "x") + subject.wait(0.1)
    assert verdict(pushed_rows(effects, 2)["x"]) == (WALL, 1)
    assert subject.statuses()["x"] == "active"


# Restarts


def test_node_that_lost_its_database_raises_incarnation_above_value_known_to_peers() -> None:
    """The old row has this node's address, and no duplicate ID is reported."""
    subject = listening()
    effects = deliver_rows(
        subject, twin(subject, by=50, gossip_endpoint=subject.own().gossip_endpoint)
    )
    assert subject.own().incarnation == WALL + 51
    assert notices(effects) == []
    assert reasons(subject) == []


def test_node_announces_incarnation_passed_at_startup() -> None:
    subject = Subject(started=False)
    subject.handle(Started(incarnation=7))
    subject.joined(SENDER_LINK, "a")
    assert verdict(own_row(subject)) == (7, 0)


# Duplicate node IDs


def outdone(subject: Subject) -> list[Effect]:
    """Simulate another node with the same ID, which replaces this node's row twice."""
    deliver_rows(subject, twin(subject))
    return deliver_rows(subject, twin(subject))


def test_health_and_log_report_duplicate_node_id() -> None:
    subject = listening()
    effects = outdone(subject)
    assert notices(effects) == [(NoticeKind.ID_TAKEN, MOVED)]
    [reason] = reasons(subject)
    assert reason.startswith(f"identity: Another node, at {MOVED}, has the same ID as this node")
    assert f"identity: Another node, at {MOVED}, has the same ID" in " ".join(subject.reasons())


def test_nodes_with_duplicate_id_refute_each_other_with_backoff() -> None:
    subject = listening()
    outdone(subject)
    moments = []
    for _ in range(7):
        before = subject.own().incarnation
        while subject.own().incarnation == before:
            subject.wait(0.5)
        moments.append(subject.monotonic)
        deliver_rows(subject, twin(subject))
    waits = [after - before for before, after in pairwise(moments)]
    assert waits == sorted(waits)
    # The delay is capped at a quarter of `cleanup_timeout`, which is one minute.
    assert 14 <= waits[-1] <= 16


def test_duplicate_id_warning_clears_five_minutes_after_other_node_leaves() -> None:
    subject = listening()
    outdone(subject)
    gone = twin(subject, by=5, left=subject.wall + 60_000)
    deliver_rows(subject, gone)
    # The other node's departure resets the backoff, so this node soon refutes the row.
    subject.wait(2.1)
    assert subject.own().incarnation > gone.version // 4
    assert reasons(subject)
    subject.wait(301.0)
    assert reasons(subject) == []


def test_node_joining_with_duplicate_id_is_disconnected_and_reported() -> None:
    subject = listening()
    subject.accept(2)
    effects = subject.receive(2, join(ME, gossip_endpoint=MOVED))
    assert closed(effects) == {2: 4410}
    assert notices(effects) == [(NoticeKind.ID_TAKEN, MOVED)]
    assert ME not in subject.statuses()


def test_peers_cannot_overwrite_membership_entry_that_node_keeps_about_itself() -> None:
    subject = listening()
    key = subject.own().node_key
    deliver_rows(subject, twin(subject))
    accuse(subject, DEAD)
    assert verdict(own_row(subject))[1] == 0
    assert subject.own().node_key == key in own_row(subject)["value"]
