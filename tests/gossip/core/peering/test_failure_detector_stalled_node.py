"""A node that stalls must not react by creating more work, or by suspecting healthy peers."""

import pytest
from msgspec.structs import replace

from gossip.core.machine.context import LATE_FOR, MAX_TIMEOUT_FACTOR, CloseCode
from gossip.core.machine.effects import Effect
from gossip.core.machine.events import DialFailed, LinkBlocked, LinkId
from tests.support.core.core_harness import Subject, closed, dials, hops, sent
from tests.support.core.failure_detection import OTHERS, helped, probing, spoken
from tests.support.core.frames import endpoint, exchange, row
from tests.support.core.member_table import SUSPECTED, deliver_rows, table, verdict


def late_by(subject: Subject, seconds: float) -> list[Effect]:
    """Simulate a stall: advance time without running the node, and then fire its overdue timers."""
    subject.monotonic += seconds
    return subject.wait(0)


def test_local_pause_does_not_close_connections_as_silent() -> None:
    subject = probing("a", "b", suspicion_timeout=30.0)
    subject.reach(3, endpoint("c"))
    subject.handle(LinkBlocked(LinkId(2)))
    # Make the probe timer fire after the timer that checks for silent connections.
    subject.timers["probe"] = replace(subject.timers["probe"], at=subject.monotonic + 30)
    assert closed(late_by(subject, 40)) == {}


def test_constantly_stalling_node_eventually_closes_dead_connection() -> None:
    subject = probing("a", suspicion_timeout=30.0)
    began = subject.monotonic
    while not (codes := closed(late_by(subject, 20))):
        assert subject.monotonic - began < MAX_TIMEOUT_FACTOR * 30
    assert (codes, subject.monotonic - began) == ({1: CloseCode.SILENT}, MAX_TIMEOUT_FACTOR * 30)


@pytest.mark.parametrize(("pause", "dials_until_suspected"), [(0, 2), (5, MAX_TIMEOUT_FACTOR)])
def test_stalled_node_allows_more_dial_timeouts_before_suspecting_member(
    pause: int, dials_until_suspected: int
) -> None:
    subject = probing("b")
    deliver_rows(subject, row("a"))
    for _ in range(dials_until_suspected):
        assert verdict(table(subject)["a"])[1] != SUSPECTED
        spoken(subject, 0.1, b=1)
        late_by(subject, pause)
        subject.handle(DialFailed(endpoint("a"), refused=False))
    assert verdict(table(subject)["a"])[1] == SUSPECTED


@pytest.mark.parametrize("late", [False, True])
def test_late_ack_counts_as_packet_loss_only_if_local_node_did_not_stall(late: bool) -> None:
    subject = helped()
    subject.receive(2, exchange("b", "ack", target="a"))
    late_by(subject, 5 * late)
    assert (hops(subject.write("k", b"1") + subject.wait(0.1), 2) == [0]) == late


def test_recently_stalled_node_does_not_dial_new_members_when_peers_go_silent() -> None:
    def dialed_in_silence(pause: float) -> int:
        subject = probing(*"abcdefghijkl")
        deliver_rows(subject, *(row(f"far{number}") for number in range(80)))
        late_by(subject, pause)
        spoken(subject, 2, a=1)
        return sum("far" in url for url in dials(subject.wait(2.9)))

    assert dialed_in_silence(0) >= 12
    assert dialed_in_silence(LATE_FOR / 2) <= 1


def test_silent_peer_is_pinged_only_twice_before_connection_closes() -> None:
    subject = Subject()
    subject.joined(1, "a", heartbeat=10_000)
    effects = subject.wait(32)
    assert [frame["data"] for frame in sent(effects, 1)].count({"x": "ping"}) == 2
    assert closed(effects) == {1: CloseCode.SILENT}


def test_indirect_ping_is_not_relayed_to_member_known_to_be_unresponsive() -> None:
    subject = helped()
    spoken(subject, 1, **OTHERS)
    effects = subject.receive(2, exchange("b", "ping", target="a"))
    assert (len(sent(effects, 2)), sent(effects, 1)) == (1, [])


def test_node_detects_own_stall_when_probe_timer_fires_late() -> None:
    subject = probing("a")
    del subject.timers["tick"]
    late_by(subject, 5)
    assert subject.node._context.late


def test_local_stall_does_not_count_towards_suspicion_timeout_of_member_behind_nat() -> None:
    subject = Subject(suspicion_timeout=10.0, suspicion_timeout_is_set=True)
    subject.joined(1, "a", gossip_endpoint=None)
    subject.lose(1, CloseCode.SILENT)
    late_by(subject, 15)
    subject.wait(8)
    assert subject.statuses() == {"a": "active"}
    subject.wait(4)
    assert subject.statuses() == {"a": "suspected"}
