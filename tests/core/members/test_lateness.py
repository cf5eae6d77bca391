"""A node's own lateness never causes more work, and never accuses a peer."""

import pytest
from msgspec.structs import replace

from gossip.core.context import LATE_FOR, MOST_PATIENCE, CloseCode
from gossip.core.effects import Effect
from gossip.core.events import DialFailed, LinkBlocked, LinkId
from gossip.core.members.record import MESH, NATIVE
from tests.support.core import Subject, closed, dials, hops, sent
from tests.support.frames import endpoint, exchange, row
from tests.support.members import SUSPECTED, deliver_rows, table, verdict
from tests.support.probing import OTHERS, helped, probing, spoken


def late_by(subject: Subject, seconds: float) -> list[Effect]:
    """Let time pass without the node, and then give it the timers that were due."""
    subject.monotonic += seconds
    return subject.wait(0)


def test_a_pause_is_not_the_silence_of_the_peers() -> None:
    subject = probing("a", "b", suspicion_timeout=30.0)
    subject.reach(3, endpoint("c"))
    subject.handle(LinkBlocked(LinkId(2)))
    # The timer of the probes comes after the one that checks the links.
    subject.timers["probe"] = replace(subject.timers["probe"], at=subject.monotonic + 30)
    assert closed(late_by(subject, 40)) == {}


def test_a_node_that_is_always_late_still_closes_a_dead_link() -> None:
    subject = probing("a", suspicion_timeout=30.0)
    began = subject.monotonic
    while not (codes := closed(late_by(subject, 20))):
        assert subject.monotonic - began < MOST_PATIENCE * 30
    assert (codes, subject.monotonic - began) == ({1: CloseCode.SILENT}, MOST_PATIENCE * 30)


@pytest.mark.parametrize(("pause", "dials_until_suspected"), [(0, 2), (5, MOST_PATIENCE)])
def test_a_dial_that_times_out_while_we_are_late_accuses_nobody_at_once(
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
def test_only_a_punctual_node_takes_a_late_ack_for_packet_loss(late: bool) -> None:
    subject = helped()
    subject.receive(2, exchange("b", "ack", target="a"))
    late_by(subject, 5 * late)
    assert (hops(subject.write("k", b"1") + subject.wait(0.1), 2) == [0]) == late


def test_a_node_that_was_late_does_not_seek_other_peers() -> None:
    def dialed_in_silence(pause: float) -> int:
        subject = probing(*"abcdefghijkl")
        deliver_rows(subject, *(row(f"far{number}") for number in range(80)))
        late_by(subject, pause)
        spoken(subject, 2, a=1)
        return sum("far" in url for url in dials(subject.wait(2.9)))

    assert (dialed_in_silence(0) >= 12, dialed_in_silence(LATE_FOR / 2) <= 1) == (True, True)


@pytest.mark.parametrize(("capabilities", "busy"), [((NATIVE,), True), ((NATIVE, MESH), False)])
def test_a_slow_response_makes_no_node_busy_if_its_peer_would_have_announced_it(
    capabilities: tuple[str, ...], busy: bool
) -> None:
    subject = probing()
    subject.joined(1, "a", capabilities=capabilities)
    subject.joined(2, "b")
    link = subject.node._context.links.get(1)
    subject.node._slow_links.expect(link, "data", 100_000)
    to_b = sent(spoken(subject, 2, b=2), 2)
    assert any(frame["data"].get("busy") for frame in to_b if "x" in frame["data"]) == busy


def test_a_silent_peer_gets_few_pings_before_its_link_closes() -> None:
    subject = Subject()
    subject.joined(1, "a", heartbeat=10_000)
    effects = subject.wait(32)
    assert [frame["data"] for frame in sent(effects, 1)].count({"x": "ping"}) == 2
    assert closed(effects) == {1: CloseCode.SILENT}


def test_a_helper_does_not_ping_a_member_that_it_has_found_silent_itself() -> None:
    subject = helped()
    spoken(subject, 1, **OTHERS)
    effects = subject.receive(2, exchange("b", "ping", target="a"))
    assert (len(sent(effects, 2)), sent(effects, 1)) == (1, [])


def test_a_late_probe_timer_alone_makes_a_node_late() -> None:
    subject = probing("a")
    del subject.timers["tick"]
    late_by(subject, 5)
    assert subject.node._context.late


def test_own_stall_does_not_count_towards_fixed_timeout_of_member_behind_nat() -> None:
    subject = Subject(suspicion_timeout=10.0, suspicion_timeout_is_set=True)
    subject.joined(1, "a", gossip_endpoint=None)
    subject.lose(1, CloseCode.SILENT)
    late_by(subject, 15)
    subject.wait(8)
    assert subject.statuses() == {"a": "active"}
    subject.wait(4)
    assert subject.statuses() == {"a": "suspected"}
