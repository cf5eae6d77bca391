"""Tags in the core: how a node publishes its own tags, and reports changes to other nodes' tags."""

from collections.abc import Iterable
from typing import Any

import pytest

from gossip.core.errors import ConfigurationError, EntryFault, WriteRefused
from gossip.core.fields import to_json
from gossip.core.machine.effects import Effect, Notice, NoticeKind
from gossip.core.machine.events import RulesChanged, StopRequested, TagRequested
from gossip.core.members.record import unseal
from gossip.core.replica.entries import Entry
from gossip.core.roster.tags import MAX_JSON_BYTES, checked_name, checked_value
from gossip.core.trust.admission_rules import ClusterKey, Rules
from tests.support.core.core_harness import ME, Subject, sent
from tests.support.core.core_pair import Pair
from tests.support.core.frames import record, row
from tests.support.core.member_table import (
    accuse,
    deliver_rows,
    later,
    listening,
    own_row,
    pushed_rows,
    suspicion,
    table,
)

ROOM = MAX_JSON_BYTES - len('{"a":""}')
"""The maximum length of a tag's value, in bytes, if it is the only tag and is named `a`."""


def tag(subject: Subject, name: str, value: str | None, ttl: float | None = None) -> list[Effect]:
    return subject.handle(TagRequested(name, value, None if ttl is None else round(ttl * 1000)))


def published(subject: Subject) -> dict[str, str]:
    """Return the tags in the node's published row, as its peers see them."""
    return unseal(own_row(subject)["value"]).tags


def updates(effects: Iterable[Effect]) -> list[tuple[str, str, dict[str, str] | None]]:
    return [
        (effect.subject, effect.detail, effect.tags)
        for effect in effects
        if isinstance(effect, Notice) and effect.kind is NoticeKind.PEER_UPDATED
    ]


def refusal(subject: Subject, name: str, value: str | None) -> str:
    with pytest.raises(WriteRefused) as caught:
        subject.node.check_tag(name, value, {})
    before = subject.own().tags
    tag(subject, name, value)
    assert subject.own().tags == before
    return caught.value.reason


def test_peer_receives_configured_tags_and_runtime_changes() -> None:
    pair = Pair(tags={"role": "signer"})
    assert pair.ours.record("0xpeer").tags == {"role": "signer"}
    pair.deliver([*tag(pair.theirs, "zone", "a"), *pair.theirs.wait(0.2)], pair.theirs)
    assert pair.ours.record("0xpeer").tags == {"role": "signer", "zone": "a"}


def test_refutation_does_not_corrupt_tag_whose_name_is_incarnation() -> None:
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


def test_tag_changes_are_published_at_most_once_per_second_and_last_value_wins() -> None:
    subject = listening()
    first = subject.own().incarnation
    for number in range(100):
        tag(subject, "load", str(number))
        assert subject.own().tags == {"load": str(number)}
        subject.wait(0.025)
    assert subject.own().incarnation == first + 3
    subject.wait(0.51)
    assert (subject.own().incarnation, published(subject)) == (first + 4, {"load": "99"})


def test_tag_change_reverted_before_publishing_is_never_sent() -> None:
    subject = listening()
    tag(subject, "a", "1")
    subject.wait(0.5)
    effects = [*tag(subject, "a", "2"), *tag(subject, "a", "1"), *subject.wait(3.0)]
    assert (pushed_rows(effects), updates(effects)) == ({}, [])


def test_tag_change_does_not_delay_refutation() -> None:
    subject = listening()
    tag(subject, "a", "1")
    before = subject.own().incarnation
    accuse(subject)
    assert subject.own().incarnation == before + 1


def test_refreshing_tag_ttl_sends_nothing_and_postpones_expiry() -> None:
    subject = listening()
    assert updates(tag(subject, "signer", "x", ttl=15)) == [(ME, "signer=x", {"signer": "x"})]
    subject.wait(1.0)
    for _ in range(5):
        effects = [*tag(subject, "signer", "x", ttl=15), *subject.wait(14.9)]
        assert (pushed_rows(effects), updates(effects)) == ({}, [])
    assert updates(subject.wait(0.2)) == [(ME, "signer removed", {})]
    assert published(subject) == {}


