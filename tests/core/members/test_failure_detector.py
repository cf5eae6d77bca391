"""Probing members, directly and through helpers, and the local health of a node."""

import pytest

from gossip.core.context import CloseCode
from gossip.core.effects import NoticeKind
from gossip.core.events import LinkBlocked, LinkId, LinksWanted
from gossip.core.members.failure_detector import PERIOD_TIMER
from gossip.core.members.record import MESH, NATIVE
from tests.support.core import Subject, dials, kinds, notices, sent
from tests.support.frames import endpoint, exchange, heartbeat, join, legacy_join
from tests.support.members import deliver_rows, suspicion
from tests.support.probing import (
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


def stall(subject: Subject, times: int, seconds: float = 5.0) -> None:
    """Let the node stand still, and find a frame of `a` when it goes on."""
    for _ in range(times):
        subject.monotonic += seconds
        subject.receive(1, heartbeat("a", timestamp=subject.wall))
        subject.wait(0.0)


# Direct probes


def test_any_frame_from_a_probed_member_answers_the_probe() -> None:
    subject = probing("a")
    until(subject, "ping", 1)
    subject.receive(1, heartbeat("a"))
    subject.wait(0.6)
    assert subject.statuses() == {"a": "active"}
    until(subject, "ping", 1)


def test_a_member_that_does_not_answer_is_suspected_within_four_seconds() -> None:
    subject = probing("a")
    subject.wait(4.0)
    assert subject.statuses() == {"a": "suspected"}
    assert subject.node.stats.probes_failed == 1


def test_a_member_heard_within_the_period_is_not_probed() -> None:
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


def test_a_legacy_node_is_not_probed() -> None:
    subject = probing()
    subject.accept(1)
    subject.receive(1, legacy_join("legacy"))
    assert "ping" not in kinds(subject.wait(5.0))
    assert subject.statuses() == {"legacy": "active"}


def test_a_member_is_pinged_a_period_after_its_last_frame() -> None:
    subject = probing("a")
    until(subject, "ping", 1)
    subject.receive(1, exchange("a", "ack"))
    subject.wait(0.5)
    subject.receive(1, heartbeat("a"))
    assert "ping" not in kinds(subject.wait(0.99))
    assert "ping" in kinds(subject.wait(0.07))


@pytest.mark.parametrize("step", [-3_600_000, 3_600_000])
def test_probes_go_on_when_the_clock_is_set(step: int) -> None:
    subject = probing("a")
    subject.skew += step
    for _ in range(4):
        until(subject, "ping", 1, within=2.1)
        subject.receive(1, exchange("a", "ack"))


def test_a_stall_worsens_local_health_only_by_one() -> None:
    subject = probing("a")
    until(subject, "ping", 1)
    subject.receive(1, exchange("a", "ack"))
    subject.receive(1, heartbeat("a"))
    subject.monotonic = subject.timers[PERIOD_TIMER].at + 0.4
    subject.wait(0.0)
    assert subject.node.overview(subject.now).self_doubt == 1


def test_a_suspected_member_that_answers_is_active_again() -> None:
    subject = probing("a")
    subject.wait(4.0)
    assert subject.statuses() == {"a": "suspected"}
    until(subject, "ping", 1)
    effects = subject.receive(1, exchange("a", "ack"))
    assert (NoticeKind.PEER_REFUTED, "a") in notices(effects)
    assert subject.statuses() == {"a": "active"}


def test_a_frozen_member_is_suspected_although_its_link_takes_no_ping() -> None:
    """Helpers and a new link show within the usual four seconds that it does not answer."""
    subject = probing("a", "b")
    subject.handle(LinkBlocked(LinkId(1)))
    effects = spoken(subject, 4.0, b=2)
    assert "ping" not in kinds(effects, 1)
    assert helpers(effects) == {2}
    assert endpoint("a") in dials(effects)
    assert subject.statuses()["a"] == "suspected"


def test_a_member_that_sends_but_reads_slowly_is_not_suspected() -> None:
    subject = probing("a", "b")
    subject.handle(LinkBlocked(LinkId(1)))
    assert notices(spoken(subject, 10.0, a=1, b=2)) == []


def test_a_closed_link_is_neither_an_answer_nor_a_failed_probe() -> None:
    subject = probing("a")
    stall(subject, 2)
    until(subject, "ping", 1)
    subject.lose(1, CloseCode.ENOUGH)
    del subject.timers[PERIOD_TIMER]
    subject.wait(5.0)
    assert doubt(subject) == 2
    assert subject.node.stats.probes_failed == 0


# Helpers


def test_an_answer_to_one_helper_keeps_a_member_active() -> None:
    subject = helped()
    subject.receive(2, exchange("b", "ack", target="a"))
    subject.wait(0.6)
    assert subject.statuses()["a"] == "active"


def test_an_answer_to_a_member_that_was_not_asked_is_ignored() -> None:
    subject = helped()
    subject.joined(6, "f")
    subject.receive(6, exchange("f", "ack", target="a"))
    assert (SUSPECTED, "a") in notices(spoken(subject, 1, **OTHERS))


def test_helpers_that_send_anything_show_that_this_node_is_healthy() -> None:
    subject = helped()
    assert (SUSPECTED, "a") in notices(spoken(subject, 0.6, **OTHERS))
    assert doubt(subject) == 0


def test_silent_helpers_worsen_local_health() -> None:
    subject = helped()
    assert (SUSPECTED, "a") in notices(subject.wait(0.6))
    assert doubt(subject) >= 2


def test_a_helper_forwards_the_ping_and_the_answer() -> None:
    subject = idle("a", "b")
    subject.wait(0.6)
    effects = subject.receive(1, exchange("a", "ping", target="b"))
    assert [frame["data"] for frame in sent(effects, 1)] == [{"x": "ack"}]
    assert [frame["data"] for frame in sent(effects, 2)] == [{"x": "ping", "asker": "a"}]
    effects = subject.receive(2, exchange("b", "ack", asker="a"))
    assert [frame["data"] for frame in sent(effects)] == [{"x": "ack", "target": "b"}]


def test_a_member_returns_the_asker_in_its_answer() -> None:
    subject = idle("a")
    [answer] = sent(subject.receive(1, exchange("a", "ping", asker="c")))
    assert answer["data"] == {"x": "ack", "asker": "c"}


def test_after_a_late_answer_the_timeout_is_longer_for_a_minute() -> None:
    subject = helped()
    subject.receive(2, exchange("b", "ack", target="a"))
    assert subject.node.overview(subject.now).answer_timeout == 1.5
    spoken(subject, 61, a=1, **OTHERS)
    assert subject.node.overview(subject.now).answer_timeout == 0.5


# Suspicions of other members


def test_a_linked_member_that_others_suspect_is_probed_first() -> None:
    subject = idle("a", "b")
    effects = deliver_rows(subject, suspicion("b"))
    assert "ping" in kinds(effects, 2)
    assert subject.statuses()["b"] == "active"
    effects = subject.wait(1.1)
    assert (SUSPECTED, "b") in notices(effects)


def test_a_member_that_answers_is_not_suspected_on_the_word_of_others() -> None:
    subject = idle("a", "b")
    effects = deliver_rows(subject, suspicion("b"))
    assert "ping" in kinds(effects, 2)
    subject.wait(0.1)
    subject.receive(2, exchange("b", "ack"))
    subject.wait(1.0)
    assert subject.statuses()["b"] == "active"


@pytest.mark.parametrize(("answers", "status"), [(False, "suspected"), (True, "active")])
def test_a_helper_agrees_at_once_if_its_own_ping_had_no_answer(answers: bool, status: str) -> None:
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


def test_a_node_that_stood_still_probes_again_before_it_suspects() -> None:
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


def test_answers_and_quiet_periods_restore_local_health() -> None:
    subject = probing("a")
    stall(subject, 2)
    spoken(subject, 7, a=1)
    assert doubt(subject) == 0


def test_local_health_gets_no_worse_than_eight() -> None:
    subject = probing("a")
    stall(subject, 30, seconds=30.0)
    assert doubt(subject) == 8


# Links of members, for a picture of the cluster


def test_members_are_asked_for_their_links_only_when_a_user_looks() -> None:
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


def test_a_node_names_its_links() -> None:
    subject = Subject()
    subject.joined(1, "a")
    subject.joined(2, "b")
    [answer] = sent(subject.receive(1, exchange("a", "links-req")), 1)
    assert answer["data"] == {"x": "links", "links": ["a", "b"]}


def test_the_silence_of_a_target_counts_from_the_first_relayed_ping() -> None:
    subject = idle("a", "b")
    first = subject.monotonic
    for _ in range(2):
        subject.receive(2, exchange("b", "ping", target="a"))
        subject.wait(0.3)
    assert subject.node._context.links.get(1).timing.relayed_at == pytest.approx(first, abs=0.01)


def test_the_late_ack_of_a_suspected_member_is_no_sign_of_packet_loss() -> None:
    subject = helped()
    spoken(subject, 2, **OTHERS)
    assert subject.statuses()["a"] == "suspected"
    assert any("ping" in kinds(spoken(subject, 0.1, **OTHERS), 1) for _ in range(100))
    spoken(subject, 0.6, **OTHERS)
    subject.receive(1, exchange("a", "ack"))
    assert not subject.node._context.lossy


def test_a_member_that_answers_only_on_the_link_of_our_redial_is_a_sign_of_packet_loss() -> None:
    subject = helped()
    subject.reach(9, endpoint("a"))
    subject.receive(9, join("a"))
    subject.lose(1)
    spoken(subject, 1, **OTHERS)
    assert subject.node._context.lossy


@pytest.mark.parametrize("victim", [1, 21, 41])
def test_a_peer_that_ignores_a_keep_alive_is_probed_out_of_turn(victim):
    names = {link: f"p{link:02}" for link in range(1, 61)}
    subject = probing(suspicion_timeout=30.0)
    for link, name in names.items():
        subject.joined(link, name, capabilities=(NATIVE, MESH))
    for _ in range(200):
        effects = subject.wait(0.1)
        for link in names.keys() - {victim}:
            if "ping" in kinds(effects, link):
                subject.receive(link, exchange(names[link], "ack"))
    silent = [name for name, status in subject.statuses().items() if status != "active"]
    assert silent == [names[victim]]
