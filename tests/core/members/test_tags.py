"""Tags in the core: what a node publishes, and what it tells of the tags of others."""

from collections.abc import Iterable
from typing import Any

import pytest

from gossip.core.effects import Effect, Notice, NoticeKind
from gossip.core.errors import ConfigurationError, EntryFault, WriteRefused
from gossip.core.events import RulesChanged, StopRequested, TagRequested
from gossip.core.members.admission_rules import ClusterKey, Rules
from gossip.core.members.record import unseal
from gossip.core.members.tags import MOST_BYTES, checked_name
from gossip.core.replica.entries import Entry
from gossip.core.wire.fields import to_json
from tests.support.core import ME, Subject
from tests.support.frames import record, row
from tests.support.members import (
    accuse,
    deliver_rows,
    later,
    listening,
    own_row,
    pushed_rows,
    suspicion,
    table,
)
from tests.support.pair import Pair

ROOM = MOST_BYTES - len('{"a":""}')
"""Bytes of the longest value of the only tag `a`."""


def tag(subject: Subject, name: str, value: str | None, ttl: float | None = None) -> list[Effect]:
    return subject.handle(TagRequested(name, value, None if ttl is None else round(ttl * 1000)))


def published(subject: Subject) -> dict[str, str]:
    """The tags in the row that peers get."""
    return unseal(own_row(subject)["value"]).tags


def updates(effects: Iterable[Effect]) -> list[tuple[str, str, dict[str, str] | None]]:
    return [
        (effect.subject, effect.detail, effect.tags)
        for effect in effects
        if isinstance(effect, Notice) and effect.kind is NoticeKind.PEER_UPDATED
    ]


def refusal(subject: Subject, name: str, value: str | None) -> str:
    with pytest.raises(WriteRefused) as caught:
        subject.node.check_tag(name, value)
    before = subject.own().tags
    tag(subject, name, value)
    assert subject.own().tags == before
    return caught.value.reason


def test_a_peer_learns_the_tags_of_the_settings_and_each_change() -> None:
    pair = Pair(tags={"role": "signer"})
    assert pair.ours.record("0xpeer").tags == {"role": "signer"}
    pair.deliver([*tag(pair.theirs, "zone", "a"), *pair.theirs.wait(0.2)], pair.theirs)
    assert pair.ours.record("0xpeer").tags == {"role": "signer", "zone": "a"}


def test_a_tag_that_looks_like_a_field_survives_a_refutation_without_its_record() -> None:
    tags = {"incarnation": "5", "text": '{"incarnation":7}\\"\n'}
    pair = Pair(tags=tags)
    before = pair.ours.record("0xpeer").incarnation
    pair.deliver([*accuse_peer(pair), *pair.theirs.wait(0.2)], pair.theirs)
    after = pair.ours.record("0xpeer")
    assert (after.incarnation, after.tags, pair.ours.refused) == (before + 1, tags, {})


def accuse_peer(pair: Pair) -> list[Effect]:
    theirs = table(pair.theirs)["0xpeer"]
    wall = pair.theirs.wall
    verdict = Entry("0xpeer", theirs["version"] + 1, to_json(theirs["value"]), wall + 60_000, wall)
    return deliver_rows(pair.theirs, verdict)


def test_changes_are_published_at_most_once_a_second_and_the_last_one_stays() -> None:
    subject = listening()
    first = subject.own().incarnation
    for number in range(100):
        tag(subject, "load", str(number))
        assert subject.own().tags == {"load": str(number)}
        subject.wait(0.025)
    assert subject.own().incarnation == first + 3
    subject.wait(0.51)
    assert (subject.own().incarnation, published(subject)) == (first + 4, {"load": "99"})


def test_a_change_that_is_undone_before_its_turn_is_never_sent() -> None:
    subject = listening()
    tag(subject, "a", "1")
    subject.wait(0.5)
    effects = [*tag(subject, "a", "2"), *tag(subject, "a", "1"), *subject.wait(3.0)]
    assert (pushed_rows(effects), updates(effects)) == ({}, [])


def test_changing_tags_delay_no_refutation() -> None:
    subject = listening()
    tag(subject, "a", "1")
    before = subject.own().incarnation
    accuse(subject)
    assert subject.own().incarnation == before + 1


