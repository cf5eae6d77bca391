"""Messages at one node: order, gaps, forwarding, and what peers cannot make it do."""

from collections.abc import Iterable
from typing import Any

import msgspec
import pytest
from msgspec import Raw

from gossip.core.effects import Deliver, Effect, Notice
from gossip.core.events import LinkBlocked, LinkId, LinkWritable, SendRequested
from gossip.core.limits import Limits
from gossip.core.members.admission_rules import Admission
from gossip.core.members.record import NATIVE, NodeKey, bound_id
from gossip.core.user_messages import CAPABILITY, DeliveryGap, Outgoing
from gossip.core.user_messages.inbound import FRESH
from gossip.core.user_messages.outbound import signed_text
from gossip.core.wire.encoding import framed
from gossip.core.wire.messages import MOST_POSTED, Ack, Post, Round
from tests.support import meeting
from tests.support.core import ME, Subject, closed, notices, sent
from tests.support.frames import WALL, Frame, key_of, record, row, rows

ABLE: dict[str, Any] = {"capabilities": (NATIVE, CAPABILITY), "started": WALL}
LONG = b'"%b"' % (b"x" * 100_000)


def linked(**changes: Any) -> Subject:
    """A node with the peers a and b, which take messages, and old, which does not."""
    subject = Subject(suspicion_timeout=1e6, **changes)
    subject.joined(1, "a", **ABLE)
    subject.joined(2, "b", **ABLE)
    subject.joined(3, "old")
    subject.wait(5)
    return subject


def post(n: int, value: bytes | None = None, **fields: Any) -> Post:
    """A frame with one message, whose value is its number by default."""
    item = Raw(b'{"topic":"t","value":%b}' % (value or b"%d" % n))
    return Post(**{"run": WALL, "n": n, "items": (item,)} | fields)


def signed(subject: Subject, plain: Post, key: NodeKey | None = None, **fields: Any) -> bytes:
    """The same frame as b signs it."""
    fields = {"origin": "b", "at": subject.wall, "hops": 3} | fields
    plain = msgspec.structs.replace(plain, **fields)
    signature = (key or key_of("b")).sign(signed_text(plain))
    return framed(msgspec.structs.replace(plain, signature=signature))


def heard(effects: Iterable[Effect]) -> list[object]:
    """The values that listeners got, and "gap" for each gap."""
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


def test_messages_share_frames_and_go_only_to_peers_that_take_them() -> None:
    subject = linked()
    subject.legacy(4, "legacy")
    effects = send(subject, times=MOST_POSTED + 1)
    assert [len(each["items"]) for each in posts(effects, 1)] == [MOST_POSTED, 1]
    assert len(heard(effects)) == MOST_POSTED + 1
    effects += subject.wait(20)
    assert posts(effects, 3) == posts(effects, 4) == []
    reasons = [subject.node.unreachable(to) for to in ("a", ME, "old", "legacy", "nobody")]
    assert reasons == [None, None, "unsupported", "unsupported", "unknown"]


def query(n: int, sent_at: int) -> Post:
    item = b'{"topic":"t","value":1,"reply":"r","sent":%d,"timeout":9000}' % sent_at
    return post(n, items=(Raw(item),))


def time_left(subject: Subject, effects: Iterable[Effect]) -> int | None:
    """Milliseconds until the deadline of the only message that listeners got."""
    [item] = (item for each in effects if isinstance(each, Deliver) for item in each.items)
    assert not isinstance(item, DeliveryGap)
    return item.deadline and item.deadline - subject.wall


def test_our_query_says_when_it_was_sent_even_after_our_clock_was_set_back() -> None:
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
def test_the_time_under_way_counts_whatever_the_clocks_say(
    skew: int, delay: int, left: int
) -> None:
    subject = linked()
    subject.receive(1, framed(Round(subject.wall + skew)))
    subject.wait(65)
    # A thin line, or a pause of this node, delays the readings of the clock as well.
    subject.receive(1, framed(Round(subject.wall + skew - delay)))
    effects = subject.receive(1, framed(query(1, subject.wall + skew - delay)))
    assert time_left(subject, effects) == pytest.approx(left, abs=2)


@pytest.mark.parametrize(
    ("skew", "delay", "left"),
    [(0, 0, 9_000), (-3_600_000, 0, 9_000), (3_600_000, 0, 9_000), (0, 4_000, 7_000)],
)
def test_a_query_of_a_member_without_a_link_never_expires_early(
    skew: int, delay: int, left: int
) -> None:
    subject = linked()
    subject.receive(1, rows(row(record("far", **ABLE))))
    at = subject.wall - delay
    frame = signed(subject, query(1, at + skew), key_of("far"), origin="far", at=at)
    assert time_left(subject, subject.receive(1, frame)) == left


