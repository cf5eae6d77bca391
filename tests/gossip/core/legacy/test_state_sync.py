"""Requests to legacy nodes over HTTP, their answers, and what is pushed to them."""

import json

import pytest

from gossip.core.legacy.state_sync import TURN
from gossip.core.limits import Limits
from gossip.core.machine.effects import Fetch
from gossip.core.machine.events import LinkBlocked, LinkId, LinkWritable
from tests.support.core.core_harness import BOOTSTRAP, ME, Subject, bootstrapped, pushed, sent
from tests.support.core.frames import join, legacy_join, message
from tests.support.core.legacy_state import STATE, alive, answer, fetches, keys, state

NAMES = "http://boot.example:3001/gossip/peers?tag=legacy-node"

# Where to fetch


@pytest.mark.parametrize(
    ("endpoint", "url"),
    [
        ("ws://p.example:3001/ws", STATE),
        ("wss://p.example/behind/ws", "https://p.example/behind/gossip/state"),
    ],
)
def test_state_url_is_derived_from_gossip_endpoint(endpoint: str, url: str) -> None:
    subject = Subject()
    subject.accept(1)
    subject.receive(1, legacy_join("p", gossipEndpoint=endpoint))
    assert fetches(subject.wait(2.0)) == [url]


@pytest.mark.parametrize("loopback", [False, True])
def test_a_fetch_may_use_loopback_only_for_a_loopback_peer(loopback: bool) -> None:
    subject = Subject()
    subject.accept(1, loopback=loopback)
    subject.receive(1, legacy_join("p"))
    [fetch] = [effect for effect in subject.wait(2.0) if isinstance(effect, Fetch)]
    assert fetch.loopback_allowed == loopback
    assert fetch.most == subject.config.limits.body


# Bad answers


@pytest.mark.parametrize(
    ("body", "reason"),
    [
        (None, "fetch"),
        (b"", "plain-state"),
        (b"\xff", "plain-state"),
        (b"[]", "plain-state"),
        (b'{"state":{"nodeId":"p","data":[]}}', "plain-state"),
        (b"[" * 100_000, "plain-state"),
        (state(*keys(1), node_id="q"), "plain-state"),
        (state(*keys(1), node_id=None), "plain-state"),
        (state(*keys(1), node_id="p" * 257), "plain-state"),
    ],
    ids=["none", "empty", "binary", "array", "data", "deep", "other", "no id", "long id"],
)
def test_invalid_fetch_response_is_counted_and_fetch_is_retried_after_poll_interval(
    body: bytes | None, reason: str
) -> None:
    subject = Subject()
    subject.legacy(1, "p")
    assert fetches(subject.wait(2.0)) == [STATE]
    answer(subject, body)
    assert subject.refused[reason] == 1
    assert list(subject.node.entries()) == []
    assert fetches(alive(subject, TURN - 3, 1)) == []
    assert fetches(alive(subject, 5, 1)) == [STATE]


def test_unrequested_http_response_is_ignored() -> None:
    subject = Subject()
    subject.legacy(1, "p")
    assert answer(subject, state(*keys(1))) == []
    assert list(subject.node.entries()) == []


# The whole state


def test_full_transfer_to_legacy_node_waits_until_connection_is_writable() -> None:
    subject = Subject(limits=Limits(slice_entries=10))
    subject.hold(*keys(25))
    subject.accept(1)
    subject.handle(LinkBlocked(LinkId(1)))
    assert pushed(subject.receive(1, legacy_join("p")), 1) == []
    effects = subject.handle(LinkWritable(LinkId(1)))
    assert len(pushed(effects, 1)) == 25
    assert [len(frame["data"]) for frame in sent(effects, 1)] == [10, 10, 5]


def test_blocked_full_transfer_continues_on_second_connection() -> None:
    subject = Subject()
    subject.hold(*keys(3))
    subject.accept(1)
    subject.handle(LinkBlocked(LinkId(1)))
    assert pushed(subject.receive(1, legacy_join("p")), 1) == []
    assert pushed(subject.legacy(2, "p"), 2) == ["k0", "k1", "k2"]


def test_data_is_synced_in_both_directions_after_legacy_node_restarts() -> None:
    subject = Subject()
    subject.hold(*keys(3))
    subject.legacy(1, "p")
    subject.wait(2.0)
    answer(subject, state(*keys(4), count=4))
    alive(subject, 40, 4)
    subject.lose(1)
    assert pushed(subject.legacy(2, "p"), 2) == ["k0", "k1", "k2", "k3"]
    assert fetches(alive(subject, 5, 0, link=2)) == [STATE]


