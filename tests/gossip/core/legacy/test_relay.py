"""Which native node forwards updates and heartbeats to a legacy node."""

from hashlib import sha256
from typing import Any

import pytest

from gossip.core.fields import to_json
from gossip.core.limits import Limits
from gossip.core.machine.effects import CloseLink, Effect, Send
from gossip.core.machine.events import LinkBlocked, LinkId, LinkWritable
from tests.support.core.core_harness import ME, Subject, pushed, sent
from tests.support.core.frames import Frame, entry, heartbeat, message, names, row, sync
from tests.support.core.member_table import deliver_rows, later, quiet, suspicion, table

P, Q, FIRST_NATIVE = 1, 2, 3
"""The IDs of the connections to the legacy nodes "p" and "q", and to the first native peer."""
BEFORE, AFTER = "0xa", "0xz"
"""Ids of native nodes that sort before and after ours."""


def listing(*node_ids: str) -> str:
    return "".join(sorted(sha256(each.encode()).hexdigest()[:8] for each in node_ids))


def bridge(natives: dict[str, str] | None = None, **changes: Any) -> Subject:
    """Return a node that is connected to the legacy nodes "p" and "q", and to `natives`.

    `natives` maps the ID of each native peer to its own legacy peers, one letter for each.
    """
    subject = quiet(interval=1e6, heartbeat_interval=1e6)
    subject.legacy(P, "p")
    subject.legacy(Q, "q")
    for link, (node_id, peers) in enumerate((natives or {}).items(), FIRST_NATIVE):
        subject.joined(link, node_id, **({"legacy": listing(*peers)} if peers else {}), **changes)
    subject.wait(1.0)
    return subject


def links(effects: list[Effect]) -> list[int]:
    return sorted(link for each in effects if isinstance(each, Send) for link in each.links)


# The member descriptor


def test_node_advertises_which_legacy_peers_it_is_connected_to() -> None:
    subject = bridge({AFTER: ""})
    assert listing("p", "q") in table(subject, FIRST_NATIVE)[ME]["value"]
    subject.lose(Q)
    subject.wait(2.0)
    assert f'"{listing("p")}"' in table(subject, FIRST_NATIVE)[ME]["value"]


def test_node_advertises_at_most_64_legacy_peers() -> None:
    subject = quiet()
    for link in range(65):
        subject.legacy(link, f"p{link}")
    subject.wait(1.0)
    assert len(subject.own().legacy) == 64 * 8


# Updates


@pytest.mark.parametrize(
    ("natives", "origin", "gets"),
    [
        pytest.param({BEFORE: ""}, BEFORE, [P, Q], id="the writer has no link"),
        pytest.param({AFTER: "p"}, AFTER, [Q], id="the writer sent it"),
        pytest.param({"w": "", BEFORE: "p", AFTER: "q"}, "w", [Q], id="the first bridge sends it"),
        pytest.param({BEFORE: "pq"}, ME, [P, Q], id="others leave it to its origin"),
        pytest.param({AFTER: "pq"}, None, [P, Q], id="a legacy node wrote it"),
    ],
)
def test_exactly_one_non_legacy_node_sends_write_to_each_legacy_node(
    natives: dict[str, str], origin: str | None, gets: list[int]
) -> None:
    write = sync(next(iter(natives)), entry(origin=origin), hops=0)
    assert links(bridge(natives).receive(FIRST_NATIVE, write)) == gets


def test_update_from_legacy_node_is_forwarded_to_all_non_legacy_peers() -> None:
    subject = bridge({BEFORE: "q"} | dict.fromkeys("stuvwxy", ""))
    assert links(subject.receive(P, sync("p", entry()))) == list(range(3, 11))


@pytest.mark.parametrize("failure", ["crash", "link"])
def test_node_resends_recent_updates_to_legacy_peer_if_node_responsible_for_them_fails(
    failure: str,
) -> None:
    subject = bridge({"w": "", BEFORE: "p"})
    assert pushed(subject.receive(FIRST_NATIVE, sync("w", entry(origin="w"), hops=0)), P) == []
    assert pushed(subject.wait(3.0), P) == []
    if failure == "crash":
        subject.lose(FIRST_NATIVE + 1)
    news = suspicion(BEFORE) if failure == "crash" else row(later(BEFORE))
    deliver_rows(subject, news, link=FIRST_NATIVE)
    effects = subject.wait(5.0)
    assert (pushed(effects, P), pushed(effects, Q)) == (["k"], [])


def test_slow_legacy_node_stays_connected_and_later_receives_whole_burst() -> None:
    subject = quiet(interval=1e6, heartbeat_interval=1e6, limits=Limits(outbox_entries=10))
    subject.legacy(P, "p")
    subject.joined(FIRST_NATIVE, "w")
    subject.wait(1.0)
    subject.handle(LinkBlocked(LinkId(P)))
    keys = [f"k{number}" for number in range(30)]
    effects = subject.receive(FIRST_NATIVE, sync("w", *(entry(k, origin="w") for k in keys)))
    effects += subject.wait(1.0)
    assert not any(isinstance(each, CloseLink) for each in effects)
    effects = subject.handle(LinkWritable(LinkId(P))) + subject.wait(1.0)
    assert set(pushed(effects, P)) == set(keys)


# Heartbeats

