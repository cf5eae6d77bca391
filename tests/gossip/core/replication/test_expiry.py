"""Keys that expire."""

import tracemalloc

import pytest

from gossip.core.limits import Limits
from gossip.core.machine.effects import Effect, NotifyWatchers, StoreEntry
from gossip.core.machine.events import Started
from gossip.core.replica.conditions import Absent, OneOf, Present
from gossip.core.replica.entries import MAX_VERSION, Entry
from tests.support.core.core_harness import ME, Subject, commits, pushed, replies, stored
from tests.support.core.frames import WALL, heartbeat, sync

HOUR = 3_600_000
DAY = 24 * HOUR


def expiring(key: str = "k", *, origin: str = ME, version: int = WALL, after: int = 2_000) -> Entry:
    """An entry that expires `after` milliseconds from the start."""
    return Entry(key, version, b"1", WALL + after, WALL, origin)


def held(subject: Subject, key: str = "k") -> Entry:
    entry = subject.node.get(key)
    assert entry is not None
    return entry


def test_entry_is_live_only_before_its_expiry_time() -> None:
    entry = expiring(after=2_000)
    assert entry.lasts(WALL + 1_999)
    assert not entry.lasts(WALL + 2_000)
    assert Entry("k", 1, b"1").lasts(MAX_VERSION)
    assert not Entry("k", 1, None).lasts(0)


def test_a_write_with_a_lifetime_gets_an_expiry() -> None:
    subject = Subject()
    _, effects = subject.begin("k", b"1", lifetime=HOUR)
    [entry] = commits(effects)
    assert entry.expires_at == subject.wall + HOUR


def test_writing_node_publishes_tombstone_as_soon_as_key_expires() -> None:
    subject = Subject()
    subject.joined(1, "a")
    request, _ = subject.begin("k", b"1", lifetime=2_000)
    subject.commit(request)
    version = held(subject).version
    assert not held(subject).deleted
    subject.wait(1.9)
    assert not held(subject).deleted
    effects = subject.wait(1.2)
    assert held(subject) == Entry("k", version + 1, None)
    assert pushed(effects, 1) == ["k"]
    assert stored(effects) == [Entry("k", version + 1, None)]


def test_other_nodes_wait_one_minute_before_publishing_expiry_tombstone() -> None:
    subject = Subject()
    subject.joined(1, "a")
    subject.receive(1, sync("a", expiring(origin="a")))
    subject.hear(55, a=1)
    assert not held(subject).deleted
    subject.hear(10, a=1)
    assert held(subject) == Entry("k", WALL + 1, None)


def test_every_node_makes_the_same_tombstone_for_an_expired_key() -> None:
    one, other = Subject(), Subject(node_id="0xother", seed=9)
    entry = expiring(origin="0xother")
    one.hold(entry)
    other.hold(entry)
    other.wait(3.0)
    one.wait(65.0)
    for field in ("version", "raw", "expires_at", "timestamp", "origin", "hash"):
        assert getattr(held(one), field) == getattr(held(other), field)


def test_overwritten_key_is_not_deleted_by_old_expiry() -> None:
    subject = Subject()
    subject.hold(expiring())
    subject.write("k", b"2")
    subject.wait(65.0)
    assert held(subject).raw == b"2"


@pytest.mark.slow
def test_entry_expired_during_downtime_is_deleted_one_hour_after_restart() -> None:
    subject = Subject(started=False)
    subject.hold(expiring(after=30 * DAY))
    subject.skew = 31 * DAY
    subject.handle(Started(WALL))
    subject.wait(3_590.0)
    assert not held(subject).deleted
    subject.wait(20.0)
    assert held(subject) == Entry("k", WALL + 1, None)


def test_node_with_legacy_peer_deletes_entry_one_minute_after_clock_jumps_past_expiry() -> None:
    subject = Subject()
    subject.hold(expiring(after=30 * DAY))
    subject.skew = 31 * DAY
    subject.legacy(1, "p")
    assert "k" in pushed(subject.hear(70, p=1), 1)
    assert held(subject).deleted