def test_a_query_of_an_earlier_release_has_no_deadline() -> None:
    subject = linked()
    old = post(1, items=(Raw(b'{"topic":"t","value":1,"reply":"r"}'),))
    assert time_left(subject, subject.receive(1, framed(old))) is None


def test_a_first_frame_that_was_overtaken_is_delivered_first() -> None:
    subject = linked()
    assert heard(subject.receive(1, framed(post(2)))) == []
    assert heard(subject.receive(1, framed(post(1))) + subject.wait(5)) == [1, 2]


def test_a_frame_that_stays_away_is_a_gap_and_is_not_delivered_later() -> None:
    subject = linked()
    effects = [each for n in (1, 3, 5) for each in subject.receive(1, framed(post(n)))]
    effects += subject.wait(2) + subject.receive(1, framed(post(2)))
    assert heard(effects) == [1, "gap", 3, "gap", 5]


def test_frames_of_an_earlier_run_are_dropped() -> None:
    subject = linked()
    frames = post(1), post(1, b"7", run=WALL + 9), post(2)
    assert heard(e for each in frames for e in subject.receive(1, framed(each))) == [1, "gap", 7]


def test_early_frames_take_bounded_memory() -> None:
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
def test_an_invalid_message_is_neither_delivered_nor_forwarded(item: bytes) -> None:
    subject = linked()
    [only] = subject.receive(2, signed(subject, post(1, items=(Raw(item),))))
    assert notices([only]) == [("input_refused", "b")]
    assert subject.refused.total() == 1


def test_a_plain_frame_that_is_too_long_or_for_another_node_is_invalid() -> None:
    subject = linked()
    for each in post(1, items=post(1, LONG).items * 3), post(1, to="b"):
        assert all(isinstance(effect, Notice) for effect in subject.receive(1, framed(each)))
    assert subject.refused == {"post": 2}


def test_a_signed_frame_is_forwarded_once_and_while_it_has_hops() -> None:
    subject = linked()
    frame = signed(subject, post(1, to="a"))
    effects = subject.receive(2, frame) + subject.receive(2, frame)
    effects += subject.receive(2, signed(subject, post(2, to="a"), hops=0))
    assert [(each["n"], each["hops"]) for each in posts(effects, 1)] == [(1, 2)]
    assert heard(effects) == []


def test_a_replay_delivers_nothing_after_its_sender_was_forgotten() -> None:
    subject = linked()
    frame = signed(subject, post(1), flood=True)
    assert heard(subject.receive(1, signed(subject, post(1)))) == [1]
    left = record("b", incarnation=WALL + 1, left=subject.wall + 1_000, **ABLE)
    subject.receive(2, rows(row(left)))
    subject.lose(2, 1000)
    subject.wait(3 * FRESH)
    assert subject.node.unreachable("b") == "unknown"
    subject.joined(4, "b", incarnation=WALL + 2, **ABLE)
    assert heard(subject.receive(1, frame) + subject.wait(3)) == ["gap"]


def test_under_require_another_key_cannot_take_over_an_id_that_comes_from_a_key() -> None:
    met = meeting.Meeting(meeting.rules(), meeting.rules())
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


def test_under_require_a_node_that_never_saw_the_true_key_refuses_another() -> None:
    subject = meeting.Meeting(meeting.rules(), meeting.rules()).acceptor
    victim, liar = bound_id(bytes.fromhex(key_of("b").public)), key_of("liar")
    false = record(victim, node_key=liar.public, gossip_endpoint=None, **ABLE)
    subject.receive(1, rows(row(false, key=liar)))
    subject.wait(1)
    lie = subject.as_from_peer(1, signed(subject, post(1), liar, origin=victim))
    assert (heard(subject.receive(1, lie)), subject.refused["post-origin"]) == ([], 1)


@pytest.mark.parametrize("listed", [False, True])
def test_under_require_only_a_members_file_protects_a_chosen_id(listed: bool) -> None:
    members = {(name, meeting.key_of(name).public) for name in (meeting.DIALER, meeting.ACCEPTOR)}
    rules = meeting.rules(members=frozenset({*members, ("b", key_of("b").public)}))
    subject = meeting.Meeting(*[rules if listed else meeting.rules()] * 2).acceptor
    liar, real = key_of("liar"), record("b", gossip_endpoint=None, **ABLE)
    false = msgspec.structs.replace(real, node_key=liar.public, incarnation=WALL + 1)
    subject.receive(1, rows(row(real), row(false, key=liar)))
    subject.wait(1)
    lie = subject.as_from_peer(1, signed(subject, post(1), liar))
    assert heard(subject.receive(1, lie)) == ([] if listed else [1])


