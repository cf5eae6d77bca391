"""A node without a cluster key admits only local peers, and redials only the members it knew."""

import pytest
from msgspec.structs import replace

from gossip.core.machine.context import CloseCode
from gossip.core.machine.effects import Notice
from gossip.core.machine.events import Started
from gossip.core.trust import rejections
from gossip.core.trust.admission_rules import Rules
from gossip.core.wire.encoding import encode_entry
from tests.support.core.core_harness import Subject, closed, dials, kinds, sent
from tests.support.core.frames import WALL, join, legacy_join, record, row

LOCAL_ONLY = Rules(local_only=True)
URL = "ws://localhost:3002/ws"


def details(effects):
    return " ".join(effect.detail for effect in effects if isinstance(effect, Notice))


@pytest.mark.parametrize("hello", [join, legacy_join])
def test_only_peer_on_loopback_may_join(hello):
    subject = Subject(admission=LOCAL_ONLY)
    effects = subject.accept(1) + subject.receive(1, hello("stranger"))
    assert (sent(effects), closed(effects)) == ([], {1: CloseCode.NOT_ADMITTED})
    assert rejections.NO_KEY_HERE in details(effects)
    subject.accept(2, loopback=True)
    subject.receive(2, hello("neighbor"))
    assert subject.statuses() == {"neighbor": "active"}


def test_silent_remote_peer_receives_nothing_and_is_disconnected():
    subject = Subject(admission=LOCAL_ONLY)
    effects = subject.accept(1) + subject.write("k", b"1") + subject.wait(10)
    assert (sent(effects), list(closed(effects))) == ([], [1])


def test_bootstrap_peer_that_resolves_to_another_machine_is_refused():
    url = "ws://peer1:3001/ws"
    subject = Subject(admission=LOCAL_ONLY, bootstrap=(url,))
    effects = subject.reach(1, url) + subject.receive(1, join("stranger"))
    assert (kinds(effects), closed(effects)) == (["join"], {1: CloseCode.NOT_ADMITTED})
    assert subject.statuses() == {}


def first_join_after_restart(stored, **changes):
    subject = Subject(started=False, seed=2, node_id="dialer", admission=LOCAL_ONLY, **changes)
    peer = replace(stored, row=encode_entry(row(stored)).decode())
    assert URL in dials(subject.handle(Started(WALL, (peer,))) + subject.wait(1))
    [frame] = sent(subject.reach(1, URL, loopback=True))
    return frame


@pytest.mark.parametrize("left", [None, WALL + 60_000, WALL - 10**10])
@pytest.mark.parametrize(("listener", "joins"), [("former", True), ("unrelated", False)])
def test_only_remembered_member_may_answer_at_its_address(left, listener, joins):
    frame = first_join_after_restart(record("former", gossip_endpoint=URL, left=left))
    other = Subject(node_id=listener, admission=LOCAL_ONLY)
    effects = other.accept(1, loopback=True) + other.receive(1, frame)
    assert bool(other.statuses()) is joins
    assert (rejections.WANTS_ANOTHER in details(effects)) is not joins


def test_any_node_may_answer_at_bootstrap_url():
    frame = first_join_after_restart(record("former", gossip_endpoint=URL), bootstrap=(URL,))
    replacement = Subject(node_id="replacement", admission=LOCAL_ONLY)
    replacement.accept(1, loopback=True)
    replacement.receive(1, frame)
    assert list(replacement.statuses().values()) == ["active"]
