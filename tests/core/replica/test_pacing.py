"""How long the writes of a stream wait, judged by the frames that a peer gets."""

import pytest

from gossip.core.effects import Effect
from gossip.core.events import LinkId, LinkWritable
from gossip.core.limits import Limits
from tests.core.members.test_large import linked
from tests.support.core import Subject, pushed, pushes

SMALL, LARGE = 19, 49


def write(subject: Subject, key: str, commit: float) -> list[Effect]:
    """Write a key whose commit takes so many seconds."""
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
def test_slow_commits_make_even_a_slow_stream_share_frames(commits: list[float]) -> None:
    subject = linked(LARGE)
    effects = stream(subject, commits, pause=0.2) + subject.wait(2.0)
    assert len(pushed(effects, 1)) == 60
    assert frames(effects) <= 20


@pytest.mark.parametrize(("peers", "commit"), [(LARGE, 0.005), (SMALL, 0.1)])
def test_it_does_not_wait_with_fast_commits_or_few_members(peers: int, commit: float) -> None:
    assert frames(stream(linked(peers), [commit] * 60, pause=0.2)) == 60


def test_a_few_writes_do_not_wait_however_slow_their_commits_are() -> None:
    assert frames(stream(linked(LARGE), [1.0, 0.1, 0.1, 0.1, 0.1])) == 5


@pytest.mark.parametrize(("commit", "longest"), [(0.005, 0.2), (0.05, 1.0), (0.5, 2.0)])
def test_the_wait_has_a_bound_even_after_early_flushes(commit: float, longest: float) -> None:
    subject = linked(LARGE)
    for number in range(20):
        write(subject, f"k{number}", commit)
        subject.handle(LinkWritable(LinkId(2)))
    assert pushed(subject.write("last", b"1"), 1) == []
    assert pushed(subject.wait(longest + 0.001), 1) == ["last"]


@pytest.mark.parametrize(("rest", "longest"), [(0.0, 0.4), (5.0, 0.2)])
def test_one_slow_commit_delays_a_stream_little(rest: float, longest: float) -> None:
    subject = linked(LARGE)
    stream(subject, [0.002] * 20 + [0.15])
    subject.wait(rest)
    for number in range(10):
        effects = stream(subject, [0.002] * 10) + write(subject, f"last{number}", 0.002)
        assert f"last{number}" in pushed(effects + subject.wait(longest + 0.001), 1)


def test_a_flush_of_nothing_does_not_lift_the_limit() -> None:
    subject = linked(LARGE)
    stream(subject, [0.005] * 20)
    for _ in range(2):
        subject.handle(LinkWritable(LinkId(2)))
    assert pushed(write(subject, "next", 0.005), 1) == []


def test_writes_stop_waiting_when_commits_are_fast_again() -> None:
    subject = linked(LARGE)
    stream(subject, [0.1] * 20 + [0.002] * 40, pause=0.25)
    assert frames(stream(subject, [0.002] * 10, pause=0.25)) == 10


def test_a_full_frame_does_not_wait() -> None:
    subject = linked(LARGE)
    stream(subject, [0.1] * 10)
    value = b'"%s"' % (b"x" * (Limits().frame_sent // 2))
    assert pushed(subject.write("half", value), 1) == []
    assert pushed(subject.write("full", value), 1)[-2:] == ["half", "full"]


def test_a_fast_stream_to_a_few_peers_does_not_wait() -> None:
    assert frames(stream(linked(2), [0.01] * 60)) == 60


def test_a_fast_stream_in_a_small_cluster_shares_frames_and_waits_little() -> None:
    subject = linked(SMALL)
    effects = stream(subject, [0.005] * 60) + subject.wait(0.051)
    assert len(pushed(effects, 1)) == 60
    assert frames(effects) <= 13