@pytest.mark.slow
@pytest.mark.parametrize("linked", [True, False])
def test_one_fast_clock_in_cluster_does_not_delete_entry_early(linked: bool) -> None:
    subject = Subject()
    subject.joined(1, "a")
    subject.hold(expiring(after=30 * DAY))
    if not linked:
        subject.lose(1)
    subject.skew = 365 * DAY
    for _ in range(400):
        subject.receive(1, heartbeat("a", timestamp=subject.wall - subject.skew))
        assert stored(subject.wait(10.0)) == []
    subject.skew = 0
    assert held(subject).lasts(subject.wall)


def test_entry_written_with_fast_clock_is_deleted_after_its_lifetime() -> None:
    subject = Subject()
    subject.skew = 3 * DAY
    subject.commit(subject.begin("k", b"1", lifetime=10_000)[0])
    subject.skew = 0
    subject.wait(11.0)
    assert held(subject).deleted


def test_entry_with_timestamp_later_than_its_expiry_is_not_deleted_early() -> None:
    subject = Subject()
    subject.hold(Entry("k", WALL, b"1", WALL + HOUR, WALL + 2 * HOUR, ME))
    assert stored(subject.wait(120.0)) == []


# Watchers


def heard(effects: list[Effect]) -> list[bytes | None]:
    """Return the values that watchers are notified of. None stands for a delete."""
    fresh = (each for each in effects if not getattr(each, "notified", False))
    return [each.entry.raw for each in fresh if isinstance(each, NotifyWatchers | StoreEntry)]


def test_watchers_are_notified_once_at_expiry_time() -> None:
    subject = Subject()
    subject.hold(expiring(origin="dead"))
    assert heard(subject.wait(1.9)) == []
    assert heard(subject.wait(1.1)) == [None]
    assert heard(subject.wait(70.0)) == []
    assert held(subject).deleted


def test_watchers_see_key_expire_and_reappear_when_clock_jumps() -> None:
    subject = Subject()
    subject.hold(expiring(after=HOUR))
    for skew, expected in (DAY, [None]), (2 * DAY, []), (0, [b"1"]), (DAY, [None]):
        subject.skew = skew
        assert heard(subject.wait(2.0)) == expected


def test_watchers_are_not_notified_of_value_that_arrives_expired() -> None:
    subject = Subject()
    subject.joined(1, "a")
    subject.hold(Entry("shown", 1, b"1"))
    late = [expiring(key, origin="a", version=WALL - 2, after=-1) for key in ("shown", "new")]
    assert heard(subject.receive(1, sync("a", *late)) + subject.hear(70, a=1)) == [None]


# Limits


def test_many_keys_that_expire_together_are_deleted_in_slices() -> None:
    subject = Subject(limits=Limits(slice_entries=10))
    subject.hold(*(expiring(f"k{number:02}") for number in range(35)))
    subject.wait(3.5)
    assert all(entry.deleted for entry in subject.node.entries())


@pytest.mark.parametrize(
    ("only_if", "taken"),
    [(Absent(), True), (Present(), False), (OneOf(frozenset({expiring().tag})), False)],
)
def test_conditions_treat_an_expired_key_as_absent(
    only_if: Absent | Present | OneOf, taken: bool
) -> None:
    subject = Subject()
    subject.hold(expiring(origin="a"))
    subject.wait(5.0)
    assert not held(subject).deleted
    _, effects = subject.begin("k", b"2", only_if)
    assert bool(commits(effects)) == taken
    assert bool(replies(effects)) != taken


@pytest.mark.slow
def test_rewriting_expiring_key_does_not_leak_memory() -> None:
    subject = Subject()

    def renew(times: int) -> int:
        for _ in range(times):
            subject.commit(subject.begin("k", b"1", lifetime=HOUR)[0])
        return tracemalloc.get_traced_memory()[0]

    tracemalloc.start()
    try:
        few = renew(1_000)
        assert renew(5_000) < few + 300_000
    finally:
        tracemalloc.stop()


@pytest.mark.slow
def test_expiry_time_adds_documented_amount_of_memory() -> None:
    def bytes_per_key(lifetime: int | None) -> float:
        subject, keys = Subject(), 2_000
        tracemalloc.start()
        try:
            for number in range(keys):
                subject.commit(subject.begin(f"k{number}", b"1", lifetime=lifetime)[0])
            return tracemalloc.get_traced_memory()[0] / keys
        finally:
            tracemalloc.stop()

    assert bytes_per_key(HOUR) - bytes_per_key(None) == pytest.approx(250, abs=50)
