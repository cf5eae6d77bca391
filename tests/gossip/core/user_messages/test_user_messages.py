"""Tests of application messages on one node: ordering, gaps, forwarding and invalid input."""

from collections.abc import Iterable
from typing import Any

import msgspec
import pytest
from msgspec import Raw

from gossip.core.limits import Limits
from gossip.core.machine.effects import Deliver, Effect, Notice
from gossip.core.machine.events import LinkBlocked, LinkId, LinkWritable, SendRequested
from gossip.core.machine.message_items import DeliveryGap, Outgoing
from gossip.core.members.record import NodeKey, bound_id
from gossip.core.trust.admission_rules import Admission
from gossip.core.user_messages.inbound import MAX_FRESH_AGE
from gossip.core.user_messages.outbound import signed_text
from gossip.core.wire.encoding import framed
from gossip.core.wire.messages import MAX_POST_ITEMS, Ack, Post, Round
from tests.support.core import core_handshake
from tests.support.core.core_harness import ME, Subject, closed, notices, pushed, sent
from tests.support.core.frames import WALL, Frame, key_of, record, row, rows

ABLE: dict[str, Any] = {"started": WALL}
LONG = b'"%b"' % (b"x" * 100_000)


def linked(**changes: Any) -> Subject:
    """Return a node with the native peers `a` and `b`, and the legacy peer `legacy`."""
    subject = Subject(suspicion_timeout=1e6, **changes)
    subject.joined(1, "a", **ABLE)
    subject.joined(2, "b", **ABLE)
    subject.legacy(3, "legacy")
    subject.wait(5)
    return subject


def post(n: int, value: bytes | None = None, **fields: Any) -> Post:
    """Return a frame with one message, whose value defaults to the sequence number."""
    item = Raw(b'{"topic":"t","value":%b}' % (value or b"%d" % n))
    return Post(**{"run": WALL, "n": n, "items": (item,)} | fields)


def signed(subject: Subject, plain: Post, key: NodeKey | None = None, **fields: Any) -> bytes:
    """Sign and encode a frame. By default, the sender is `b` and the key is its own."""
    fields = {"origin": "b", "at": subject.wall, "hops": 3} | fields
    plain = msgspec.structs.replace(plain, **fields)
    signature = (key or key_of("b")).sign(signed_text(plain))
    return framed(msgspec.structs.replace(plain, signature=signature))


def heard(effects: Iterable[Effect]) -> list[object]:
    """Return the values that were delivered to listeners, with "gap" for each reported gap."""
    items = (item for each in effects if isinstance(each, Deliver) for item in each.items)
    return [
        "gap" if isinstance(item, DeliveryGap) else msgspec.json.decode(item.value)
        for item in items
    ]


def posts(effects: Iterable[Effect], link: int) -> list[Frame]:
    exchanges = (frame["data"] for frame in sent(effects, link))
    return [data for data in exchanges if isinstance(data, dict) and data.get("x") == "post"]


def send(subject: Subject, value: bytes = b"1", to: str = "", times: int = 1) -> list[Effect]:
    return subject.handle(SendRequested((Outgoing("t", value, to),) * times))


def test_message_does_not_overtake_write_that_rate_limit_has_delayed() -> None:
    subject = Subject(suspicion_timeout=1e6)
    for link in range(1, 20):
        subject.joined(link, f"n{link}", **ABLE)
    earlier = [effect for key in range(60) for effect in subject.write(f"k{key}", b"1")]
    assert "k59" not in pushed(earlier, 1)
    effects = send(subject)
    assert "k59" in pushed(effects, 1)
    assert sent(effects, 1)[-1]["data"] == posts(effects, 1)[0]


def test_message_to_one_node_sends_queued_writes_only_to_recipient() -> None:
    subject = Subject(suspicion_timeout=1e6)
    for link in range(1, 20):
        subject.joined(link, f"n{link}", **ABLE)
    for key in range(60):
        subject.write(f"k{key}", b"1")
    effects = send(subject, to="n1")
    assert "k59" in pushed(effects, 1)
    assert sent(effects, 1)[-1]["data"] == posts(effects, 1)[0]
    assert sent(effects, 2) == []
    assert "k59" in pushed(subject.wait(3), 2)