def test_tags_expire_independently_and_ignore_wall_clock_jumps() -> None:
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
def test_configured_tag_is_restored_when_runtime_override_ends(ttl: float | None) -> None:
    subject = listening(tags={"role": "signer"})
    tag(subject, "role", "draining", ttl)
    assert published(subject) == {"role": "draining"}
    if ttl is None:
        tag(subject, "role", None)
    subject.wait(2.1)
    assert published(subject) == {"role": "signer"}
    assert refusal(subject, "role", None) == "setting"


def test_tags_one_byte_over_size_limit_are_refused() -> None:
    subject = listening()
    assert refusal(subject, "a", "x" * (ROOM + 1)) == "tags"
    assert refusal(subject, "a", "\0" * (ROOM // 6 + 1)) == "tags"
    tag(subject, "a", "x" * ROOM)
    assert published(subject) == {"a": "x" * ROOM}
    assert refusal(subject, "b", "") == "tags"


def test_pending_tags_count_towards_size_limit() -> None:
    node, large = Subject().node, "x" * 600
    node.check_tag("a", large, {"a": large})
    with pytest.raises(WriteRefused, match="bytes as JSON"):
        node.check_tag("b", large, {"a": large})


def test_overridden_configured_tag_still_counts_towards_size_limit() -> None:
    subject = listening(tags={"a": "x" * ROOM})
    tag(subject, "a", "")
    assert refusal(subject, "b", "") == "tags"


LARGE: dict[str, Any] = {
    "name": '"' * 512,
    "region": '"' * 512,
    "public_key": "k" * 512,
    "software": "s" * 100,
}


def test_tag_size_limit_leaves_room_for_other_record_fields_to_grow() -> None:
    subject = listening(**LARGE)
    for size in range(ROOM):
        tag(subject, "a", "x" * size)
    assert 0 < len(subject.own().tags["a"]) < ROOM - 1
    keys = tuple(ClusterKey(bytes([number]) * 32) for number in range(32))
    subject.handle(RulesChanged(Rules(keys=keys)))
    last = unseal(sent(subject.handle(StopRequested()))[-1]["data"]["row"]["value"])
    assert (last.tags, len(last.cluster_keys)) == (subject.own().tags, 32)


def test_tag_size_limit_is_lower_on_node_behind_nat() -> None:
    assert published(listening(**LARGE, tags={"a": "x"})) == {"a": "x"}
    assert refusal(listening(**LARGE, gossip_endpoint=None), "a", "x") == "tags"


def test_configured_tags_too_large_for_record_raise_configuration_error() -> None:
    with pytest.raises(ConfigurationError, match="GOSSIP_TAGS: the tags would take"):
        Subject(tags={"a": "x" * ROOM}, **LARGE)


def test_update_notice_is_emitted_only_when_tags_of_known_member_change() -> None:
    subject = listening()
    first = record("x", tags={"role": "signer", "zone": "a"})
    [joined] = [each for each in deliver_rows(subject, row(first)) if isinstance(each, Notice)]
    assert (joined.kind, joined.tags) == (NoticeKind.PEER_JOINED, first.tags)
    assert updates(deliver_rows(subject, suspicion(first), row(later("x", tags=first.tags)))) == []
    changed = deliver_rows(subject, row(later("x", 2, tags={"role": "idle"})))
    assert updates(changed) == [("x", "role=idle, zone removed", {"role": "idle"})]


def test_record_with_non_string_tag_value_is_refused() -> None:
    subject = listening()
    deliver_rows(subject, row(record("x", tags={"role": 1})))
    assert "x" not in subject.statuses()
    assert subject.refused == {"record": 1}


@pytest.mark.parametrize("name", ["", "a b", "-a", "a" * 65])
def test_invalid_tag_name_is_refused(name: str) -> None:
    with pytest.raises(EntryFault):
        checked_name(name)


@pytest.mark.parametrize(
    ("value", "message"), [("cut \ud83d", "not valid Unicode"), (5, "string, not int")], ids=ascii
)
def test_invalid_tag_value_raises_error_with_cause(value, message):
    with pytest.raises(EntryFault, match=message):
        checked_value(value)
