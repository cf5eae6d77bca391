"""Tests that a legacy node receives only keys that it already has once the data is too large."""

import re

import pytest

from gossip.core.machine.events import Started
from gossip.core.replica.entries import Entry
from gossip.core.replica.sync_status import NEW
from tests.support.core.core_harness import BOOTSTRAP, Subject, pushed
from tests.support.core.frames import WALL, join, legacy_join, root, sync
from tests.support.core.legacy_state import alive, answer, keys, state

BOUND = 10_000
LARGE = Entry("large", 1, b'"%b"' % (b"x" * BOUND))
NATIVE = 9
"""The link to a native peer."""


def outgrown() -> Subject:
    """Return a node that sent k0 and k1 to legacy node "p", and whose data then exceeded BOUND."""
    subject = Subject(legacy_state_bytes=BOUND)
    subject.hold(*keys(2))
    assert pushed(subject.legacy(1, "p"), 1) == ["k0", "k1"]
    subject.joined(NATIVE, "a")
    assert passed_on(subject, LARGE) == []
    return subject


def passed_on(subject: Subject, *entries: Entry, link: int = 1) -> list[str]:
    """Receive these entries from the native peer, and return the keys forwarded to a legacy
    node.
    """
    return pushed(subject.receive(NATIVE, sync("a", *entries)) + subject.wait(0.1), link)


def named(subject: Subject) -> list[str]:
    return re.findall(
        r"legacy-state: .*? these legacy nodes: (.*?)\. ", "\n".join(subject.reasons())
    )


def test_data_exactly_at_size_limit_is_sent_to_legacy_node() -> None:
    for room, expected in (0, ["k0"]), (-1, []):
        subject = Subject(legacy_state_bytes=503 + room)
        subject.hold(*keys(1))
        assert pushed(subject.legacy(1, "p"), 1) == expected


def test_legacy_node_receives_updates_but_no_new_keys_when_data_is_too_large() -> None:
    changes = Entry("k0", 2, b"2"), Entry("k1", 2, None), Entry("new", 1, b"1")
    assert passed_on(outgrown(), *changes) == ["k0", "k1"]


def test_local_writes_of_new_keys_are_not_sent_to_legacy_node_when_data_is_too_large() -> None:
    subject = outgrown()
    effects = subject.write("k0", b"2") + subject.write("k1", None) + subject.write("new", b"1")
    effects += subject.wait(0.1)
    assert (pushed(effects, 1), pushed(effects, NATIVE)) == (["k0", "k1"], ["k0", "k1", "new"])


def test_key_sent_before_size_limit_was_exceeded_still_receives_deletes() -> None:
    subject = Subject(legacy_state_bytes=BOUND)
    subject.legacy(1, "p")
    effects = subject.write("k", b"1") + subject.write("large", LARGE.raw) + subject.wait(0.1)
    assert pushed(effects, 1) == ["k"]
    assert pushed(subject.write("k", None) + subject.wait(0.1), 1) == ["k"]


def test_gossip_rounds_send_legacy_node_no_new_keys_when_data_is_too_large() -> None:
    assert set(pushed(alive(outgrown(), 25, 1), 1)) == {"k0", "k1"}


def test_health_warning_about_withheld_keys_lists_only_connected_legacy_nodes() -> None:
    subject = outgrown()
    assert named(subject) == ["'p'"]
    subject.lose(1)
    assert named(subject) == []


def test_keys_stored_by_each_legacy_node_are_tracked_separately() -> None:
    subject = outgrown()
    subject.legacy(2, "q")
    subject.receive(2, sync("q", Entry("of q", 1, b"1")))
    subject.lose(1)
    assert pushed(subject.legacy(3, "r"), 3) == []
    subject.receive(3, sync("r", Entry("of r", 1, b"1")))
    changes = (Entry(key, 2, b"2") for key in ("k0", "of q", "of r"))
    assert passed_on(subject, *changes, link=3) == ["of r"]


def test_restarted_legacy_node_is_sent_no_keys_when_data_is_too_large() -> None:
    subject = outgrown()
    subject.accept(2)
    assert pushed(subject.receive(2, legacy_join("p") | {"version": 0}), 2) == []
    assert passed_on(subject, Entry("k0", 2, b"2"), link=2) == []


def test_keys_fetched_from_legacy_node_are_kept_up_to_date_even_if_data_is_too_large() -> None:
    subject = Subject(legacy_state_bytes=BOUND)
    subject.hold(LARGE, Entry("k0", 1, b"1"), Entry("k1", 2, b"2"), Entry("k2", 2, None))
    assert pushed(subject.legacy(1, "p") + subject.wait(2.0), 1) == []
    assert pushed(answer(subject, state(*keys(3))) + subject.wait(0.1), 1) == ["k1", "k2"]


