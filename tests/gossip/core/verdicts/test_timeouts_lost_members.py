"""A lost member is forgotten after three days, even if this node restarts in the meantime.

A stored member whose three days have already passed at startup is called *overdue*.
"""

from collections import Counter
from collections.abc import Iterable
from typing import Any

import pytest
from msgspec.structs import replace

from gossip.core.machine.effects import Effect, StorePeer
from gossip.core.machine.events import DialFailed, Started
from gossip.core.members.record import PeerRecord
from gossip.core.replica.entries import Entry
from gossip.core.verdicts.timeouts import MIN_SEARCH_TIME
from gossip.core.wire.encoding import encode_entry
from tests.support.core.core_handshake import rules
from tests.support.core.core_harness import BOOTSTRAP, Subject, dials, forgotten
from tests.support.core.frames import WALL, endpoint, heartbeat, record, row
from tests.support.core.member_table import DAY, MINUTE, death, quiet, suspicion

HOUR = 60 * MINUTE
YEAR = 365 * DAY


def kept(member: Entry, last_seen: int = WALL) -> PeerRecord:
    """Return the record that a node would have stored on disk for this member row."""
    return replace(record(member.key), last_seen=last_seen, row=encode_entry(member).decode())


def restarted(
    peers: Iterable[PeerRecord], after: int, **changes: Any
) -> tuple[Subject, list[Effect]]:
    """Start a node with these stored peers, and its clock `after` milliseconds past `WALL`."""
    subject = quiet(started=False, **changes)
    subject.skew = after
    return subject, subject.handle(Started(WALL, tuple(peers)))


def alone(subject: Subject, effects: list[Effect], seconds: float) -> list[Effect]:
    """Advance time while refusing every dial. Return `effects` and all later effects."""
    seen, end = list(effects), subject.monotonic + seconds
    while dials(effects) or subject.monotonic < end:
        refused = [DialFailed(url, refused=True) for url in dials(effects)]
        effects = [each for event in refused for each in subject.handle(event)]
        if subject.monotonic < end:
            effects += subject.wait(1.0)
        seen += effects
    return seen


def disk(effects: Iterable[Effect]) -> list[PeerRecord]:
    """Return the most recently stored record of each member."""
    peers = (effect.peer for effect in effects if isinstance(effect, StorePeer))
    return list({peer.node_id: peer for peer in peers}.values())


@pytest.mark.parametrize("member", [suspicion("x"), death("x", WALL + 3 * DAY)], ids=["1", "2"])
def test_lost_member_is_listed_for_three_days_across_restarts(member: Entry) -> None:
    assert "x" in restarted([kept(member)], 3 * DAY - MINUTE)[0].statuses()
    assert restarted([kept(member)], 3 * DAY + MINUTE)[0].statuses() == {}


@pytest.mark.slow
def test_expired_stored_member_is_dialed_for_one_hour_then_forgotten() -> None:
    subject, effects = restarted([kept(death("x"))], YEAR)
    assert not forgotten(alone(subject, effects, MIN_SEARCH_TIME - 30))
    last = alone(subject, [], 32)
    assert endpoint("x") in dials(last)
    assert forgotten(last) == ["x"]
    assert not dials(subject.wait(60))


def test_expired_stored_member_is_still_dialed_after_another_peer_joins() -> None:
    subject, effects = restarted([kept(death("x"))], YEAR)
    subject.joined(1, "a")
    alone(subject, effects, 60)
    assert endpoint("x") in dials(alone(subject, [], 30))


@pytest.mark.slow
def test_expired_stored_member_that_rejoins_is_not_forgotten() -> None:
    subject, effects = restarted([kept(death("x"))], YEAR)
    alone(subject, effects, MIN_SEARCH_TIME - 30)
    subject.joined(1, "x", incarnation=WALL + 1)
    assert not forgotten(alone(subject, [], 60))
    assert subject.statuses() == {"x": "active"}


