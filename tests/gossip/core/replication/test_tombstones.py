"""Old tombstones are dropped when there are too many, and their keys stay deleted."""

from collections.abc import Iterable

import pytest

from gossip.core.limits import Limits
from gossip.core.machine.effects import (
    Effect,
    ForgetEntry,
    Notice,
    NoticeKind,
    ScheduleResume,
    StoreSyncStatus,
)
from gossip.core.machine.events import Resumed, Started, StopRequested, TimerFired
from gossip.core.replica.entries import MAX_VERSION_LEAD, Entry
from gossip.core.replica.sync_status import NEW, SyncStatus
from gossip.core.trust.admission_rules import Admission
from tests.support.core.core_handshake import KEY, rules
from tests.support.core.core_harness import BOOTSTRAP, Subject, commits, pushed, sent, stored
from tests.support.core.frames import WALL, exchange, root, sync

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


def test_oldest_tombstones_over_limit_are_removed_from_memory_and_database() -> None:
    subject = holding(*map(deleted, range(13)), Entry("live", 1, b"1"))
    effects = subject.wait(2.0)
    assert dropped(effects) == {f"key {number:03}" for number in range(4)}
    assert held(subject) == [*(f"key {number:03}" for number in range(4, 13)), "live"]
    assert subject.node.stats.tombstones_dropped == 4


def test_all_tombstones_are_kept_while_their_count_is_within_limit() -> None:
    subject = holding(*map(deleted, range(10)))
    assert dropped(subject.wait(2.0)) == set()


def test_within_the_grace_period_all_tombstones_are_kept() -> None:
    subject = holding(*(deleted(number, days=0.9) for number in range(30)))
    subject.wait(2.0)
    assert len(held(subject)) == 30


def test_tombstone_with_low_version_and_recent_timestamp_is_kept() -> None:
    # Legacy nodes use versions such as 1, 2 and 3, which look like times in 1970. A tombstone that
    # was written today must be kept despite such a version.
    young = Entry("young", 3, None, None, WALL)
    subject = holding(*map(deleted, range(13)), young)
    subject.wait(2.0)
    assert "young" in held(subject)


def test_join_response_excludes_discarded_tombstones_from_root_hash() -> None:
    """The response's `floor` field is the version of the newest discarded tombstone."""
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


def test_node_discards_tombstones_up_to_garbage_collection_cutoff_of_peer() -> None:
    subject = agreeing(*map(deleted, range(8)))
    theirs = root(0) | {"floor": deleted(2).version}
    subject.receive(1, exchange("a", "round", root=theirs))
    subject.wait(2.0)
    assert held(subject) == [f"key {number:03}" for number in range(3, 8)]


def test_garbage_collection_cutoff_is_ignored_from_peer_that_is_catching_up() -> None:
    subject = agreeing(*map(deleted, range(8)))
    theirs = root(0) | {"floor": deleted(2).version, "stage": "fetching"}
    subject.receive(1, exchange("a", "round", root=theirs))
    subject.wait(2.0)
    assert len(held(subject)) == 8


