"""Probing members, directly and through helpers, and the local health of a node."""

import pytest

from gossip.core.machine.context import CloseCode
from gossip.core.machine.effects import NoticeKind
from gossip.core.machine.events import LinkBlocked, LinkId, LinksWanted
from gossip.core.peering.failure_detector import PERIOD_TIMER
from tests.support.core.core_harness import Subject, dials, kinds, notices, sent
from tests.support.core.failure_detection import (
    OTHERS,
    SUSPECTED,
    doubt,
    helped,
    helpers,
    idle,
    probing,
    spoken,
    until,
)
from tests.support.core.frames import endpoint, exchange, heartbeat, join, legacy_join
from tests.support.core.member_table import deliver_rows, suspicion


def stall(subject: Subject, times: int, seconds: float = 5.0) -> None:
    """Pause the node `times` times, and deliver a heartbeat from `a` after each pause."""
    for _ in range(times):
        subject.monotonic += seconds
        subject.receive(1, heartbeat("a", timestamp=subject.wall))
        subject.wait(0.0)


# Direct probes


def test_any_frame_from_probed_member_counts_as_ack() -> None:
    subject = probing("a")
    until(subject, "ping", 1)
    subject.receive(1, heartbeat("a"))
    subject.wait(0.6)
    assert subject.statuses() == {"a": "active"}
    until(subject, "ping", 1)


def test_unresponsive_member_is_suspected_within_four_seconds() -> None:
    subject = probing("a")
    subject.wait(4.0)
    assert subject.statuses() == {"a": "suspected"}
    assert subject.node.stats.probes_failed == 1


def test_recently_heard_member_is_not_probed() -> None:
    subject = probing("a", "b")
    effects = spoken(subject, 5, a=1, b=2)
    assert "ping" not in kinds(effects)


def test_every_silent_member_is_probed_in_turn() -> None:
    subject = probing("a", "b", "c", "d")
    asked = set[int]()
    for _ in range(5):
        effects = subject.wait(1.0)
        asked |= {link for link in (1, 2, 3, 4) if "ping" in kinds(effects, link)}
        for link, name in enumerate("abcd", 1):
            if link in asked:
                subject.receive(link, heartbeat(name, timestamp=subject.wall))
    assert asked == {1, 2, 3, 4}


def test_legacy_node_is_not_probed() -> None:
    subject = probing()
    subject.accept(1)
    subject.receive(1, legacy_join("legacy"))
    assert "ping" not in kinds(subject.wait(5.0))
    assert subject.statuses() == {"legacy": "active"}


def test_member_is_pinged_one_probe_period_after_last_frame() -> None:
    subject = probing("a")
    until(subject, "ping", 1)
    subject.receive(1, exchange("a", "ack"))
    subject.wait(0.5)
    subject.receive(1, heartbeat("a"))
    assert "ping" not in kinds(subject.wait(0.99))
    assert "ping" in kinds(subject.wait(0.07))


@pytest.mark.parametrize("step", [-3_600_000, 3_600_000])
def test_probes_continue_after_wall_clock_jump(step: int) -> None:
    subject = probing("a")
    subject.skew += step
    for _ in range(4):
        until(subject, "ping", 1, within=2.1)
        subject.receive(1, exchange("a", "ack"))


def test_single_event_loop_stall_worsens_local_health_score_by_one() -> None:
    subject = probing("a")
    until(subject, "ping", 1)
    subject.receive(1, exchange("a", "ack"))
    subject.receive(1, heartbeat("a"))
    subject.monotonic = subject.timers[PERIOD_TIMER].at + 0.4
    subject.wait(0.0)
    assert subject.node.overview(subject.now).self_doubt == 1


def test_suspected_member_becomes_active_after_ack() -> None:
    subject = probing("a")
    subject.wait(4.0)
    assert subject.statuses() == {"a": "suspected"}
    until(subject, "ping", 1)
    effects = subject.receive(1, exchange("a", "ack"))
    assert (NoticeKind.PEER_REFUTED, "a") in notices(effects)
    assert subject.statuses() == {"a": "active"}


def test_frozen_member_is_suspected_even_if_blocked_connection_prevents_ping() -> None:
    """The indirect probe and a new connection attempt still detect it within four seconds."""
    subject = probing("a", "b")
    subject.handle(LinkBlocked(LinkId(1)))
    effects = spoken(subject, 4.0, b=2)
    assert "ping" not in kinds(effects, 1)
    assert helpers(effects) == {2}
    assert endpoint("a") in dials(effects)
    assert subject.statuses()["a"] == "suspected"