def test_withheld_keys_are_sent_once_data_is_below_size_limit() -> None:
    subject = outgrown()
    passed_on(subject, Entry("new", 1, b"1"))
    effects = subject.receive(NATIVE, sync("a", Entry("large", 2, None)))
    subject.timers.pop("round")
    assert sorted(pushed(effects + subject.wait(2.0), 1)) == ["large", "new"]
    assert named(subject) == []


def test_node_sends_no_new_keys_to_legacy_peer_while_catching_up() -> None:
    subject = Subject(started=False, bootstrap=(BOOTSTRAP,))
    subject.handle(Started(WALL, sync_status=NEW))
    subject.reach(NATIVE, BOOTSTRAP)
    frame = join("a")
    frame["data"]["root"] = root(1_000_000)
    subject.receive(NATIVE, frame)
    subject.legacy(1, "p")
    assert passed_on(subject, *keys(2)) == []
    assert (subject.node.catching_up, subject.value("k1")) == (True, b"1")


def test_reconnected_legacy_node_still_receives_updates_to_keys_it_already_stores() -> None:
    subject = outgrown()
    subject.lose(1)
    subject.accept(2)
    subject.receive(2, legacy_join("p") | {"version": 2})
    changes = Entry("k0", 2, b"2"), Entry("k1", 2, None), Entry("new", 1, b"1")
    assert passed_on(subject, *changes, link=2) == ["k0", "k1"]


def tombstones(count: int) -> list[Entry]:
    """Return tombstones that count as 505 bytes each, so that four fit in a quarter of BOUND."""
    return [Entry(f"t{number:04}", WALL, None) for number in range(count)]


def linked() -> Subject:
    subject = Subject(legacy_state_bytes=BOUND)
    subject.legacy(1, "p")
    subject.joined(NATIVE, "a")
    return subject


def test_tombstones_of_keys_that_never_existed_do_not_block_sending_values_to_legacy_node() -> None:
    """These tombstones have a separate allowance, so values can use all of `legacy_state_bytes`."""
    subject = linked()
    assert len(passed_on(subject, *tombstones(100))) == 4
    assert len(passed_on(subject, *keys(19))) == 19
    assert named(subject) == []
    assert passed_on(subject, Entry("one too many", 1, b"1")) == []


def test_joining_legacy_node_receives_values_despite_many_tombstones() -> None:
    subject = Subject(legacy_state_bytes=BOUND)
    subject.hold(*tombstones(100), Entry("z", 1, b"1"))
    effects = subject.legacy(1, "p")
    assert pushed(effects, 1) == ["t0000", "t0001", "t0002", "t0003", "z"]
    subject.timers.pop("round")
    assert pushed(subject.wait(3.0), 1) == []


def test_unsent_tombstone_is_sent_once_legacy_node_is_found_to_store_deleted_key() -> None:
    subject = linked()
    assert "t0099" not in passed_on(subject, *tombstones(100))
    effects = subject.receive(1, sync("p", Entry("t0099", 1, b"1"))) + subject.wait(0.1)
    assert pushed(effects, 1) == ["t0099"]


def set_and_delete(subject: Subject, count: int) -> list[str]:
    """Set and delete new keys one at a time, and return the keys that the legacy node received."""
    received = []
    for tombstone in tombstones(count):
        if tombstone.key in passed_on(subject, Entry(tombstone.key, 1, b"1")):
            received.append(tombstone.key)
        assert (tombstone.key in passed_on(subject, tombstone)) == (tombstone.key in received)
    return received


def test_tombstones_on_legacy_node_count_towards_its_data_size_limit() -> None:
    subject = linked()
    assert len(set_and_delete(subject, 40)) == int(1.25 * BOUND / 505)
    assert passed_on(subject, Entry("new", 1, b"1")) == []


@pytest.mark.parametrize("other_peer", [False, True])
def test_tombstones_stop_counting_towards_size_limit_after_legacy_node_restarts(
    other_peer: bool,
) -> None:
    subject = linked()
    set_and_delete(subject, 40)
    assert passed_on(subject, Entry("new", 1, b"1")) == []
    if other_peer:
        subject.legacy(3, "q")
        subject.receive(3, sync("q", Entry("of q", 1, b"1")))
    subject.lose(1)
    subject.accept(2)
    effects = subject.receive(2, legacy_join("p") | {"version": 0}) + subject.wait(2.0)
    assert "new" in pushed(effects, 2)
