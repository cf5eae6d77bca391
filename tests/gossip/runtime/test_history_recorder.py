"""Which events the history of a node records, and which it leaves out."""

from collections import Counter

import msgspec
import pytest

from gossip.core.machine.effects import Notice, NoticeKind
from gossip.core.machine.events import Instant
from gossip.core.members.record import PeerRecord
from gossip.core.stats import Overview, Stats
from gossip.runtime import history_recorder
from gossip.runtime.history import SAMPLE, History, Sample
from gossip.runtime.history_recorder import (
    JOIN_WINDOW,
    NOTICES_PER_HOUR,
    TAG_CHANGES_PER_HOUR,
    Recorder,
)
from gossip.runtime.instruments import Histogram, Vitals
from tests.support.fakes.runtime_fakes import overview, vitals

JOINED = Notice(NoticeKind.PEER_JOINED, "0xa", "ws://a/ws", "node1")


class Clock:
    """Fake monotonic, wall and uptime clocks, which a test can advance by different amounts."""

    def __init__(self) -> None:
        self.now = Instant(100.0, 1_000_000)
        self.up = 100.0

    def __call__(self) -> Instant:
        return self.now

    def wait(self, seconds: float, wall: float | None = None, up: float | None = None) -> Instant:
        passed = seconds if wall is None else wall
        self.now = Instant(self.now.monotonic + seconds, self.now.wall + round(passed * 1000))
        self.up += seconds if up is None else up
        return self.now


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> Clock:
    clock = Clock()
    monkeypatch.setattr(history_recorder, "instant", clock)
    monkeypatch.setattr(history_recorder, "uptime", lambda: clock.up)
    return clock


@pytest.fixture
def recorder(clock: Clock) -> Recorder:
    """A recorder whose `JOIN_WINDOW` has passed, so that each join is recorded separately."""
    recorder = Recorder(History(lambda _: None))
    recorder.begin("0.1.0")
    recorder.poll(clock.wait(JOIN_WINDOW), ())
    return recorder


def recorded(recorder: Recorder) -> list[tuple[str, str, str]]:
    """Return all records but the start, the oldest first."""
    records = recorder.history.page()[::-1]
    return [(each.kind, each.subject, each.detail) for each in records if each.kind != "started"]


def test_notice_is_recorded_with_member_name(recorder: Recorder) -> None:
    recorder.on_notice(JOINED)
    assert recorded(recorder) == [("peer_joined", "0xa", "ws://a/ws")]
    assert recorder.history.page(limit=1)[0].name == "node1"


def test_unresponsive_bootstrap_peer_is_not_recorded(recorder: Recorder) -> None:
    recorder.on_notice(Notice(NoticeKind.BOOTSTRAP_SILENT, "ws://a/ws", "connection refused"))
    assert recorded(recorder) == []


def test_joins_just_after_startup_are_counted_in_one_record(clock: Clock) -> None:
    recorder = Recorder(History(lambda _: None))
    recorder.begin("0.1.0")
    for number in (*range(999), 0):
        recorder.on_notice(Notice(JOINED.kind, f"node{number}", JOINED.detail))
    recorder.poll(clock.wait(5.0), ())
    assert recorded(recorder) == []
    recorder.poll(clock.wait(5.0), ())
    recorder.poll(clock.wait(5.0), ())
    assert recorded(recorder) == [("met", "", "999")]


def test_start_record_mentions_previous_unclean_shutdown(clock: Clock) -> None:
    history = History(lambda _: None)
    details = []
    for stopped in (True, False, True):
        recorder = Recorder(history)
        recorder.begin("0.1.0")
        details.append(history.page(limit=1)[0].detail)
        if stopped:
            recorder.end()
    assert details == ["", "", "the previous run didn't shut down cleanly"]


def test_start_and_end_of_health_problem_are_recorded(recorder: Recorder, clock: Clock) -> None:
    for reasons in (("clock: 2 s",), ("clock: 3 s",), ("lost: node3 since …",), ()):
        recorder.poll(clock.wait(5.0), reasons)
    assert recorded(recorder) == [
        ("trouble", "clock", "clock: 2 s"),
        ("trouble_over", "clock", ""),
        ("trouble_over", "lost", ""),
    ]


@pytest.mark.parametrize(
    ("monotonic", "up"), [(47.0, 47.0), (5.0, 47.0)], ids=["stopped", "asleep"]
)
def test_paused_process_or_suspended_machine_is_recorded_as_pause(
    recorder: Recorder, clock: Clock, monotonic: float, up: float
) -> None:
    recorder.poll(clock.wait(monotonic, up=up), ())
    recorder.poll(clock.wait(5.0), ())
    assert recorded(recorder) == [("paused", "", "42")]


def test_wall_clock_jump_is_not_recorded_as_pause(recorder: Recorder, clock: Clock) -> None:
    recorder.poll(clock.wait(5.0, wall=3_600.0), ())
    assert recorded(recorder) == []


def test_recorded_notices_are_limited_per_kind_and_hour(recorder: Recorder, clock: Clock) -> None:
    for _ in range(3 * NOTICES_PER_HOUR):
        recorder.on_notice(Notice(NoticeKind.LINK_FAULTED, "not joined", "size"))
    assert len(recorded(recorder)) == NOTICES_PER_HOUR
    recorder.on_notice(JOINED)
    clock.wait(3_600.0)
    recorder.on_notice(Notice(NoticeKind.LINK_FAULTED, "not joined", "size"))
    assert len(recorded(recorder)) == NOTICES_PER_HOUR + 2


def test_number_of_tag_changes_recorded_per_hour_is_limited(recorder: Recorder) -> None:
    for _ in range(TAG_CHANGES_PER_HOUR + 1):
        recorder.on_notice(Notice(NoticeKind.PEER_UPDATED, "0xa", "load=3"))
    assert len(recorded(recorder)) == TAG_CHANGES_PER_HOUR


def figures(commits: Histogram, stats: Stats) -> tuple[Overview, Vitals]:
    seen = overview(PeerRecord(node_id="me"), live=7, total=9, active=4, stats=stats)
    return seen, vitals(commits)


def test_sample_contains_rates_and_percentiles_for_last_minute(
    recorder: Recorder, clock: Clock
) -> None:
    commits, stats = Histogram(), Stats(writes=10, messages_received=5)
    commits.observe(4.0)
    recorder.sample(clock.now, *figures(commits, stats))
    stats.writes, stats.messages_received = 130, 35
    for _ in range(120):
        commits.observe(0.002)
    recorder.sample(clock.wait(60.0), *figures(commits, stats))
    [record] = recorder.history.page(SAMPLE)
    summed = msgspec.json.decode(record.detail, type=Sample)
    assert summed == Sample(writes=2.0, frames=0.5, commit=2.5, lag=None, members=4, keys=7)


def test_rejected_writes_are_summarized_per_minute_and_reason(
    recorder: Recorder, clock: Clock
) -> None:
    recorder.sample(clock.now, *figures(Histogram(), Stats()))
    for reason, count in Counter(journal=3, condition=5).items():
        for _ in range(count):
            recorder.refused(reason)
    for _ in range(2):
        recorder.sample(clock.wait(60.0), *figures(Histogram(), Stats()))
    assert recorded(recorder) == [("writes_refused", "journal", "3")]