def test_slow_reader_that_keeps_sending_is_not_suspected() -> None:
    subject = probing("a", "b")
    subject.handle(LinkBlocked(LinkId(1)))
    assert notices(spoken(subject, 10.0, a=1, b=2)) == []


def test_closed_connection_counts_as_neither_successful_nor_failed_probe() -> None:
    subject = probing("a")
    stall(subject, 2)
    until(subject, "ping", 1)
    subject.lose(1, CloseCode.ENOUGH)
    del subject.timers[PERIOD_TIMER]
    subject.wait(5.0)
    assert doubt(subject) == 2
    assert subject.node.stats.probes_failed == 0


# Indirect probes


def test_single_ack_relayed_by_another_peer_keeps_probed_member_active() -> None:
    subject = helped()
    subject.receive(2, exchange("b", "ack", target="a"))
    subject.wait(0.6)
    assert subject.statuses()["a"] == "active"


def test_indirect_ack_from_unasked_peer_is_ignored() -> None:
    subject = helped()
    subject.joined(6, "f")
    subject.receive(6, exchange("f", "ack", target="a"))
    assert (SUSPECTED, "a") in notices(spoken(subject, 1, **OTHERS))


def test_failed_probe_does_not_worsen_local_health_if_other_peers_keep_sending() -> None:
    subject = helped()
    assert (SUSPECTED, "a") in notices(spoken(subject, 0.6, **OTHERS))
    assert doubt(subject) == 0


def test_local_health_worsens_if_peers_asked_for_indirect_probe_stay_silent() -> None:
    subject = helped()
    assert (SUSPECTED, "a") in notices(subject.wait(0.6))
    assert doubt(subject) >= 2


def test_node_relays_indirect_ping_to_target_and_ack_back_to_requester() -> None:
    subject = idle("a", "b")
    subject.wait(0.6)
    effects = subject.receive(1, exchange("a", "ping", target="b"))
    assert [frame["data"] for frame in sent(effects, 1)] == [{"x": "ack"}]
    assert [frame["data"] for frame in sent(effects, 2)] == [{"x": "ping", "asker": "a"}]
    effects = subject.receive(2, exchange("b", "ack", asker="a"))
    assert [frame["data"] for frame in sent(effects)] == [{"x": "ack", "target": "b"}]


def test_ack_to_indirect_ping_includes_requester_id() -> None:
    subject = idle("a")
    [answer] = sent(subject.receive(1, exchange("a", "ping", asker="c")))
    assert answer["data"] == {"x": "ack", "asker": "c"}


def test_late_ack_triples_probe_timeout_for_one_minute() -> None:
    subject = helped()
    subject.receive(2, exchange("b", "ack", target="a"))
    assert subject.node.overview(subject.now).answer_timeout == 1.5
    spoken(subject, 61, a=1, **OTHERS)
    assert subject.node.overview(subject.now).answer_timeout == 0.5


# Suspicions received from other members


def test_received_suspicion_triggers_probe_before_peer_is_shown_as_suspected() -> None:
    subject = idle("a", "b")
    effects = deliver_rows(subject, suspicion("b"))
    assert "ping" in kinds(effects, 2)
    assert subject.statuses()["b"] == "active"
    effects = subject.wait(1.1)
    assert (SUSPECTED, "b") in notices(effects)


def test_peer_that_acks_stays_active_despite_received_suspicion() -> None:
    subject = idle("a", "b")
    effects = deliver_rows(subject, suspicion("b"))
    assert "ping" in kinds(effects, 2)
    subject.wait(0.1)
    subject.receive(2, exchange("b", "ack"))
    subject.wait(1.0)
    assert subject.statuses()["b"] == "active"


@pytest.mark.parametrize(("answers", "status"), [(False, "suspected"), (True, "active")])
def test_received_suspicion_applies_immediately_if_member_already_missed_relayed_ping(
    answers: bool, status: str
) -> None:
    subject = idle("a", "b")
    subject.receive(2, exchange("b", "ping", target="a"))
    subject.wait(0.5)
    if answers:
        subject.receive(1, exchange("a", "ack", asker="b"))
    deliver_rows(subject, suspicion("a"), link=2)
    subject.wait(0.01)
    assert subject.statuses()["a"] == status