SIGNED = (
    b'{"type":"heartbeat","from":"p","data":{"ttl":1,"auth":{"z": 1.0E3,"a":"\\u00e9\\/",'
    b'"n":123456789012345678901234567890}},"timestamp":1,"ttl":%d,"messageId":"h","more":[1.50]}'
)


def test_heartbeat_is_forwarded_once_with_only_ttl_changed() -> None:
    subject = bridge({AFTER: ""})
    assert subject.receive(P, SIGNED % 1) == [Send((LinkId(Q),), SIGNED % 0)]
    assert subject.receive(P, SIGNED % 1) == subject.receive(Q, SIGNED % 1) == []


def test_heartbeat_is_forwarded_even_if_relayed_duplicate_arrived_first() -> None:
    subject = bridge()
    assert subject.receive(Q, SIGNED % 0) == []
    assert links(subject.receive(P, SIGNED % 1)) == [Q]


def test_forwarded_heartbeat_ttl_is_capped_at_hop_limit() -> None:
    [frame] = sent(bridge().receive(P, SIGNED % 255))
    assert frame["ttl"] == 4


def test_heartbeat_for_unconnected_legacy_node_is_relayed_through_one_non_legacy_peer() -> None:
    effects = bridge({BEFORE: "r", AFTER: "r"}).receive(P, SIGNED % 1)
    assert effects == [Send((LinkId(FIRST_NATIVE),), SIGNED % 1), Send((LinkId(Q),), SIGNED % 0)]
    other_end = bridge({BEFORE: "", AFTER: "r"})
    assert other_end.receive(FIRST_NATIVE, SIGNED % 1) == [Send((LinkId(Q),), SIGNED % 0)]


def test_heartbeat_sender_is_announced_to_legacy_peer_before_heartbeat_is_relayed() -> None:
    subject = bridge({AFTER: "r"})
    subject.receive(FIRST_NATIVE, names(AFTER, ["r"]))
    name, beat = sent(subject.receive(FIRST_NATIVE, heartbeat("r", ttl=1)), P)
    assert name["data"]["peers"][0]["id"] == beat["from"] == "r"


def test_legacy_heartbeat_is_relayed_to_non_legacy_peer_only_if_peer_has_no_address() -> None:
    assert links(bridge({AFTER: "pr"}).receive(P, SIGNED % 1)) == [Q]
    hidden = bridge({AFTER: "pr"}, gossip_endpoint=None)
    assert links(hidden.receive(P, SIGNED % 1)) == [Q, FIRST_NATIVE]


@pytest.mark.parametrize(("third", "gets"), [("pq", []), ("p", [Q]), ("q", [Q])])
def test_at_most_three_non_legacy_nodes_relay_a_heartbeat_between_two_legacy_nodes(
    third: str, gets: list[int]
) -> None:
    subject = bridge({"0xa": "pq", "0xb": "pq", "0xc": third})
    assert links(subject.receive(P, SIGNED % 1)) == gets


@pytest.mark.parametrize(
    "auth",
    [b'"%b"' % (b"x" * 8_192), b"[" * 33 + b"]" * 33, b'"\xff"'],
    ids=["long", "deep", "text"],
)
def test_oversized_deeply_nested_or_invalid_heartbeat_is_not_forwarded(auth: bytes) -> None:
    subject = bridge()
    frame = to_json(heartbeat("p", ttl=1, auth="here")).replace(b'"here"', auth)
    assert subject.receive(P, frame) == []
    assert subject.refused.total() == 1


def test_heartbeat_with_own_node_id_is_not_forwarded() -> None:
    # The next bridge would treat this heartbeat as ours, and its `timestamp` as our clock.
    subject = bridge({AFTER: "r"})
    assert subject.receive(P, heartbeat(ME, ttl=1)) == []
    assert subject.refused == {"heartbeat": 1}


def test_at_most_ten_heartbeats_per_second_are_forwarded_per_peer() -> None:
    subject = bridge()
    for _ in range(2):
        floods = [subject.receive(P, heartbeat(f"x{number}", ttl=1)) for number in range(11)]
        assert [links(each) for each in floods] == [[Q]] * 10 + [[]]
        subject.wait(1.0)


def test_heartbeat_is_not_forwarded_from_unjoined_peer_or_to_blocked_connection() -> None:
    subject = bridge()
    subject.accept(9)
    assert subject.receive(9, heartbeat("x", ttl=1)) == []
    subject.handle(LinkBlocked(LinkId(Q)))
    assert subject.receive(P, heartbeat("p", ttl=1)) == []


# Frames that are not forwarded


@pytest.mark.parametrize(
    "frame",
    [
        message("cosign-request", "p", {}),
        message("cosign-response", "p", {}),
        message("leave", "q", {"reason": "shutdown"}, 4),
        sync("p"),
    ],
    ids=lambda frame: frame["type"],
)
def test_legacy_frames_that_need_no_action_are_ignored_without_error(frame: Frame) -> None:
    subject = bridge()
    assert subject.receive(P, frame) == []
    assert subject.refused == {}


def test_direct_leave_is_applied_even_if_relayed_duplicate_arrived_first() -> None:
    subject, leave = bridge(), message("leave", "p", {"reason": "shutdown"}, 5)
    subject.receive(Q, leave | {"ttl": 4})
    subject.receive(P, leave)
    assert subject.statuses()["p"] == "inactive"