@pytest.mark.parametrize("floor", [WALL, WALL - DAY // 2, 2**53 - 1, -1, True, "9", None])
def test_garbage_collection_cutoff_from_peer_is_ignored_if_invalid_or_too_recent(
    floor: object,
) -> None:
    subject = agreeing(*map(deleted, range(8)))
    subject.receive(1, exchange("a", "round", root=root(0) | {"floor": floor}))
    subject.wait(2.0)
    assert len(held(subject)) == 8


def test_garbage_collection_cutoff_from_peer_spares_tombstones_within_grace_period() -> None:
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


def test_tombstone_older_than_garbage_collection_cutoff_still_deletes_value() -> None:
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


def test_key_rewritten_during_tombstone_garbage_collection_keeps_new_value() -> None:
    # Use more tombstones than fit in one time slice, so that the write happens between slices.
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


def test_fast_local_clock_does_not_discard_tombstones_early() -> None:
    subject = holding(*(deleted(number, days=0.5) for number in range(30)))
    subject.joined(1, "a")
    subject.joined(2, "b")
    subject.skew = DAY
    assert dropped(subject.wait(2.0)) == set()


def test_old_tombstones_take_at_most_a_quarter_of_the_quota() -> None:
    subject = Subject(max_state_bytes=40_000)
    subject.hold(*map(deleted, range(30)))
    subject.wait(2.0)
    assert len(held(subject)) == 17


def test_node_that_has_not_caught_up_discards_no_tombstones() -> None:
    subject = Subject(started=False, limits=LIMITS, bootstrap=(BOOTSTRAP,))
    subject.hold(*map(deleted, range(13)))
    subject.handle(Started(WALL, sync_status=NEW))
    assert dropped(subject.wait(2.0)) == set()


def test_garbage_collection_cutoff_is_saved_and_applied_after_restart() -> None:
    subject = holding(*map(deleted, range(13)))
    [status] = [it.sync_status for it in subject.wait(2.0) if isinstance(it, StoreSyncStatus)]
    assert status.floor == deleted(3).version
    again = Subject(started=False, limits=LIMITS)
    again.hold(*map(deleted, range(2, 8)))
    again.handle(Started(WALL, sync_status=status))
    assert dropped(again.wait(2.0)) == {"key 002", "key 003"}


# Hashes


def after_dropping(**changes) -> Subject:
    """Return a node with peers `a` and `b` that has discarded the tombstones of keys 0 to 3."""
    subject = Subject(**({"limits": LIMITS} | changes))
    subject.hold(*map(deleted, range(13)))
    subject.wait(2.0)
    subject.joined(1, "a")
    subject.joined(2, "b")
    return subject


def value_of(number: int, later: int = -1, expires_at: int | None = None) -> Entry:
    """Return a value for a deleted key, with a version `later` ms after that of the tombstone."""
    return Entry(deleted(number).key, deleted(number).version + later, b"1", expires_at)


def offered(subject: Subject, *entries: Entry) -> list[Effect]:
    return subject.receive(1, sync("a", *entries)) + subject.wait(1.0)


def warnings(effects: Iterable[Effect]) -> list[str]:
    found = (it for it in effects if isinstance(it, Notice))
    return [it.detail.partition(":")[0] for it in found if it.kind is NoticeKind.OLD_KEYS_SPREAD]


@pytest.mark.parametrize("later", [-1_000, 0])
def test_discarded_tombstone_is_republished_to_all_peers_when_deleted_value_reappears(
    later: int,
) -> None:
    subject = after_dropping()
    effects = offered(subject, value_of(1, later))
    assert (subject.value("key 001"), stored(effects)) == (None, [deleted(1)])
    assert pushed(effects, 1) == pushed(effects, 2) == ["key 001"]
    assert warnings(effects) == []


def test_value_newer_than_discarded_tombstone_is_accepted_and_logged() -> None:
    subject = after_dropping()
    assert warnings(offered(subject, value_of(1, +1))) == ["'key 001'"]
    assert subject.value("key 001") == b"1"


def test_hash_of_discarded_tombstone_does_not_delete_value_already_stored() -> None:
    subject = after_dropping()
    subject.hold(value_of(1))
    assert pushed(offered(subject, value_of(1), value_of(1, -5))) == []
    assert subject.value("key 001") == b"1"


def test_republished_tombstone_gets_new_grace_period() -> None:
    subject = after_dropping()
    offered(subject, value_of(1))
    assert dropped(subject.wait(3_700.0)) == set()


def test_republished_tombstone_for_expired_value_is_discarded_within_seconds() -> None:
    subject = after_dropping()
    assert pushed(offered(subject, value_of(1, expires_at=WALL - DAY)), 1) == ["key 001"]
    assert dropped(subject.wait(5.0)) == set()
    assert dropped(subject.wait(7.0)) == {"key 001"}


def test_tombstone_past_grace_period_gets_new_timestamp_when_it_deletes_value() -> None:
    """A tombstone that is still within its grace period keeps its timestamp."""
    subject, timely = after_dropping(), deleted(21, days=0.5)
    subject.hold(value_of(20), value_of(21))
    late, same = stored(offered(subject, deleted(20), timely))
    assert late.timestamp >= WALL
    assert same.timestamp == timely.timestamp


def test_received_tombstone_too_old_to_keep_has_its_hash_stored_only_once() -> None:
    subject = after_dropping()
    assert dropped(offered(subject, deleted(-5))) == {deleted(-5).key}
    assert dropped(offered(subject, deleted(-5))) == set()
    offered(subject, value_of(-5))
    assert subject.value(deleted(-5).key) is None


def test_oldest_tombstone_hashes_are_evicted_first() -> None:
    subject = Subject(limits=Limits(tombstones=0, tombstone_hashes=2))
    newest_first = [Entry(f"key {9 - age}", WALL - (2 + age) * DAY, None) for age in range(3)]
    subject.hold(*newest_first, Entry("zzz", WALL - 9 * DAY, None))
    subject.wait(2.0)
    subject.joined(1, "a")
    offered(subject, *(Entry(each.key, 1, b"1") for each in newest_first))
    assert [subject.value(each.key) for each in newest_first] == [None, None, b"1"]


def test_hashes_of_discarded_tombstones_use_at_most_a_quarter_of_the_quota() -> None:
    subject = Subject(max_state_bytes=10_000, limits=Limits(tombstones=0))
    subject.hold(*map(deleted, range(101)))
    subject.wait(2.0)
    subject.joined(1, "a")
    offered(subject, value_of(0), value_of(1))
    assert (subject.value("key 000"), subject.value("key 001")) == (b"1", None)


def test_republished_tombstones_stay_within_quota() -> None:
    subject = Subject(max_state_bytes=10_000, limits=Limits(tombstones=0))
    subject.hold(*map(deleted, range(100)))
    subject.wait(2.0)
    subject.joined(1, "a")
    offered(subject, *map(value_of, range(100)))
    overview = subject.node.overview(subject.now)
    assert overview.live == 0
    assert 0 < overview.state_bytes <= 17_500


def test_import_skips_already_deleted_values_and_already_discarded_tombstones() -> None:
    subject = after_dropping()
    _, effects = subject.begin_batch(value_of(0), deleted(1), value_of(2, +1))
    assert commits(effects) == [value_of(2, +1)]


def test_value_signed_by_key_owner_is_accepted_despite_discarded_unsigned_tombstone(
    monkeypatch,
) -> None:
    key = f"@0x{'a' * 64}/status"
    subject = Subject(limits=Limits(tombstones=0), admission=rules(Admission.REQUIRE, KEY))
    subject.hold(Entry(key, WALL - 2 * DAY, None))
    subject.wait(2.0)
    # Pretend that every value has a valid signature from its owner, and that no tombstone does.
    monkeypatch.setattr(
        "gossip.core.replication.owned_keys._is_signed_by", lambda _, it, __: it.raw
    )
    assert commits(subject.begin_batch(Entry(key, 1, b"1"))[1])


def test_old_unknown_keys_from_peer_are_logged_as_possibly_resurrected() -> None:
    """The warning omits keys that this node already has, recent writes and expired values."""
    subject = after_dropping()
    subject.hold(Entry("held", 1, b"1"))
    quiet = Entry("held", 2, b"2"), Entry("young", WALL, b"1"), Entry("expired", 1, b"1", 2)
    old = [Entry(f"old {number}", 1, b"1") for number in range(25)]
    lines = warnings(offered(subject, *quiet, *old))
    assert ", ".join(lines) == ", ".join(repr(entry.key) for entry in old)
    assert (len(lines), warnings(subject.wait(2.0))) == (2, [])


def test_old_tombstone_or_value_repairs_damaged_key_without_warning() -> None:
    subject = Subject(started=False)
    status = SyncStatus(floor=deleted(5).version)
    subject.handle(Started(WALL, sync_status=status, damaged=("key 001", "key 002")))
    subject.joined(1, "a")
    assert warnings(offered(subject, deleted(1), value_of(2))) == []
    assert (subject.node.why_key_may_exist("key 001"), subject.value("key 002")) == (None, b"1")


def test_no_hash_is_stored_for_tombstone_with_version_too_far_in_future() -> None:
    assert (
        dropped(offered(after_dropping(), Entry("far", WALL + 2 * MAX_VERSION_LEAD, None))) == set()
    )


def test_oversized_outdated_or_future_entry_does_not_mark_node_stale() -> None:
    subject, large = after_dropping(max_state_bytes=40_000), b'"%b"' % (b"x" * 90_000)
    subject.hold(Entry("held", WALL, b"1"))
    offered(subject, Entry("held", 1, large), Entry("far", WALL + 2 * MAX_VERSION_LEAD, large))
    assert subject.node.stale is None


def test_pending_warning_about_possibly_resurrected_keys_is_logged_at_shutdown() -> None:
    subject = after_dropping()
    subject.receive(1, sync("a", Entry("old", 1, b"1")))
    assert warnings(subject.handle(StopRequested())) == ["'old'"]