def test_messages_are_batched_and_sent_only_to_native_peers() -> None:
    subject = linked()
    effects = send(subject, times=MAX_POST_ITEMS + 1)
    assert [len(each["items"]) for each in posts(effects, 1)] == [MAX_POST_ITEMS, 1]
    assert len(heard(effects)) == MAX_POST_ITEMS + 1
    effects += subject.wait(20)
    assert posts(effects, 3) == []
    reasons = [subject.node.unreachable(to) for to in ("a", ME, "legacy", "nobody")]
    assert reasons == [None, None, "unsupported", "unknown"]


def query(n: int, sent_at: int) -> Post:
    item = b'{"topic":"t","value":1,"reply":"r","sent":%d,"timeout":9000}' % sent_at
    return post(n, items=(Raw(item),))


def time_left(subject: Subject, effects: Iterable[Effect]) -> int | None:
    """Return the milliseconds until the deadline of the single delivered message."""
    [item] = (item for each in effects if isinstance(each, Deliver) for item in each.items)
    assert not isinstance(item, DeliveryGap)
    return item.deadline and item.deadline - subject.wall


def test_query_send_time_is_unaffected_by_clock_being_set_back() -> None:
    subject = linked()
    asked = SendRequested((Outgoing("t", b"1", "", "r", 9_000),))
    effects = subject.handle(asked)
    assert time_left(subject, effects) == 9_000
    effects += subject.node.handle(asked, subject.now._replace(wall=subject.wall - 3_600_000))
    for frame in posts(effects, 1):
        assert frame["items"][0]["timeout"] == 9_000
        assert frame["items"][0]["sent"] == pytest.approx(subject.wall, abs=2)


@pytest.mark.parametrize("skew", [0, 3_600_000, -3_600_000])
@pytest.mark.parametrize(("delay", "left"), [(0, 9_000), (4_000, 5_000), (20_000, 0)])
def test_query_deadline_subtracts_transit_time_regardless_of_clock_skew(
    skew: int, delay: int, left: int
) -> None:
    subject = linked()
    subject.receive(1, framed(Round(subject.wall + skew)))
    subject.wait(65)
    # A slow network or a pause of this node delays the peer's clock samples as well as the query.
    subject.receive(1, framed(Round(subject.wall + skew - delay)))
    effects = subject.receive(1, framed(query(1, subject.wall + skew - delay)))
    assert time_left(subject, effects) == pytest.approx(left, abs=2)


@pytest.mark.parametrize(
    ("skew", "delay", "left"),
    [(0, 0, 9_000), (-3_600_000, 0, 9_000), (3_600_000, 0, 9_000), (0, 4_000, 7_000)],
)
def test_forwarded_query_never_expires_early_despite_clock_skew(
    skew: int, delay: int, left: int
) -> None:
    subject = linked()
    subject.receive(1, rows(row(record("far", **ABLE))))
    at = subject.wall - delay
    frame = signed(subject, query(1, at + skew), key_of("far"), origin="far", at=at)
    assert time_left(subject, subject.receive(1, frame)) == left


def test_query_without_timeout_has_no_deadline() -> None:
    subject = linked()
    old = post(1, items=(Raw(b'{"topic":"t","value":1,"reply":"r"}'),))
    assert time_left(subject, subject.receive(1, framed(old))) is None


def test_first_two_messages_from_sender_are_delivered_in_order_even_if_they_arrive_swapped() -> (
    None
):
    subject = linked()
    assert heard(subject.receive(1, framed(post(2)))) == []
    assert heard(subject.receive(1, framed(post(1))) + subject.wait(5)) == [1, 2]


def test_missing_frame_is_reported_as_gap_and_dropped_if_arriving_later() -> None:
    subject = linked()
    effects = [each for n in (1, 3, 5) for each in subject.receive(1, framed(post(n)))]
    effects += subject.wait(2) + subject.receive(1, framed(post(2)))
    assert heard(effects) == [1, "gap", 3, "gap", 5]