def test_a_node_that_nobody_would_hear_says_so() -> None:
    bound = bound_id(bytes.fromhex(key_of("b").public))
    assert meeting.node(bound, meeting.rules()).node.unreachable("") == "unproven"
    assert meeting.node(bound, meeting.rules(Admission.ACCEPT)).node.unreachable("") is None
    assert meeting.node("plain", meeting.rules()).node.unreachable("") is None


def test_a_blocked_link_makes_senders_wait_until_it_drains() -> None:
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
    """Let time pass in which a and b answer."""
    for _ in range(seconds * 4):
        subject.wait(0.25)
        for link in 1, 2:
            subject.receive(link, framed(Ack()))


def test_a_slow_peer_holds_up_only_what_is_for_it_and_health_names_it() -> None:
    subject = linked()
    congest(subject, 1, "a")
    pass_time(subject, 1)
    assert (held_up(subject), slow_reasons(subject)) == (["", "a"], [])
    pass_time(subject, 2)
    assert (held_up(subject), slow_reasons(subject)) == (["a"], ["slow: messages pile up for 'a'"])
    subject.handle(LinkWritable(LinkId(1)))
    assert held_up(subject) == []
    congest(subject, 1, "a")
    assert held_up(subject) == ["a"]
    subject.handle(LinkWritable(LinkId(1)))
    pass_time(subject, 11)
    congest(subject, 1, "a")
    assert (held_up(subject), slow_reasons(subject)) == (["", "a"], [])


def test_if_all_peers_are_slow_senders_wait_and_nothing_is_lost() -> None:
    subject = linked()
    congest(subject, 1, "a")
    congest(subject, 2, "b")
    pass_time(subject, 3)
    assert held_up(subject) == ["", "a", "b"]


def test_messages_for_another_member_go_round_a_slow_forwarder() -> None:
    subject = linked()
    subject.receive(1, rows(row(record("far", **ABLE))))
    subject.receive(1, signed(subject, post(1), key_of("far"), origin="far"))
    pass_time(subject, 1)
    congest(subject, 1, "far")
    assert subject.node.must_wait("far")
    pass_time(subject, 3)
    assert not subject.node.must_wait("far")
    assert [each["flood"] for each in posts(send(subject, to="far"), 2)] == [True]


def test_a_frozen_peer_holds_no_sender_up() -> None:
    subject = Subject(probe_interval=1.0)
    subject.joined(1, "a", **ABLE)
    subject.handle(LinkBlocked(LinkId(1)))
    send(subject, LONG)
    assert subject.node.congested
    subject.wait(3)
    assert not subject.node.congested


def test_a_forwarder_drops_what_a_blocked_link_has_no_room_for_but_passes_trailers() -> None:
    subject = linked(limits=Limits(posts_behind=250_000))
    subject.handle(LinkBlocked(LinkId(1)))
    frames = [*(post(n, LONG) for n in range(1, 6)), post(5, items=())]
    effects = [e for each in frames for e in subject.receive(2, signed(subject, each))]
    assert [each["n"] for each in posts(effects, 1)] == [1, 2, 5]
    assert (subject.refused["post-blocked"], closed(effects)) == (3, {})


def test_a_new_link_gets_the_trailers_long_after_the_last_frame() -> None:
    subject = linked()
    send(subject, to="a")
    subject.wait(60)
    subject.joined(4, "a", anew=True, **ABLE)
    assert [(each["n"], each["to"]) for each in posts(subject.wait(1), 4)] == [(1, "a")]


def test_numbers_are_not_used_again_after_a_destination_was_forgotten() -> None:
    subject = linked(limits=Limits(members=2))
    effects = [each for to in ("a", "b", "", "a") for each in send(subject, to=to)]
    assert [each["n"] for each in posts(effects, 1) if "to" in each] == [1, 2]


@pytest.mark.parametrize(("most", "own", "forwarded"), [(1, [0], []), (3, [2], [1])])
def test_a_hop_limit_bounds_our_messages_and_those_that_we_forward(
    most: int, own: list[int], forwarded: list[int]
) -> None:
    subject = linked(max_ttl=most, max_ttl_is_set=True)
    subject.receive(1, rows(row(record("far", **ABLE))))
    ours = subject.handle(SendRequested((Outgoing("t", b"1"),)))
    assert [each.get("hops", 0) for each in posts(ours, 1)] == own
    theirs = subject.receive(2, signed(subject, post(1), hops=16))
    assert heard(theirs) == [1]
    assert [each.get("hops", 0) for each in posts(theirs, 1)] == forwarded


def test_a_node_that_sends_no_messages_keeps_no_ids_of_members_that_came_and_went() -> None:
    subject = Subject()
    for link in range(1, 20):
        subject.joined(link, f"container-{link}")
        subject.wait(1)
    assert max(map(len, subject.node._table._followers)) <= 1