def test_repeated_suspicions_cause_one_probe_at_a_time() -> None:
    subject = idle("a", "b")
    effects = [effect for _ in range(50) for effect in deliver_rows(subject, suspicion("b"))]
    assert kinds(effects, 2).count("ping") == 1


# Local health


def test_paused_node_restarts_probes_instead_of_suspecting_peers() -> None:
    subject = probing("a", "b")
    until(subject, "ping", 1)
    subject.monotonic += 20.0
    effects = subject.wait(0.0)
    assert notices(effects) == []
    for name, link in (("a", 1), ("b", 2)):
        subject.receive(link, heartbeat(name, timestamp=subject.wall))
    assert (SUSPECTED, "a") not in notices(subject.wait(0.4))
    assert doubt(subject) >= 1


def test_late_timers_make_probes_less_frequent() -> None:
    subject = probing("a")
    stall(subject, 3)
    assert doubt(subject) > 1
    until(subject, "ping", 1)
    subject.receive(1, exchange("a", "ack"))
    assert "ping" not in kinds(subject.wait(1.5))


def test_local_health_recovers_while_peers_respond() -> None:
    subject = probing("a")
    stall(subject, 2)
    spoken(subject, 7, a=1)
    assert doubt(subject) == 0


def test_local_health_score_is_capped_at_eight() -> None:
    subject = probing("a")
    stall(subject, 30, seconds=30.0)
    assert doubt(subject) == 8


# Connection lists for the topology graph


def test_peer_connection_lists_are_requested_on_demand_and_rate_limited() -> None:
    subject = Subject()
    subject.joined(1, "a")
    subject.joined(2, "b")
    effects = subject.handle(LinksWanted())
    assert kinds(effects, 1) == kinds(effects, 2) == ["links-req"]
    assert sent(subject.handle(LinksWanted())) == []
    subject.receive(1, exchange("a", "links", links=["0xme", "b"]))
    assert {view.record.node_id: view.neighbours for view in subject.node.members()} == {
        "a": ("0xme", "b"),
        "b": (),
    }


def test_links_request_returns_connected_peer_ids() -> None:
    subject = Subject()
    subject.joined(1, "a")
    subject.joined(2, "b")
    [answer] = sent(subject.receive(1, exchange("a", "links-req")), 1)
    assert answer["data"] == {"x": "links", "links": ["a", "b"]}


def test_relaying_second_indirect_ping_keeps_send_time_of_first_unanswered_ping() -> None:
    subject = idle("a", "b")
    first = subject.monotonic
    for _ in range(2):
        subject.receive(2, exchange("b", "ping", target="a"))
        subject.wait(0.3)
    assert subject.node._context.links.get(1).timing.relayed_at == pytest.approx(first, abs=0.01)


def test_late_ack_from_suspected_member_is_not_treated_as_packet_loss() -> None:
    subject = helped()
    spoken(subject, 2, **OTHERS)
    assert subject.statuses()["a"] == "suspected"
    assert any("ping" in kinds(spoken(subject, 0.1, **OTHERS), 1) for _ in range(100))
    spoken(subject, 0.6, **OTHERS)
    subject.receive(1, exchange("a", "ack"))
    assert not subject.node._context.lossy


def test_node_assumes_packet_loss_if_probed_peer_responds_only_after_reconnecting() -> None:
    subject = helped()
    subject.reach(9, endpoint("a"))
    subject.receive(9, join("a"))
    subject.lose(1)
    spoken(subject, 1, **OTHERS)
    assert subject.node._context.lossy


@pytest.mark.parametrize("victim", [1, 21, 41])
def test_peer_that_misses_keep_alive_ping_is_probed_first(victim):
    names = {link: f"p{link:02}" for link in range(1, 61)}
    subject = probing(suspicion_timeout=30.0)
    for link, name in names.items():
        subject.joined(link, name)
    for _ in range(200):
        effects = subject.wait(0.1)
        for link in names.keys() - {victim}:
            if "ping" in kinds(effects, link):
                subject.receive(link, exchange(names[link], "ack"))
    silent = [name for name, status in subject.statuses().items() if status != "active"]
    assert silent == [names[victim]]