def test_frames_sent_before_sender_restart_are_dropped() -> None:
    subject = linked()
    frames = post(1), post(1, b"7", run=WALL + 9), post(2)
    assert heard(e for each in frames for e in subject.receive(1, framed(each))) == [1, "gap", 7]


def test_full_reorder_buffer_is_flushed() -> None:
    subject = linked(limits=Limits(posts_held=250_000))
    for n in 2, 3:
        assert heard(subject.receive(1, framed(post(n, LONG)))) == []
    assert len(heard(subject.receive(1, framed(post(4, LONG))))) == 4


@pytest.mark.parametrize(
    "item",
    [
        b'{"topic":"","value":1}',
        b'{"topic":"%b","value":1}' % (b"t" * 513),
        b'{"topic":"t","value":1,"reply":"%b"}' % (b"r" * 513),
        b'{"topic":"t"}',
        b'{"topic":"t","value":1,"reply":"r","timeout":-1}',
        b'{"topic":"t","value":1,"reply":"r","timeout":86400001}',
        b'{"topic":"t","value":"%b"}' % (b"x" * 131_072),
        b'{"topic":"t","value":%b}' % (b"[" * 33 + b"]" * 33),
        b'{"topic":"t","value":1,"more":%b}' % (b"[" * 33 + b"]" * 33),
        b'{"topic":"t","value":1,"more":"\xff"}',
        b'{"topic":"t","value":1,"more":"%b"}' % (b"x" * 256_000),
    ],
    ids=range(11),
)
def test_invalid_message_is_neither_delivered_nor_forwarded(item: bytes) -> None:
    subject = linked()
    [only] = subject.receive(2, signed(subject, post(1, items=(Raw(item),))))
    assert notices([only]) == [("input_refused", "b")]
    assert subject.refused.total() == 1


def test_unsigned_frame_is_rejected_if_oversized_or_addressed_to_another_node() -> None:
    subject = linked()
    for each in post(1, items=post(1, LONG).items * 3), post(1, to="b"):
        assert all(isinstance(effect, Notice) for effect in subject.receive(1, framed(each)))
    assert subject.refused == {"post": 2}


def test_signed_frame_is_forwarded_once_and_only_with_hops_left() -> None:
    subject = linked()
    frame = signed(subject, post(1, to="a"))
    effects = subject.receive(2, frame) + subject.receive(2, frame)
    effects += subject.receive(2, signed(subject, post(2, to="a"), hops=0))
    assert [(each["n"], each["hops"]) for each in posts(effects, 1)] == [(1, 2)]
    assert heard(effects) == []


def test_replayed_frame_is_not_delivered_after_sender_was_forgotten() -> None:
    subject = linked()
    frame = signed(subject, post(1), flood=True)
    assert heard(subject.receive(1, signed(subject, post(1)))) == [1]
    left = record("b", incarnation=WALL + 1, left=subject.wall + 1_000, **ABLE)
    subject.receive(2, rows(row(left)))
    subject.lose(2, 1000)
    subject.wait(3 * MAX_FRESH_AGE)
    assert subject.node.unreachable("b") == "unknown"
    subject.joined(4, "b", incarnation=WALL + 2, **ABLE)
    assert heard(subject.receive(1, frame) + subject.wait(3)) == ["gap"]


@pytest.mark.parametrize(("sent_at", "expected"), [(WALL - 1, ["gap"]), (WALL + 1, [1])])
def test_forwarded_message_from_just_before_receiver_restart_is_not_delivered_again(
    sent_at: int, expected: list[object]
) -> None:
    """The node started at `WALL`, and its previous process may have delivered earlier messages."""
    subject = linked()
    frame = signed(subject, post(1), at=sent_at)
    assert heard(subject.receive(1, frame) + subject.wait(3)) == expected