def test_a_renewal_sends_nothing_and_the_tag_ends_after_the_last_one() -> None:
    subject = listening()
    assert updates(tag(subject, "signer", "x", ttl=15)) == [(ME, "signer=x", {"signer": "x"})]
    subject.wait(1.0)
    for _ in range(5):
        effects = [*tag(subject, "signer", "x", ttl=15), *subject.wait(14.9)]
        assert (pushed_rows(effects), updates(effects)) == ({}, [])
    assert updates(subject.wait(0.2)) == [(ME, "signer removed", {})]
    assert published(subject) == {}


def test_each_tag_ends_at_its_own_time_whatever_the_wall_clock_does() -> None:
    subject = listening()
    tag(subject, "late", "", ttl=20)
    tag(subject, "early", "", ttl=5)
    tag(subject, "lasting", "", ttl=1)
    tag(subject, "lasting", "")
    subject.skew += 3_600_000
    subject.wait(6.0)
    assert list(published(subject)) == ["lasting", "late"]
    subject.wait(15.0)
    assert list(published(subject)) == ["lasting"]


@pytest.mark.parametrize("ttl", [None, 2.0])
def test_a_tag_of_the_settings_returns_when_the_one_that_covers_it_ends(ttl: float | None) -> None:
    subject = listening(tags={"role": "signer"})
    tag(subject, "role", "draining", ttl)
    assert published(subject) == {"role": "draining"}
    if ttl is None:
        tag(subject, "role", None)
    subject.wait(2.1)
    assert published(subject) == {"role": "signer"}
    assert refusal(subject, "role", None) == "setting"


def test_tags_are_refused_one_byte_past_their_bound() -> None:
    subject = listening()
    assert refusal(subject, "a", "x" * (ROOM + 1)) == "tags"
    assert refusal(subject, "a", "\0" * (ROOM // 6 + 1)) == "tags"
    tag(subject, "a", "x" * ROOM)
    assert published(subject) == {"a": "x" * ROOM}
    assert refusal(subject, "b", "") == "tags"


def test_a_covered_tag_of_the_settings_keeps_its_room() -> None:
    subject = listening(tags={"a": "x" * ROOM})
    tag(subject, "a", "")
    assert refusal(subject, "b", "") == "tags"


LARGE: dict[str, Any] = {
    "name": '"' * 512,
    "region": '"' * 512,
    "public_key": "k" * 512,
    "software": "s" * 100,
}


def test_a_large_record_leaves_less_room_and_stays_valid_whatever_else_grows() -> None:
    subject = listening(**LARGE)
    for size in range(ROOM):
        tag(subject, "a", "x" * size)
    assert 0 < len(subject.own().tags["a"]) < ROOM - 1
    keys = tuple(ClusterKey(bytes([number]) * 32) for number in range(32))
    subject.handle(RulesChanged(Rules(keys=keys)))
    last = unseal(pushed_rows(subject.handle(StopRequested()))[ME]["value"])
    assert (last.tags, len(last.cluster_keys)) == (subject.own().tags, 32)


def test_a_node_behind_nat_keeps_room_for_the_id_of_a_witness() -> None:
    assert published(listening(**LARGE, tags={"a": "x"})) == {"a": "x"}
    assert refusal(listening(**LARGE, gossip_endpoint=None), "a", "x") == "tags"


def test_a_node_does_not_start_with_tags_that_its_record_has_no_room_for() -> None:
    with pytest.raises(ConfigurationError, match="GOSSIP_TAGS: the tags of this node may take"):
        Subject(tags={"a": "x" * ROOM}, **LARGE)


def test_only_other_tags_of_a_known_member_are_an_update() -> None:
    subject = listening()
    first = record("x", tags={"role": "signer", "zone": "a"})
    [joined] = [each for each in deliver_rows(subject, row(first)) if isinstance(each, Notice)]
    assert (joined.kind, joined.tags) == (NoticeKind.PEER_JOINED, first.tags)
    assert updates(deliver_rows(subject, suspicion(first), row(later("x", tags=first.tags)))) == []
    changed = deliver_rows(subject, row(later("x", 2, tags={"role": "idle"})))
    assert updates(changed) == [("x", "role=idle, zone removed", {"role": "idle"})]


def test_a_record_whose_tags_are_no_texts_is_refused() -> None:
    subject = listening()
    deliver_rows(subject, row(record("x", tags={"role": 1})))
    assert ("x" in subject.statuses(), subject.refused) == (False, {"record": 1})


@pytest.mark.parametrize("name", ["", "a b", "-a", "a" * 65])
def test_a_name_that_is_empty_long_or_needs_an_escape_is_refused(name: str) -> None:
    with pytest.raises(EntryFault):
        checked_name(name)
