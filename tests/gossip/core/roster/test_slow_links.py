"""Slow connections, on which large frames or streams of frames delay pings."""

import pytest

from gossip.core.fields import to_json
from gossip.core.machine.context import CloseCode
from gossip.core.machine.effects import Effect
from gossip.core.machine.events import LinkBlocked, LinkId
from gossip.core.roster.sizes import PACED_FROM
from tests.support.core.core_harness import Subject, closed, dials, kinds, sent
from tests.support.core.failure_detection import idle, spoken
from tests.support.core.frames import entry, exchange, root, row, sync
from tests.support.core.member_table import deliver_rows, suspicion


def linked(*peers: str) -> Subject:
    """Return a node with probing enabled, connected to these peers on links 1, 2 and so on."""
    subject = Subject(probe_interval=1.0)
    for link, peer in enumerate(peers, 1):
        subject.joined(link, peer, heartbeat=10_000)
    return subject


def until_pinged(subject: Subject, link: int) -> None:
    while "ping" not in kinds(subject.wait(0.01), link):
        pass


@pytest.mark.parametrize(("follows", "waits"), [(40_000, 10), (2**50, 64)])
def test_peer_that_announces_large_frame_gets_limited_extra_time_before_being_suspected(
    follows: int, waits: int
) -> None:
    subject = linked("a")
    subject.receive(1, exchange("a", "ack", follows=follows))
    effects = subject.wait(waits - 0.1)
    assert (dials(effects), closed(effects), subject.statuses()) == ([], {}, {"a": "active"})
    effects = subject.wait(2.0)
    assert closed(effects) or subject.statuses() == {"a": "suspected"}


def test_probe_timeout_extension_for_large_frame_ends_when_any_frame_arrives() -> None:
    subject = linked("a")
    subject.receive(1, exchange("a", "ack", follows=200_000))
    subject.receive(1, exchange("a", "ping"))
    subject.wait(4.0)
    assert subject.statuses() == {"a": "suspected"}


def test_sending_large_frame_briefly_extends_probe_timeout_for_other_peers() -> None:
    subject = linked("a", "b")
    effects: list[Effect] = []
    for seconds in 5, 4:
        assert (dials(effects), subject.statuses()["b"]) == ([], "active")
        for _ in range(seconds):
            effects += subject.receive(1, exchange("a", "ack", waiting=True)) + subject.wait(1.0)
    assert subject.statuses() == {"a": "active", "b": "suspected"}
    assert kinds(effects, 2).count("ack") >= 12


@pytest.mark.parametrize("full", [True, False])
def test_node_reports_congestion_to_peers_only_if_incoming_traffic_delays_a_ping(
    full: bool,
) -> None:
    subject = linked("a", "b")
    effects: list[Effect] = []
    for number in range(40):
        latest = subject.receive(
            1, sync("a", entry(f"k{number}", value=to_json("x" * 500)), hops=0)
        )
        if "ping" in kinds(latest, 1) and not full:
            subject.receive(1, exchange("a", "ack"))
        effects += latest + subject.wait(0.1)
    assert len(sent(effects, 1)) >= 6
    assert any(frame["data"].get("busy") for frame in sent(effects, 2)) is full


def test_silent_member_is_not_suspected_while_all_other_peers_are_sending_large_frames() -> None:
    subject = linked("a", "b")
    subject.receive(1, exchange("a", "ack", follows=200_000))
    subject.wait(20.0)
    assert subject.statuses() == {"a": "active", "b": "active"}
    deliver_rows(subject, suspicion("b"))
    subject.wait(1.0)
    assert subject.statuses()["b"] == "suspected"


def test_peer_that_reports_congestion_briefly_gets_longer_probe_timeout() -> None:
    subject = linked("a")
    subject.receive(1, exchange("a", "ack", busy=True))
    assert dials(subject.wait(5.5)) == []
    subject.wait(3.0)
    assert subject.statuses() == {"a": "suspected"}


@pytest.mark.parametrize(("silent", "vouches"), [(0.4, True), (0.6, False)])
def test_indirect_ping_is_acked_immediately_if_target_was_heard_from_recently(
    silent: float, vouches: bool
) -> None:
    subject = linked("a", "b")
    subject.wait(silent)
    answers = sent(subject.receive(1, exchange("a", "ping", target="b")), 1)
    assert ({"x": "ack", "target": "b"} in [frame["data"] for frame in answers]) is vouches