def test_required_authentication_prevents_takeover_of_key_derived_node_id() -> None:
    met = core_handshake.Meeting(core_handshake.rules(), core_handshake.rules())
    subject, victim = met.acceptor, bound_id(bytes.fromhex(key_of("b").public))
    real = record(victim, node_key=key_of("b").public, gossip_endpoint=None, **ABLE)
    subject.receive(1, rows(row(real, key=key_of("b"))))
    subject.wait(1)
    true = subject.as_from_peer(1, signed(subject, post(1), origin=victim))
    assert heard(subject.receive(1, true)) == [1]
    subject.receive(1, rows(row(real, 1, subject.wall + 60_000, key=key_of("b"))))
    false = msgspec.structs.replace(real, node_key=key_of("liar").public, incarnation=WALL + 1)
    subject.receive(1, rows(row(false, key=key_of("liar"))))
    assert subject.record(victim).node_key == real.node_key
    lie = subject.as_from_peer(1, signed(subject, post(2), key_of("liar"), origin=victim))
    assert (heard(subject.receive(1, lie)), subject.refused["post-origin"]) == ([], 1)


def test_message_with_forged_id_of_unknown_node_is_dropped_if_authentication_is_required() -> None:
    subject = core_handshake.Meeting(core_handshake.rules(), core_handshake.rules()).acceptor
    victim, liar = bound_id(bytes.fromhex(key_of("b").public)), key_of("liar")
    false = record(victim, node_key=liar.public, gossip_endpoint=None, **ABLE)
    subject.receive(1, rows(row(false, key=liar)))
    subject.wait(1)
    lie = subject.as_from_peer(1, signed(subject, post(1), liar, origin=victim))
    assert (heard(subject.receive(1, lie)), subject.refused["post-origin"]) == ([], 1)


@pytest.mark.parametrize("listed", [False, True])
def test_custom_node_id_can_be_impersonated_despite_authentication_without_members_file(
    listed: bool,
) -> None:
    members = {
        (name, core_handshake.key_of(name).public)
        for name in (core_handshake.DIALER, core_handshake.ACCEPTOR)
    }
    rules = core_handshake.rules(members=frozenset({*members, ("b", key_of("b").public)}))
    subject = core_handshake.Meeting(*[rules if listed else core_handshake.rules()] * 2).acceptor
    liar, real = key_of("liar"), record("b", gossip_endpoint=None, **ABLE)
    false = msgspec.structs.replace(real, node_key=liar.public, incarnation=WALL + 1)
    subject.receive(1, rows(row(real), row(false, key=liar)))
    subject.wait(1)
    lie = subject.as_from_peer(1, signed(subject, post(1), liar))
    assert heard(subject.receive(1, lie)) == ([] if listed else [1])


def test_required_authentication_blocks_sending_if_node_id_does_not_match_own_public_key() -> None:
    bound = bound_id(bytes.fromhex(key_of("b").public))
    assert core_handshake.node(bound, core_handshake.rules()).node.unreachable("") == "unproven"
    assert (
        core_handshake.node(bound, core_handshake.rules(Admission.ACCEPT)).node.unreachable("")
        is None
    )
    assert core_handshake.node("plain", core_handshake.rules()).node.unreachable("") is None


def test_blocked_link_causes_congestion_until_writable() -> None:
    subject = linked()
    subject.handle(LinkBlocked(LinkId(1)))
    send(subject)
    assert not subject.node.congested
    send(subject, LONG)
    assert subject.node.congested
    subject.handle(LinkWritable(LinkId(1)))
    assert not subject.node.congested


def held_up(subject: Subject) -> list[str]:
    return [to for to in ("", "a", "b", ME) if subject.node.must_wait(to)]


def slow_reasons(subject: Subject) -> list[str]:
    return [reason for reason in subject.reasons() if reason.startswith("slow")]


def congest(subject: Subject, link: int, peer: str) -> None:
    subject.handle(LinkBlocked(LinkId(link)))
    send(subject, LONG, peer)


def pass_time(subject: Subject, seconds: int) -> None:
    """Advance the clock while the peers `a` and `b` keep sending acks."""
    for _ in range(seconds * 4):
        subject.wait(0.25)
        for link in 1, 2:
            subject.receive(link, framed(Ack()))


