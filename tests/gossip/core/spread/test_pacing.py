"""Tests for the rate limit on pushes, measured by the frames that a peer receives."""

import pytest

from gossip.core.limits import Limits
from gossip.core.machine.effects import Effect
from gossip.core.machine.events import LinkId, LinkWritable
from tests.support.core.core_harness import Subject, pushed, pushes
from tests.support.core.member_table import linked

pytestmark = pytest.mark.slow

SMALL, LARGE = 19, 49


def write(subject: Subject, key: str, commit: float) -> list[Effect]:
    """Write a key, and let its commit take `commit` seconds."""
    request, effects = subject.begin(key, b"1")
    return effects + subject.wait(commit) + subject.commit(request)


def stream(subject: Subject, commits: list[float], pause: float = 0.0) -> list[Effect]:
    effects = []
    for number, commit in enumerate(commits):
        effects += subject.wait(pause) + write(subject, f"k{number}", commit)
    return effects


def frames(effects: list[Effect]) -> int:
    return len(pushes(effects, 1))


@pytest.mark.parametrize("commits", [[0.1] * 60, [0.1, 0.1, 0.002] * 20])
def test_infrequent_writes_are_batched_in_large_cluster_if_commits_are_slow(
    commits: list[float],
) -> None:
    subject = linked(LARGE)
    effects = stream(subject, commits, pause=0.2) + subject.wait(2.0)
    assert len(pushed(effects, 1)) == 60
    assert frames(effects) <= 20


@pytest.mark.parametrize(("peers", "commit"), [(LARGE, 0.005), (SMALL, 0.1)])
def test_no_batching_with_fast_commits_or_small_cluster(peers: int, commit: float) -> None:
    assert frames(stream(linked(peers), [commit] * 60, pause=0.2)) == 60


def test_short_burst_is_not_delayed_even_with_slow_commits() -> None:
    assert frames(stream(linked(LARGE), [1.0, 0.1, 0.1, 0.1, 0.1])) == 5


@pytest.mark.parametrize(("commit", "longest"), [(0.005, 0.2), (0.05, 1.0), (0.5, 2.0)])
def test_flushing_push_queue_early_many_times_does_not_build_up_delay_for_next_write(
    commit: float, longest: float
) -> None:
    subject = linked(LARGE)
    for number in range(20):
        write(subject, f"k{number}", commit)
        subject.handle(LinkWritable(LinkId(2)))
    assert pushed(subject.write("last", b"1"), 1) == []
    assert pushed(subject.wait(longest + 0.001), 1) == ["last"]


@pytest.mark.parametrize(("rest", "longest"), [(0.0, 0.4), (5.0, 0.2)])
def test_single_slow_commit_at_most_doubles_push_delay(rest: float, longest: float) -> None:
    subject = linked(LARGE)
    stream(subject, [0.002] * 20 + [0.15])
    subject.wait(rest)
    for number in range(10):
        effects = stream(subject, [0.002] * 10) + write(subject, f"last{number}", 0.002)
        assert f"last{number}" in pushed(effects + subject.wait(longest + 0.001), 1)


def test_empty_flush_does_not_reset_rate_limit() -> None:
    subject = linked(LARGE)
    stream(subject, [0.005] * 20)
    for _ in range(2):
        subject.handle(LinkWritable(LinkId(2)))
    assert pushed(write(subject, "next", 0.005), 1) == []


def test_pushes_are_no_longer_delayed_once_commits_are_fast_again() -> None:
    subject = linked(LARGE)
    stream(subject, [0.1] * 20 + [0.002] * 40, pause=0.25)
    assert frames(stream(subject, [0.002] * 10, pause=0.25)) == 10


def test_full_frame_is_sent_despite_rate_limit() -> None:
    subject = linked(LARGE)
    stream(subject, [0.1] * 10)
    value = b'"%s"' % (b"x" * (Limits().frame_sent // 2))
    assert pushed(subject.write("half", value), 1) == []
    assert pushed(subject.write("full", value), 1)[-2:] == ["half", "full"]


def test_rapid_writes_to_two_peers_are_not_delayed() -> None:
    assert frames(stream(linked(2), [0.01] * 60)) == 60


def test_rapid_writes_in_small_cluster_are_batched_with_short_delay() -> None:
    subject = linked(SMALL)
    effects = stream(subject, [0.005] * 60) + subject.wait(0.051)
    assert len(pushed(effects, 1)) == 60
    assert frames(effects) <= 13