def test_probe_timeout_grows_with_measured_round_trip_time() -> None:
    subject = linked("a")
    for trip in 0.3, 1.0:
        until_pinged(subject, 1)
        assert dials(subject.wait(trip)) == []
        subject.receive(1, exchange("a", "ack"))


def test_idle_connection_carries_no_unsolicited_acks() -> None:
    subject = linked("a")
    for _ in range(100):
        until_pinged(subject, 1)
        assert sent(subject.receive(1, exchange("a", "ack"))) == []


def test_only_large_frames_are_announced_and_only_to_non_legacy_peers() -> None:
    subject = linked("a")
    subject.legacy(2, "p")
    assert "ack" not in kinds(subject.write("short", to_json("x" * 3_000)))
    subject.wait(0.01)
    effects = subject.write("long", to_json("x" * 5_000))
    assert (kinds(effects, 1), kinds(effects, 2)) == (["ack", "gossip"], ["sync"])


@pytest.mark.parametrize(("kind", "slow"), [("ack", False), ("ping", True)])
def test_blocked_connection_stays_open_while_peer_sends_acks(kind: str, slow: bool) -> None:
    subject = Subject()
    subject.joined(1, "a")
    subject.handle(LinkBlocked(LinkId(1)))
    effects: list[Effect] = []
    for _ in range(20):
        effects += subject.receive(1, exchange("a", kind)) + subject.wait(5.0)
    assert closed(effects) == ({1: CloseCode.SLOW_READER} if slow else {})


def test_node_does_not_report_waiting_for_sync_response_that_was_not_announced() -> None:
    subject = linked()
    subject.receive(1, exchange("a", "round", root=root(1_000)))
    assert not any(each["data"].get("waiting") for each in sent(subject.wait(2)))


def test_ack_delayed_by_large_frame_is_not_treated_as_packet_loss() -> None:
    subject = linked("a")
    subject.receive(1, exchange("a", "ack", follows=40_000))
    until_pinged(subject, 1)
    subject.wait(2)
    subject.receive(1, exchange("a", "ack"))
    assert not subject.node._context.lossy


@pytest.mark.slow
@pytest.mark.parametrize("full", [True, False])
def test_steady_traffic_in_large_cluster_causes_few_pings_and_congestion_reports(
    full: bool,
) -> None:
    peers = {f"p{link}": link for link in range(1, 34)}
    subject, effects = linked(*peers), []
    for number in range(80):
        frame = sync("p1", entry(f"k{number}", value=to_json("x" * 500)), hops=0)
        latest = subject.receive(1, frame) + spoken(subject, 0.1, **peers)
        if "ping" in kinds(latest, 1) and not full:
            subject.receive(1, exchange("p1", "ack"))
        effects += latest
    assert kinds(effects, 1).count("ping") == 1
    assert sum("busy" in frame["data"] for frame in sent(effects, 2)) == (5 if full else 0)


def steps_until_ping(subject):
    """Send a large frame every quarter of a second, until the node responds with a ping."""
    frame = to_json(exchange("a", "unknown")).ljust(4_000)
    for step in range(1, 60):
        subject.wait(0.25)
        if "ping" in kinds(subject.receive(1, frame), 1):
            return step
    raise AssertionError("The node sent no ping.")


@pytest.mark.parametrize(
    ("members", "delay", "interval"),
    [(PACED_FROM, 0.0, 10), (PACED_FROM, 0.75, 2), (PACED_FROM - 1, 0.0, 2)],
    ids=["quick ack", "late ack", "small cluster"],
)
def test_only_quick_ack_in_large_cluster_pauses_congestion_checks(members, delay, interval):
    subject = idle("a")
    deliver_rows(subject, *(row(f"n{number}") for number in range(members - 1)))
    steps_until_ping(subject)
    subject.wait(delay)
    subject.receive(1, exchange("a", "ack"))
    assert delay + steps_until_ping(subject) / 4 == pytest.approx(interval, abs=0.75)