def test_slow_peer_delays_only_direct_messages_and_is_reported_by_health_check() -> None:
    subject = linked()
    congest(subject, 1, "a")
    pass_time(subject, 1)
    assert (held_up(subject), slow_reasons(subject)) == (["", "a"], [])
    pass_time(subject, 2)
    assert held_up(subject) == ["a"]
    [reason] = slow_reasons(subject)
    assert "faster than a.example:3001 can receive them" in reason
    subject.handle(LinkWritable(LinkId(1)))
    assert held_up(subject) == []
    congest(subject, 1, "a")
    assert held_up(subject) == ["a"]
    subject.handle(LinkWritable(LinkId(1)))
    pass_time(subject, 11)
    congest(subject, 1, "a")
    assert (held_up(subject), slow_reasons(subject)) == (["", "a"], [])


def test_senders_keep_waiting_when_all_peers_are_slow() -> None:
    subject = linked()
    congest(subject, 1, "a")
    congest(subject, 2, "b")
    pass_time(subject, 3)
    assert held_up(subject) == ["", "a", "b"]


def test_messages_are_routed_around_slow_forwarding_peer() -> None:
    subject = linked()
    subject.receive(1, rows(row(record("far", **ABLE))))
    subject.receive(1, signed(subject, post(1), key_of("far"), origin="far"))
    pass_time(subject, 1)
    congest(subject, 1, "far")
    assert subject.node.must_wait("far")
    pass_time(subject, 3)
    assert not subject.node.must_wait("far")
    assert [each["flood"] for each in posts(send(subject, to="far"), 2)] == [True]


def test_unresponsive_peer_does_not_block_senders() -> None:
    subject = Subject(probe_interval=1.0)
    subject.joined(1, "a", **ABLE)
    subject.handle(LinkBlocked(LinkId(1)))
    send(subject, LONG)
    assert subject.node.congested
    subject.wait(3)
    assert not subject.node.congested


def test_congested_link_drops_forwarded_messages_but_passes_on_last_sequence_number() -> None:
    subject = linked(limits=Limits(posts_behind=250_000))
    subject.handle(LinkBlocked(LinkId(1)))
    frames = [*(post(n, LONG) for n in range(1, 6)), post(5, items=())]
    effects = [e for each in frames for e in subject.receive(2, signed(subject, each))]
    assert [each["n"] for each in posts(effects, 1)] == [1, 2, 5]
    assert (subject.refused["post-blocked"], closed(effects)) == (3, {})


def test_reconnected_peer_is_told_latest_sequence_number_even_if_sender_has_long_been_idle() -> (
    None
):
    subject = linked()
    send(subject, to="a")
    subject.wait(60)
    subject.joined(4, "a", anew=True, **ABLE)
    assert [(each["n"], each["to"]) for each in posts(subject.wait(1), 4)] == [(1, "a")]


def test_sequence_numbers_are_not_reused_after_state_for_recipient_is_evicted() -> None:
    subject = linked(limits=Limits(members=2))
    effects = [each for to in ("a", "b", "", "a") for each in send(subject, to=to)]
    assert [each["n"] for each in posts(effects, 1) if "to" in each] == [1, 2]


@pytest.mark.parametrize(("most", "own", "forwarded"), [(1, [0], []), (3, [2], [1])])
def test_max_ttl_limits_hops_of_sent_and_forwarded_messages(
    most: int, own: list[int], forwarded: list[int]
) -> None:
    subject = linked(max_ttl=most, max_ttl_is_set=True)
    subject.receive(1, rows(row(record("far", **ABLE))))
    ours = subject.handle(SendRequested((Outgoing("t", b"1"),)))
    assert [each.get("hops", 0) for each in posts(ours, 1)] == own
    theirs = subject.receive(2, signed(subject, post(1), hops=16))
    assert heard(theirs) == [1]
    assert [each.get("hops", 0) for each in posts(theirs, 1)] == forwarded


def test_membership_changes_do_not_leak_memory_when_no_messages_are_sent() -> None:
    subject = Subject()
    for link in range(1, 20):
        subject.joined(link, f"container-{link}")
        subject.wait(1)
    assert max(map(len, subject.node._table._followers)) <= 1