@pytest.mark.slow
def test_hundreds_of_expired_stored_members_are_all_dialed_before_being_forgotten() -> None:
    ids = [f"n{number}" for number in range(300)]
    # At this rate, dialing each member once takes longer than `MIN_SEARCH_TIME`.
    subject, effects = restarted((kept(death(each)) for each in ids), YEAR, dial_rate=0.07)
    effects = alone(subject, effects, MIN_SEARCH_TIME + 500)
    assert sorted(forgotten(effects)) == sorted(ids)
    tries = Counter(dials(effects))
    assert tries.keys() == set(map(endpoint, ids))
    assert max(tries.values()) < 50


@pytest.mark.slow
@pytest.mark.parametrize(("left", "listed"), [(MINUTE, HOUR), (HOUR + MINUTE, HOUR + MINUTE)])
def test_restarted_node_without_peers_remembers_lost_member_for_at_least_one_hour(
    left: int, listed: int
) -> None:
    subject, _ = restarted([kept(death("x", WALL + left))], 0)
    assert not forgotten(subject.wait(listed / 1000 - 2))
    assert forgotten(subject.wait(4)) == ["x"]


@pytest.mark.slow
def test_clock_jump_does_not_make_lone_node_forget_lost_member_early() -> None:
    subject, _ = restarted([kept(death("x", WALL + DAY))], 0)
    subject.skew = YEAR
    subject.wait(MIN_SEARCH_TIME + 5)
    assert subject.statuses() == {"x": "lost"}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("member", "start"),
    [(row("x"), YEAR), (row("x"), -YEAR), (death("x"), -YEAR)],
    ids=["healthy-long-ago", "healthy-by-a-later-clock", "lost-by-a-later-clock"],
)
def test_further_restarts_do_not_extend_three_day_retention_of_missing_member(
    member: Entry, start: int
) -> None:
    subject, _ = restarted([kept(member)], start)
    assert not disk(subject.wait(MIN_SEARCH_TIME - 2))
    effects = subject.wait(60)
    assert subject.statuses() == {"x": "lost"}
    assert sum(isinstance(effect, StorePeer) for effect in effects) == 1
    assert restarted(disk(effects), start + 3 * DAY - MINUTE)[0].statuses() == {"x": "lost"}
    assert restarted(disk(effects), start + 3 * DAY + MINUTE)[0].statuses() == {}


def test_legacy_node_is_forgotten_three_days_after_its_last_message() -> None:
    subject = quiet()
    effects = subject.legacy(1, "p")
    subject.skew = 10 * DAY
    for _ in range(3):
        effects += subject.receive(1, heartbeat("p", timestamp=subject.wall))
    assert sum(isinstance(effect, StorePeer) for effect in effects) == 2
    assert restarted(disk(effects), 13 * DAY - MINUTE)[0].statuses() == {"p": "lost"}
    assert restarted(disk(effects), 13 * DAY + MINUTE)[0].statuses() == {}


def test_suspicion_does_not_expire_in_first_ten_seconds_after_start() -> None:
    subject, _ = restarted([kept(suspicion("x"))], after=MINUTE - 2_000)
    subject.wait(9)
    assert subject.statuses() == {"x": "suspected"}
    subject.wait(3)
    assert subject.statuses() == {"x": "lost"}


def test_stored_member_with_own_node_id_is_not_listed() -> None:
    assert restarted([kept(suspicion("x"))], 0, node_id="x")[0].statuses() == {}


def test_stored_member_that_left_long_ago_is_forgotten_immediately() -> None:
    _, effects = restarted([kept(death(record("x", left=WALL + DAY)))], YEAR)
    assert forgotten(effects) == ["x"]


def test_expired_stored_member_missing_from_members_file_is_forgotten_immediately() -> None:
    subject = quiet(started=False)
    subject.skew = YEAR
    subject.node._context.rules = rules(members=frozenset({("a", record("a").node_key)}))
    assert forgotten(subject.handle(Started(WALL, (kept(death("x")),)))) == ["x"]


def test_expired_stored_members_are_dialed_less_often_than_bootstrap_peer() -> None:
    members = [kept(death(f"n{number}")) for number in range(20)]
    subject, effects = restarted(members, YEAR, bootstrap=(BOOTSTRAP,))
    tries = Counter(dials(alone(subject, effects, 300)))
    assert tries[BOOTSTRAP] > 3 * tries[endpoint("n0")] > 0
