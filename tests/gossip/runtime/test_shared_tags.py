"""Tests how an engine inherits run-time tags after a takeover, and passes them on at exit."""

from time import monotonic

import pytest

from gossip.core.events import TagRequested
from gossip.runtime import shared_tags
from gossip.runtime.shared_tags import SharedTags, TagTable


def table(revision: tuple[int, int], *names: str) -> TagTable:
    return TagTable(revision, dict.fromkeys(names, ("v", None)))


def begun(carried: TagTable) -> SharedTags:
    shared = SharedTags(lambda change: change.name != "refused")
    shared.begin(5, carried)
    return shared


def test_new_engine_restores_newest_copy_of_previous_engines_tags() -> None:
    shared = begun(table((3, 9), "removed", "kept"))
    for offered in table((4, 2), "kept", "new", "refused"), table((4, 1), "removed"):
        shared.offer(offered)
    shared.offer(table((5, 1), "of this engine"))
    assert shared.table.tags.keys() == {"kept", "new"}


async def test_tags_of_previous_engine_do_not_override_changes_made_by_new_engine() -> None:
    shared = begun(TagTable())
    await shared.changed(TagRequested("removed", None, None))
    await shared.changed(TagRequested("changed", "ours", None))
    await shared.changed(TagRequested("added", "ours", None))
    shared.offer(table((4, 1), "removed", "changed"))
    assert shared.table.tags == {"changed": ("ours", None), "added": ("ours", None)}


def test_tag_that_expired_during_takeover_is_not_restored() -> None:
    assert begun(TagTable((4, 1), {"over": ("v", monotonic() - 1)})).table.tags == {}


def test_engine_delays_exit_until_another_process_has_a_copy_of_the_current_tags() -> None:
    shared = begun(table((4, 1), "kept"))
    assert not shared.release()
    with shared.copy() as copy:
        shared.confirm(copy, (5, 1))
        assert not shared.release()
        assert shared.table.orphaned
        shared.confirm(copy, shared.table.revision)
        assert shared.release()


async def test_engine_delays_exit_to_hand_over_tags_if_a_process_recently_disconnected(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The engine doesn't wait if it has no tags, or if no process disconnected recently."""
    assert begun(table((4, 1))).release()
    shared = begun(TagTable())
    await shared.changed(TagRequested("alone", "v", None))
    assert shared.release()
    with shared.copy():
        pass
    assert not shared.release()
    monkeypatch.setattr(shared_tags, "REPLACEMENT_TIMEOUT", -1.0)
    assert shared.release()


def test_tags_of_previous_engine_are_ignored_if_they_arrive_too_late(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(shared_tags, "OFFER_WINDOW", -1.0)
    assert begun(table((4, 1), "late")).table.tags == {}


async def test_tags_of_previous_engine_are_ignored_after_too_many_local_tag_changes() -> None:
    shared = begun(TagTable())
    for number in range(1_001):
        await shared.changed(TagRequested(f"name{number}", None, None))
    shared.offer(table((4, 1), "name1000"))
    assert shared.table.tags == {}