def test_restarted_legacy_node_receives_data_on_new_connection_while_old_one_is_open() -> None:
    # A machine that loses power doesn't close its connections, so the first one still looks open.
    subject = Subject()
    subject.hold(*keys(3))
    subject.legacy(1, "p")
    subject.accept(2)
    # A restarted legacy node reports version 0, because it has lost its data.
    effects = subject.receive(2, legacy_join("p") | {"version": 0})
    assert (pushed(effects, 1), pushed(effects, 2)) == ([], ["k0", "k1", "k2"])


def test_full_transfer_waits_for_blocked_new_connection_instead_of_using_old_one() -> None:
    subject = Subject()
    subject.hold(*keys(3))
    subject.legacy(1, "p")
    subject.accept(2)
    subject.handle(LinkBlocked(LinkId(2)))
    assert pushed(subject.receive(2, legacy_join("p") | {"version": 0}), 1) == []
    assert pushed(subject.handle(LinkWritable(LinkId(2))), 2) == ["k0", "k1", "k2"]


# The id of a dialed peer


def names(*node_ids: object) -> bytes:
    """Return a response body for `GET /gossip/peers` that lists these node IDs."""
    peers = [{"nodeId": node_id, "status": "active"} for node_id in node_ids]
    return json.dumps({"success": True, "peers": peers}).encode()


def test_a_silent_dialed_peer_is_asked_for_its_id_over_http() -> None:
    subject = bootstrapped()
    effects = subject.reach(1, BOOTSTRAP)
    assert fetches(effects + subject.wait(0.9)) == []
    assert fetches(subject.wait(1.1)) == [NAMES]
    answer(subject, names("p", "q"), url=NAMES)
    assert subject.statuses() == {"p": "active"}
    [member] = subject.node.members()
    assert member.record.gossip_endpoint == BOOTSTRAP


def test_peer_that_sent_join_is_not_asked_for_id_over_http() -> None:
    subject = Subject()
    subject.reach(2, "ws://a.example:3001/ws")
    subject.receive(2, join("a"))
    subject.accept(3)
    assert [url for url in fetches(subject.wait(5.0)) if "/peers" in url] == []


@pytest.mark.parametrize(
    ("body", "reason"),
    [
        (None, "fetch"),
        (b"{", "plain-peers"),
        (b'{"peers":{}}', "plain-peers"),
        (names(7), "plain-peers"),
        (names("p" * 257), "plain-peers"),
    ],
)
def test_http_lookup_of_peer_id_counts_as_error_if_response_has_no_valid_id(
    body: bytes | None, reason: str
) -> None:
    subject = bootstrapped()
    subject.reach(1, BOOTSTRAP)
    subject.wait(2.0)
    answer(subject, body, url=NAMES)
    assert subject.statuses() == {}
    assert subject.refused[reason] == 1


def test_empty_http_peer_list_received_before_join_message_is_not_an_error() -> None:
    subject = bootstrapped()
    subject.reach(1, BOOTSTRAP)
    subject.wait(2.0)
    answer(subject, names(), url=NAMES)
    subject.receive(1, join("a"))
    assert subject.statuses() == {"a": "active"}
    assert not subject.refused


def test_a_peer_that_answers_with_our_own_id_is_not_listed() -> None:
    subject = bootstrapped()
    subject.reach(1, BOOTSTRAP)
    subject.wait(2.0)
    answer(subject, names(ME), url=NAMES)
    assert subject.statuses() == {}


def test_peer_whose_join_message_is_delayed_is_not_mistaken_for_legacy_node() -> None:
    """On a slow network, a native node's HTTP peer list may arrive before its `join`."""
    subject = bootstrapped()
    subject.joined(9, "a")
    subject.reach(1, BOOTSTRAP)
    subject.wait(2.0)
    listed = {"nodeId": "a", "capabilities": ["gx2"], "gossipEndpoint": BOOTSTRAP}
    effects = answer(subject, json.dumps({"peers": [listed]}).encode(), url=NAMES)
    assert sent(effects, 9) == []
    subject.receive(1, join("a"))
    subject.lose(9)
    assert subject.record("a").native
    assert subject.statuses() == {"a": "active"}
    assert pushed(subject.write("k", b"1"), 1) == ["k"]


def test_peer_announcement_does_not_make_its_sender_a_member() -> None:
    subject = bootstrapped()
    subject.reach(1, BOOTSTRAP)
    peer = {"id": "x", "gossipEndpoint": "ws://x.example:3001/ws"}
    # An announcement has a `ttl` of 1 when it is first sent, and 0 after it is forwarded.
    for ttl in (0, 1):
        subject.receive(1, message("join", "q", {"type": "peer_announcement", "peer": peer}, ttl))
    assert subject.statuses() == {}
