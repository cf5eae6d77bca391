"""Heartbeats between native nodes: when they are sent, and how they are counted."""

from collections import Counter
from itertools import pairwise

import pytest

from gossip.core.machine.effects import Send
from gossip.core.machine.events import LinkBlocked, LinkId
from tests.support.core.core_harness import Subject, kinds
from tests.support.core.frames import exchange, message

PATIENT = {"suspicion_timeout": 1e6}
"""Settings that disable the idle timeout, because the peers in these tests never send anything."""


def heartbeat_times(subject: Subject, seconds: float) -> dict[int, list[float]]:
    """Advance the clock, and return the times at which heartbeats were sent on each link."""
    times: dict[int, list[float]] = {}
    for _ in range(round(seconds * 10)):
        for effect in subject.wait(0.1):
            if isinstance(effect, Send) and effect.frame.startswith(b'{"type":"heartbeat"'):
                for link in effect.links:
                    times.setdefault(link, []).append(subject.monotonic)
    return times


def with_peers(count: int, **settings: float) -> Subject:
    subject = Subject(**PATIENT, **settings)
    for link in range(1, count + 1):
        subject.joined(link, f"peer-{link}", heartbeat=10_000)
    return subject


@pytest.mark.parametrize("interval", [0.3, 1.0, 10.0])
def test_each_peer_receives_one_heartbeat_per_interval(interval: float) -> None:
    times = heartbeat_times(with_peers(12, heartbeat_interval=interval), 3 * interval)
    assert {link: len(each) for link, each in times.items()} == dict.fromkeys(range(1, 13), 3)


def test_heartbeats_are_spread_evenly_over_interval() -> None:
    times = heartbeat_times(with_peers(30), 10)
    assert list(Counter(time for [time] in times.values()).values()) == [3] * 10


def test_opening_and_closing_links_does_not_delay_heartbeats_to_other_peers() -> None:
    subject = with_peers(12)
    before = heartbeat_times(subject, 15)
    subject.lose(1)
    subject.joined(13, "newcomer", heartbeat=10_000)
    after = heartbeat_times(subject, 15)
    for link in range(2, 13):
        gaps = [later - earlier for earlier, later in pairwise(before[link] + after[link])]
        assert gaps == pytest.approx([10, 10], abs=0.11)
    assert 13 in after


def test_heartbeat_timer_fires_together_with_periodic_health_check_by_default() -> None:
    subject = with_peers(3)
    for _ in range(20):
        subject.wait(1.0)
        assert subject.timers["heartbeat"].at == pytest.approx(subject.timers["tick"].at, abs=1e-6)


def test_blocked_link_receives_no_heartbeats() -> None:
    subject = with_peers(2)
    subject.handle(LinkBlocked(LinkId(1)))
    assert heartbeat_times(subject, 10).keys() == {2}


@pytest.mark.parametrize(
    ("announced", "pings"),
    [(20_000, 1), (10_000, 0), (5_000, 0)],
    ids=["longer interval", "same interval", "shorter interval"],
)
def test_peer_is_pinged_only_if_its_heartbeat_interval_is_longer_than_ours(
    announced: int, pings: int
) -> None:
    subject = Subject(**PATIENT)
    subject.joined(1, "a", heartbeat=announced)
    assert kinds(subject.wait(10), 1).count("ping") == pings


def test_heartbeat_count_of_peer_ignores_messages_other_than_heartbeats() -> None:
    subject = with_peers(1)
    subject.wait(10)
    subject.receive(1, exchange("peer-1", "round", timestamp=subject.wall))
    subject.receive(1, exchange("peer-1", "ack"))
    assert subject.node.members()[0].heartbeat_count == 0
    subject.receive(1, message("heartbeat", "peer-1", {}, 0))
    assert subject.node.members()[0].heartbeat_count == 1


def test_heartbeat_count_of_peer_with_longer_interval_increases_only_when_it_responds() -> None:
    subject = Subject(**PATIENT)
    subject.joined(1, "a", heartbeat=60_000)
    subject.wait(20)
    assert subject.node.members()[0].heartbeat_count == 0
    for _ in range(2):
        subject.receive(1, exchange("a", "ack"))
        assert subject.node.members()[0].heartbeat_count == 1


def test_own_heartbeat_count_stays_zero_without_peers() -> None:
    subject = Subject(**PATIENT)
    subject.wait(30)
    assert subject.node.overview(subject.now).heartbeats_sent == 0
    subject.joined(1, "a", heartbeat=10_000)
    sent = kinds(subject.wait(30), 1).count("heartbeat")
    assert subject.node.overview(subject.now).heartbeats_sent == sent == 3
