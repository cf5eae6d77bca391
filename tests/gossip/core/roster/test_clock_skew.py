"""Comparing the clock of a node with those of its peers."""

import re

import pytest

from gossip.core.machine.effects import Notice, NoticeKind
from gossip.core.machine.events import DialFailed
from gossip.core.replica.conditions import Absent
from gossip.core.replica.entries import Entry
from tests.support.core.core_harness import Subject, commits, dials, replies
from tests.support.core.frames import WALL, exchange, heartbeat, join
from tests.support.core.member_table import pushed_rows, quiet

YEAR = 365 * 86_400_000


def with_skews(*skews: int | None) -> Subject:
    """Return a node with one peer per clock skew, in milliseconds. None sends no timestamp.

    The first peer sends its time in a heartbeat, as legacy nodes do. The others send theirs in a
    gossip round.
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
    return [reason for reason in subject.reasons() if reason.startswith("clock")]


def differences(subject: Subject) -> list[str]:
    """The differences that the health check reports, such as "2 seconds behind"."""
    return re.findall(r"clock is (.+? (?:ahead|behind))", " ".join(reasons(subject)))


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
        ((2_000,), "2 seconds behind"),
        ((-9_000, 1_000, 2_000, None), "1 second behind"),
        ((-9_000, -5_000, 2_000), "5 seconds ahead"),
    ],
)
def test_health_reports_median_clock_skew_of_peers(
    skews: tuple[int | None, ...], median: str | None
) -> None:
    assert differences(with_skews(*skews)) == ([] if median is None else [median])


@pytest.mark.parametrize(
    ("skews", "off"),
    [
        ((), False),
        # A single peer isn't enough, because its own clock may be the wrong one.
        ((YEAR,), False),
        ((300_000, -300_000, 300_000), False),
        ((300_001, -300_001, 0), True),
        ((300_001, 0), False),
        ((300_001, 300_001, 0, 0), False),
        ((300_001, 300_001, None, None, None), True),
    ],
)
def test_writes_are_refused_if_most_peers_disagree_with_local_clock(
    skews: tuple[int | None, ...], off: bool
) -> None:
    subject = with_skews(*skews)
    assert refused(subject) == off
    assert any("rejects writes" in reason for reason in reasons(subject)) == off


def test_writes_are_accepted_again_once_clock_is_corrected() -> None:
    """The node needs no restart and loses no members, although its clock started a year ahead."""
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
    """Advance time without a gossip round from the peer on link 1."""
    for _ in range(seconds):
        if on_long_frames:
            subject.receive(1, exchange("", "ack", follows=100_000))
        subject.wait(1)


def test_delayed_gossip_round_is_not_reported_as_clock_skew() -> None:
    subject = with_skews(0)
    sent = subject.wall + 5_000
    waited(subject, 17)
    subject.receive(1, exchange("", "round", timestamp=sent))
    assert reasons(subject) == []


def test_saturated_connection_is_not_reported_as_clock_skew() -> None:
    subject = quiet(probe_interval=1.0)
    subject.joined(1, "a")
    sent = subject.wall
    for _ in range(70):
        # Each round is delayed one second more than the previous one.
        waited(subject, 3, on_long_frames=True)
        sent += 2_000
        subject.receive(1, exchange("", "round", timestamp=sent))
        assert reasons(subject) == []


@pytest.mark.parametrize(("step", "rounds"), [(3_000, 1), (-8_000, 1), (-3_000, 13)])
def test_peer_clock_jump_is_reported_immediately_unless_it_resembles_network_delay(
    step: int, rounds: int
) -> None:
    subject = with_skews(0)
    for _ in range(rounds):
        waited(subject, 5)
        subject.receive(1, exchange("", "round", timestamp=subject.wall + step))
    assert differences(subject) == [
        f"{abs(step) // 1000} seconds {'behind' if step > 0 else 'ahead'}"
    ]


def test_peer_clock_skew_is_detected_from_join_timestamp() -> None:
    subject = quiet()
    subject.accept(1)
    subject.receive(1, join("a") | {"timestamp": subject.wall + 2_000})
    assert differences(subject) == ["2 seconds behind"]


def test_local_clock_jump_is_detected_without_new_peer_timestamps() -> None:
    subject = with_skews(0, 0)
    subject.skew = YEAR
    assert refused(subject)


def test_clock_of_disconnected_member_is_ignored() -> None:
    subject = with_skews(YEAR, YEAR)
    subject.lose(2)
    assert not refused(subject)


def test_node_with_slow_clock_timestamps_writes_using_clocks_of_its_peers() -> None:
    subject = with_skews(180_000, 180_000)
    [entry] = commits(subject.begin("k", b"1", lifetime=60_000)[1])
    assert (entry.version, entry.expires_at) == (subject.wall + 180_000, subject.wall + 240_000)


def test_node_with_fast_clock_uses_peer_clocks_to_check_expiry_in_conditional_write() -> None:
    subject = with_skews(-180_000, -180_000)
    subject.hold(Entry("leader", 1, b"1", subject.wall - 120_000))
    [reply] = replies(subject.begin("leader", b"2", Absent())[1])
    assert reply.refused == "condition"


def test_health_reports_size_of_local_clock_error() -> None:
    assert differences(with_skews(-400_000, -400_000)) == ["6.7 minutes ahead"]


@pytest.mark.parametrize(
    ("skews", "expected"),
    [
        (
            (-200_000, -200_000),
            "3.3 minutes ahead of its peers' clocks. Check NTP on this machine.",
        ),
        ((2_500,), "2.5 seconds behind the clock of its peer m1.example:3001. Check NTP on both"),
        ((0, 259_200_000), "3 days behind the clock of its peer m2.example:3001."),
    ],
)
def test_health_explains_size_and_direction_of_clock_difference(skews, expected):
    [reason] = with_skews(*skews).reasons()
    assert reason.startswith(f"clock: This node's clock is {expected}")
    assert "rejects writes" not in reason


@pytest.mark.parametrize("skews", [(YEAR, YEAR), (-YEAR, 0, YEAR)])
def test_health_explains_that_wrong_clock_blocks_writes(skews):
    [reason] = with_skews(*skews).reasons()
    assert "rejects writes" in reason
    assert "5 minutes (GOSSIP_MAX_CLOCK_SKEW)" in reason


def clock_warnings(subject, skew, seconds):
    """Keep the clock of the peer on link 1 ahead by `skew`, and return the logged warnings."""
    effects = []
    for _ in range(seconds):
        effects += subject.receive(1, exchange("", "round", timestamp=subject.wall + skew))
        effects += subject.wait(1)
    notices = (effect for effect in effects if isinstance(effect, Notice))
    return [notice.detail for notice in notices if notice.kind is NoticeKind.CLOCK_DIFFERS]


@pytest.mark.slow
def test_wrong_clock_is_logged_once_per_hour():
    subject = with_skews(0)
    assert clock_warnings(subject, 0, 30) == []
    [detail] = clock_warnings(subject, 3_000, 12)
    assert subject.reasons() == (f"clock: {detail}",)
    assert clock_warnings(subject, 3_000, 3_500) == []
    assert clock_warnings(subject, 3_000, 200) == [detail]


def test_much_larger_clock_difference_is_logged_without_waiting_for_next_hour():
    subject = with_skews(0)
    assert len(clock_warnings(subject, 3_000, 12)) == 1
    [detail] = clock_warnings(subject, YEAR, 12)
    assert "365 days" in detail


def test_brief_clock_difference_is_not_logged():
    subject = with_skews(0)
    assert clock_warnings(subject, 60_000, 4) + clock_warnings(subject, 0, 30) == []


def test_number_of_stored_clock_samples_per_peer_is_limited() -> None:
    subject = with_skews(0)
    for _ in range(100):
        subject.wait(0.01)
        subject.receive(1, exchange("", "round", timestamp=WALL))
    assert len(subject.node._context.links.get(1).timing.clocks) < 20


def test_timestamps_delayed_by_long_lasting_congestion_cause_no_clock_skew_warning() -> None:
    subject = quiet(probe_interval=1.0)
    subject.joined(1, "a")
    for _ in range(30):
        waited(subject, 3, on_long_frames=True)
        subject.receive(1, exchange("", "round", timestamp=subject.wall - 2_000))
    assert reasons(subject) == []


def test_suspicion_expiry_does_not_overflow_when_peer_sends_maximum_timestamp() -> None:
    largest = 2**53 - 1
    subject = with_skews(0, 0)
    subject.receive(1, heartbeat("m1", timestamp=largest))
    effects = subject.lose(2) + subject.wait(0.3)
    for url in dials(effects):
        effects += subject.handle(DialFailed(url, refused=True))
    effects += subject.wait(0.3)
    assert subject.wall < pushed_rows(effects, 1)["m2"]["expiresAt"] <= largest


def joined_with_skew(skew):
    subject = quiet(max_clock_skew=2.0)
    for link in 1, 2:
        subject.accept(link)
        subject.receive(link, join(f"m{link}") | {"timestamp": subject.wall + skew})
    return subject


@pytest.mark.parametrize(("skew", "reported"), [(0, False), (-5_000, True)])
def test_late_join_counts_as_clock_skew_only_if_next_frame_confirms_skew(skew, reported):
    # A peer's `join` waits in a web process while the worker restarts.
    subject = joined_with_skew(-5_000)
    assert not reasons(subject)
    assert not refused(subject)
    subject.receive(1, heartbeat("m1", timestamp=subject.wall + skew))
    assert bool(reasons(subject)) == reported


@pytest.mark.parametrize("skew", [5_000, -60_000])
def test_join_shows_clock_skew_that_no_delay_explains(skew):
    assert reasons(joined_with_skew(skew))


def test_late_join_does_not_replace_clock_sample_from_another_connection():
    subject = with_skews(0)
    subject.accept(2)
    subject.receive(2, join("m1") | {"timestamp": subject.wall - 5_000})
    assert not reasons(subject)
