"""Old tombstones are dropped when there are too many, and nothing else is."""

from collections.abc import Iterable

import pytest

from gossip.core.effects import Effect, ForgetEntry, ScheduleResume
from gossip.core.events import Resumed, TimerFired
from gossip.core.limits import Limits
from gossip.core.replica.entries import Entry
from tests.support.core import Subject, sent, stored
from tests.support.frames import WALL, exchange, root, sync

DAY = 86_400_000
LIMITS = Limits(tombstones=10)


def deleted(number: int, *, days: float = 2.0) -> Entry:
    """A tombstone that is `days` old; a greater number makes it a little younger."""
    version = WALL - int(days * DAY) + number
    return Entry(f"key {number:03}", version, None, None, version)


def holding(*entries: Entry) -> Subject:
    subject = Subject(limits=LIMITS)
    subject.hold(*entries)
    return subject


def held(subject: Subject) -> list[str]:
    return [entry.key for entry in subject.node.entries()]


def dropped(effects: Iterable[Effect]) -> set[str]:
    return {effect.tombstone.key for effect in effects if isinstance(effect, ForgetEntry)}


def test_beyond_the_limit_the_oldest_tombstones_leave_memory_and_store() -> None:
    subject = holding(*map(deleted, range(13)), Entry("live", 1, b"1"))
    effects = subject.wait(2.0)
    assert dropped(effects) == {f"key {number:03}" for number in range(4)}
    assert held(subject) == [*(f"key {number:03}" for number in range(4, 13)), "live"]
    assert subject.node.stats.tombstones_dropped == 4


def test_up_to_the_limit_all_tombstones_are_kept() -> None:
    subject = holding(*map(deleted, range(10)))
    assert dropped(subject.wait(2.0)) == set()


def test_within_the_grace_period_all_tombstones_are_kept() -> None:
    subject = holding(*(deleted(number, days=0.9) for number in range(30)))
    subject.wait(2.0)
    assert len(held(subject)) == 30


def test_the_age_of_a_tombstone_is_its_timestamp_and_not_its_version() -> None:
    # Legacy nodes write the versions 1, 2, 3; a delete of today must not be forgotten today.
    young = Entry("young", 3, None, None, WALL)
    subject = holding(*map(deleted, range(13)), young)
    subject.wait(2.0)
    assert "young" in held(subject)


def test_the_root_omits_dropped_tombstones_and_names_the_floor() -> None:
    subject = holding(*map(deleted, range(13)))
    subject.wait(2.0)
    [answer] = [
        frame["data"] for frame in sent(subject.joined(1, "a"), 1) if frame["type"] == "join"
    ]
    kept = [deleted(number) for number in range(4, 13)]
    assert answer["root"] == {
        "n": 9,
        "sum": f"{sum(entry.hash for entry in kept):x}",
        "floor": deleted(3).version,
        "contact": answer["root"]["contact"],
    }


def test_tombstones_are_checked_once_an_hour() -> None:
    subject = holding()
    subject.wait(2.0)
    subject.hold(*map(deleted, range(13)))
    assert dropped(subject.wait(3_000.0)) == set()
    assert len(dropped(subject.wait(700.0))) == 4


def agreeing(*entries: Entry) -> Subject:
    """A node that has found its entries equal to those of the peer `a`."""
    subject = holding(*entries)
    subject.joined(1, "a")
    equal = root(len(entries), sum(entry.hash for entry in entries))
    subject.receive(1, exchange("a", "round", root=equal, timestamp=subject.wall))
    return subject


def test_a_node_adopts_the_higher_floor_of_a_peer() -> None:
    subject = agreeing(*map(deleted, range(8)))
    theirs = root(0) | {"floor": deleted(2).version}
    subject.receive(1, exchange("a", "round", root=theirs))
    subject.wait(2.0)
    assert held(subject) == [f"key {number:03}" for number in range(3, 8)]


def test_the_floor_of_an_incomplete_peer_is_ignored() -> None:
    subject = agreeing(*map(deleted, range(8)))
    theirs = root(0) | {"floor": deleted(2).version, "stage": "fetching"}
    subject.receive(1, exchange("a", "round", root=theirs))
    subject.wait(2.0)
    assert len(held(subject)) == 8


@pytest.mark.parametrize("floor", [WALL, WALL - DAY // 2, 2**53 - 1, -1, True, "9", None])
def test_an_invalid_floor_or_one_within_the_grace_period_is_ignored(floor: object) -> None:
    subject = agreeing(*map(deleted, range(8)))
    subject.receive(1, exchange("a", "round", root=root(0) | {"floor": floor}))
    subject.wait(2.0)
    assert len(held(subject)) == 8


def test_the_floor_of_a_peer_does_not_drop_young_tombstones() -> None:
    subject = agreeing(*(deleted(number, days=0.9) for number in range(8)))
    subject.receive(1, exchange("a", "round", root=root(0) | {"floor": WALL - DAY - 3_600_000}))
    subject.wait(2.0)
    assert len(held(subject)) == 8


def test_a_dropped_tombstone_is_not_accepted_again() -> None:
    subject = holding(*map(deleted, range(13)))
    subject.wait(2.0)
    subject.joined(1, "a")
    effects = subject.receive(1, sync("a", deleted(0), deleted(12)))
    assert stored(effects) == []
    assert "key 000" not in held(subject)
    assert subject.refused["floor"] == 1


def test_a_tombstone_below_the_floor_still_deletes_a_value() -> None:
    subject = holding(*map(deleted, range(13)))
    subject.wait(2.0)
    old = deleted(0)
    subject.hold(Entry(old.key, old.version - 5, b"1"))
    subject.joined(1, "a")
    subject.receive(1, sync("a", old))
    assert subject.value(old.key) is None


def test_a_key_can_be_written_again_after_its_tombstone_was_dropped() -> None:
    subject = holding(*map(deleted, range(13)))
    subject.wait(2.0)
    subject.write("key 000", b"1")
    subject.write("key 012", b"1")
    assert held(subject) == [f"key {number:03}" for number in (0, *range(4, 13))]
    assert subject.value("key 000") == subject.value("key 012") == b"1"


def test_a_key_written_while_its_tombstone_is_being_dropped_stays() -> None:
    # More than fit in one slice, so that the write comes between two slices.
    subject = holding(*map(deleted, range(1_500)))
    subject.monotonic += 1.0
    timer = subject.timers.pop("tick")
    effects = subject.step(TimerFired("tick", timer.generation))
    kept = None
    while any(isinstance(effect, ScheduleResume) for effect in effects):
        effects = subject.step(Resumed())
        if kept is None and dropped(effects):
            kept = held(subject)[0]
            subject.write(kept, b"1")
    assert kept is not None
    assert subject.value(kept) == b"1"
