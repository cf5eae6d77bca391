"""Comparing the clock of a node with those of its peers."""

import pytest

from gossip.core.events import DialFailed
from gossip.core.replica.conditions import Absent
from gossip.core.replica.entries import Entry
from tests.support.core import Subject, commits, dials, replies
from tests.support.frames import WALL, exchange, heartbeat, join
from tests.support.members import pushed_rows, quiet

YEAR = 365 * 86_400_000


def with_skews(*skews: int | None) -> Subject:
    """A node with a peer for each skew; those with None do not tell their time.

    The first one tells it in a heartbeat, as legacy nodes do, and the others in a round.
    """
    subject = quiet(max_clock_skew=300.0)
    for link, skew in enumerate(skews, 1):
        subject.accept(link)
        subject.receive(link, join(f"m{link}") | {"timestamp": None})
        if skew is not None:
            now = subject.wall + skew
            beat = heartbeat("m1", timestamp=now)
            subject.receive(link, beat if link == 1 else exchange("", "round", timestamp=now))
    return subject


def reasons(subject: Subject) -> list[str]:
    """The health reasons about the clock."""
    all_reasons = subject.node.overview(subject.now).reasons
    return [reason for reason in all_reasons if reason.startswith("clock")]


def refused(subject: Subject) -> bool:
    """Whether a local write is refused because of the clock."""
    answers = replies(subject.begin("k", b"1")[1])
    return [answer.refused for answer in answers] == ["clock"]


@pytest.mark.parametrize(
    ("skews", "median"),
    [
        ((), None),
        ((None,), None),
        ((900,), None),
        ((2_000,), "+2.0"),
        ((-9_000, 1_000, 2_000, None), "+1.0"),
        ((-9_000, -5_000, 2_000), "-5.0"),
    ],
)
def test_health_reports_the_median_skew_of_the_peers(
    skews: tuple[int | None, ...], median: str | None
) -> None:
    expected = [] if median is None else [f"clock: peers are {median} s from ours in the median"]
    assert reasons(with_skews(*skews)) == expected


@pytest.mark.parametrize(
    ("skews", "off"),
    [
        ((), False),
        # A single peer may itself be wrong.
        ((YEAR,), False),
        ((300_000, -300_000, 300_000), False),
        ((300_001, -300_001, 0), True),
        ((300_001, 0), False),
        ((300_001, 300_001, 0, 0), False),
        ((300_001, 300_001, None, None, None), True),
    ],
)
def test_writes_are_refused_if_most_peers_disagree_with_our_clock(
    skews: tuple[int | None, ...], off: bool
) -> None:
    subject = with_skews(*skews)
    assert refused(subject) == off
    assert any("local writes are refused" in reason for reason in reasons(subject)) == off


def test_a_node_writes_again_as_soon_as_its_clock_is_corrected() -> None:
    """It needs no restart and loses no member, although its clock started a year ahead."""
    subject = with_skews(-YEAR, -YEAR)
    assert refused(subject)
    subject.skew = -YEAR
    for link in (1, 2):
        subject.receive(link, exchange("", "round", timestamp=subject.wall))
    assert not refused(subject)
    assert reasons(subject) == []
    assert set(subject.statuses().values()) == {"active"}
    assert subject.wall == WALL - YEAR


def waited(subject: Subject, seconds: int, *, on_long_frames: bool = False) -> None:
    """Let time pass in which no round of the peer on link 1 arrives."""
    for _ in range(seconds):
        if on_long_frames:
            subject.receive(1, exchange("", "ack", follows=100_000))
        subject.wait(1)


def test_a_round_that_was_delayed_blames_no_clock() -> None:
    subject = with_skews(0)
    sent = subject.wall + 5_000
    waited(subject, 17)
    subject.receive(1, exchange("", "round", timestamp=sent))
    assert reasons(subject) == []


def test_a_line_that_stays_full_blames_no_clock() -> None:
    subject = quiet(probe_interval=1.0)
    subject.joined(1, "a")
    sent = subject.wall
    for _ in range(70):
        # Each round waits longer than the one before.
        waited(subject, 3, on_long_frames=True)
        sent += 2_000
        subject.receive(1, exchange("", "round", timestamp=sent))
        assert reasons(subject) == []


@pytest.mark.parametrize(("step", "rounds"), [(3_000, 1), (-8_000, 1), (-3_000, 13)])
def test_a_step_of_a_peers_clock_shows_at_once_or_in_a_minute_if_it_looks_like_delay(
    step: int, rounds: int
) -> None:
    subject = with_skews(0)
    for _ in range(rounds):
        waited(subject, 5)
        subject.receive(1, exchange("", "round", timestamp=subject.wall + step))
    assert reasons(subject) == [f"clock: peers are {step / 1000:+.1f} s from ours in the median"]


def test_a_node_knows_the_clock_of_a_peer_from_its_join_on() -> None:
    subject = quiet()
    subject.accept(1)
    subject.receive(1, join("a") | {"timestamp": subject.wall + 2_000})
    assert reasons(subject) == ["clock: peers are +2.0 s from ours in the median"]


def test_a_step_of_our_clock_is_noticed_before_any_peer_speaks_again() -> None:
    subject = with_skews(0, 0)
    subject.skew = YEAR
    assert refused(subject)


def test_the_clock_of_a_member_that_is_gone_does_not_count() -> None:
    subject = with_skews(YEAR, YEAR)
    subject.lose(2)
    assert not refused(subject)


def test_a_slow_node_stamps_its_writes_with_the_time_of_most() -> None:
    subject = with_skews(180_000, 180_000)
    [entry] = commits(subject.begin("k", b"1", lifetime=60_000)[1])
    assert (entry.version, entry.expires_at) == (subject.wall + 180_000, subject.wall + 240_000)


def test_a_fast_node_gives_no_lease_away_that_most_clocks_call_held() -> None:
    subject = with_skews(-180_000, -180_000)
    subject.hold(Entry("leader", 1, b"1", subject.wall - 120_000))
    [reply] = replies(subject.begin("leader", b"2", Absent())[1])
    assert reply.refused == "condition"


def test_health_says_by_how_much_our_clock_is_off() -> None:
    [reason] = reasons(with_skews(-400_000, -400_000))
    assert reason.startswith("clock: +400.0 s off")


def test_a_flood_of_rounds_leaves_few_readings() -> None:
    subject = with_skews(0)
    for _ in range(100):
        subject.wait(0.01)
        subject.receive(1, exchange("", "round", timestamp=WALL))
    assert len(subject.node._context.links.get(1).timing.clocks) < 20


def test_a_reading_counts_for_as_long_as_later_ones_wait_on_a_full_line() -> None:
    subject = quiet(probe_interval=1.0)
    subject.joined(1, "a")
    for _ in range(30):
        waited(subject, 3, on_long_frames=True)
        subject.receive(1, exchange("", "round", timestamp=subject.wall - 2_000))
    assert reasons(subject) == []


def test_suspicion_has_valid_expiry_when_peer_reports_largest_timestamp() -> None:
    largest = 2**53 - 1
    subject = with_skews(0, 0)
    subject.receive(1, heartbeat("m1", timestamp=largest))
    effects = subject.lose(2) + subject.wait(0.3)
    for url in dials(effects):
        effects += subject.handle(DialFailed(url, refused=True))
    effects += subject.wait(0.3)
    assert subject.wall < pushed_rows(effects, 1)["m2"]["expiresAt"] <= largest
