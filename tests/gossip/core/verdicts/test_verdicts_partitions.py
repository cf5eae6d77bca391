"""Network partitions: suspicions that arrive late, and nodes that are cut off from all peers."""

from typing import Any

import pytest
from msgspec.structs import replace

from gossip.core.health import by_kind
from gossip.core.machine.context import CloseCode
from gossip.core.machine.effects import Effect, NoticeKind
from gossip.core.machine.events import DialFailed
from gossip.core.replica.entries import Entry
from tests.support.core.core_harness import Subject, dials, kinds, notices, sent
from tests.support.core.failure_detection import OTHERS, helped, helpers, idle, probing, spoken
from tests.support.core.frames import WALL, endpoint, exchange, heartbeat, record, row
from tests.support.core.member_table import (
    MINUTE,
    SENDER_LINK,
    death,
    deliver_rows,
    later,
    listening,
    pushed_rows,
    suspicion,
    table,
    verdict,
)

pytestmark = pytest.mark.slow

FAR = [f"far{number}" for number in range(80)]
"""Enough members that the cluster is a partial mesh, and a node connects to only a few of them."""


def aged(said: Entry, seconds: float) -> Entry:
    return replace(said, timestamp=WALL - round(seconds * 1000))


def knowing_x() -> Subject:
    subject = listening()
    deliver_rows(subject, row("x"))
    return subject


# Verdicts that arrive late


def test_member_is_listed_as_suspected_immediately_if_received_suspicion_is_recent() -> None:
    subject = knowing_x()
    deliver_rows(subject, aged(suspicion("x"), 1.9))
    assert subject.statuses()["x"] == "suspected"


@pytest.mark.parametrize("said", [suspicion("x"), death("x")], ids=["suspected", "dead"])
def test_late_arriving_suspicion_is_not_reported_if_refuted_within_grace_period(
    said: Entry,
) -> None:
    subject = knowing_x()
    effects = deliver_rows(subject, aged(said, 100)) + subject.wait(14)
    effects += deliver_rows(subject, row(later("x"))) + subject.wait(20)
    assert notices(effects) == []


@pytest.mark.parametrize(("age", "wait"), [(3, 3), (100, 15)])
def test_reporting_of_received_suspicion_is_delayed_by_its_age_up_to_fifteen_seconds(
    age: int, wait: int
) -> None:
    subject = knowing_x()
    deliver_rows(subject, aged(suspicion("x"), age))
    assert notices(subject.wait(wait - 0.1)) == []
    assert notices(subject.wait(1.1)) == [(NoticeKind.PEER_SUSPECTED, "x")]


@pytest.mark.parametrize("refutations", [0, 1])
def test_forwarding_suspicion_does_not_reset_its_age(refutations: int) -> None:
    forwarder, subject = knowing_x(), knowing_x()
    forwarder.joined(2, "next")
    said = aged(suspicion(later("x", refutations)), 3)
    forwarded = pushed_rows(deliver_rows(forwarder, said, hops=1) + forwarder.wait(0.2), 2)["x"]
    frame = exchange("", "rows", entries=[forwarded]) | {"hops": 0}
    assert notices(subject.receive(SENDER_LINK, frame) + subject.wait(2.9)) == []
    assert notices(subject.wait(1.1)) == [(NoticeKind.PEER_SUSPECTED, "x")]


def test_refused_dial_ends_grace_period_of_delayed_suspicion() -> None:
    subject = knowing_x()
    deliver_rows(subject, aged(suspicion("x"), 100))
    subject.handle(DialFailed(endpoint("x"), refused=True))
    assert subject.statuses()["x"] == "suspected"


def test_late_report_of_death_marks_already_suspected_member_as_lost_immediately() -> None:
    subject = knowing_x()
    deliver_rows(subject, suspicion("x"), aged(death("x"), 100))
    assert subject.statuses()["x"] == "lost"


@pytest.mark.parametrize(("silent", "late"), [("", False), ("e", True)])
def test_suspicion_is_backdated_if_any_peer_ignores_indirect_probe_request(
    silent: str, late: bool
) -> None:
    subject = helped()
    for name in sorted(OTHERS.keys() - {silent}):
        subject.receive(OTHERS[name], exchange("", "ack"))
    said = pushed_rows(spoken(subject, 0.7, **OTHERS))["a"]
    assert (subject.wall - said["timestamp"] >= 3_000) is late


@pytest.mark.parametrize(
    ("refused", "others", "age"), [(True, [], 0), (False, FAR, 3_000), (False, [], 10_000)]
)
def test_suspicion_is_backdated_after_dial_timeouts_but_not_after_refused_dials(
    refused: bool, others: list[str], age: int
) -> None:
    subject = knowing_x()
    deliver_rows(subject, *map(row, others))
    for _ in range(2):
        subject.handle(DialFailed(endpoint("x"), refused=refused))
    assert table(subject)["x"]["timestamp"] == WALL - age


def test_suspicion_is_backdated_if_caused_by_configured_suspicion_timeout() -> None:
    subject = listening(suspicion_timeout=5.0, suspicion_timeout_is_set=True)
    deliver_rows(subject, row("x"))
    for _ in range(2):
        subject.handle(DialFailed(endpoint("x"), refused=False))
    said = pushed_rows(spoken(subject, 7, teller=SENDER_LINK))["x"]
    assert subject.wall - said["timestamp"] >= 3_000


def test_suspicion_is_backdated_if_indirect_probe_used_only_some_peers() -> None:
    names = "abcdefghijklmnopqrstuvwxyz"
    others = {name: link for link, name in enumerate(names, 1) if name != "a"}
    subject = probing(*names)
    assert any(helpers(spoken(subject, 0.1, **others)) for _ in range(400))
    for link in others.values():
        subject.receive(link, exchange("", "ack"))
    said = pushed_rows(spoken(subject, 1.5, **others))["a"]
    assert subject.wall - said["timestamp"] >= 3_000


def test_returning_lost_member_is_not_reported_as_unreachable() -> None:
    subject = knowing_x()
    subject.handle(DialFailed(endpoint("x"), refused=True))
    subject.hear(70, teller=SENDER_LINK)
    assert subject.statuses()["x"] == "lost"
    deliver_rows(subject, row(later("x")))
    assert subject.reasons() == ()


def test_unreachable_member_is_redialed_even_if_it_closed_last_connection_as_unneeded() -> None:
    subject = helped()
    # Give the node enough connections, so that it rarely dials a random member.
    peers = OTHERS | {f"peer{link}": link for link in range(20, 32)}
    for name in sorted(peers.keys() - OTHERS.keys()):
        subject.joined(peers[name], name)
    deliver_rows(subject, *map(row, FAR), link=OTHERS["b"])
    spoken(subject, 1, **peers)
    subject.handle(DialFailed(endpoint("a"), refused=False))
    subject.lose(1, CloseCode.ENOUGH)
    deliver_rows(subject, row(later("a")), link=OTHERS["b"])
    assert f"can't connect to {endpoint('a')}," in by_kind(subject.reasons())["unreachable"]
    assert endpoint("a") in dials(spoken(subject, 11, **peers))


# Isolation: no peer responds


def cut_off(**changes: Any) -> Subject:
    """A node in a large cluster, whose five peers send nothing from now on."""
    subject = probing(*"abcde", **changes)
    deliver_rows(subject, *map(row, FAR))
    return subject


def active(subject: Subject) -> int:
    return subject.node.overview(subject.now).active


def test_isolated_node_shows_all_members_as_suspected_and_stops_publishing_suspicions() -> None:
    subject = cut_off()
    subject.wait(2.9)
    assert active(subject) > len(FAR)
    subject.wait(5)
    assert set(subject.statuses().values()) == {"suspected"}
    assert not [each for each in pushed_rows(subject.wait(20)).values() if verdict(each)[1]]


def test_isolated_node_marks_first_responding_peer_active_and_probes_the_others() -> None:
    subject = cut_off()
    for url in dials(subject.wait(8)):
        subject.reach(99, url)
        subject.lose(99, CloseCode.TOO_MANY)
    effects = subject.receive(1, heartbeat("a"))
    assert [name for name, status in subject.statuses().items() if status == "active"] == ["a"]
    assert any("ping" in kinds(effects, link) for link in OTHERS.values())
    assert 5 <= sum("far" in url for url in dials(subject.wait(1))) <= 12


def test_isolation_ends_once_six_members_respond() -> None:
    subject = cut_off()
    subject.wait(8)
    spoken(subject, 0.1, a=1, **OTHERS)
    assert active(subject) == 5
    effects = subject.joined(6, "far0")
    assert {(NoticeKind.PEER_REFUTED, name) for name in FAR} <= set(notices(effects))


def test_member_becomes_active_after_isolation_if_it_raised_incarnation_or_has_no_address() -> None:
    subject = cut_off()
    deliver_rows(subject, row(record("hidden", gossip_endpoint=None)))
    subject.wait(8)
    deliver_rows(subject, row(later("far1")))
    statuses = subject.statuses()
    assert [statuses[name] for name in ("hidden", "far1", "far2")] == [*["active"] * 2, "suspected"]


def test_end_of_isolation_also_reactivates_peers_that_have_not_responded() -> None:
    subject = cut_off()
    subject.wait(8)
    unheard = {member.record.node_id for member in subject.node._table.isolation.unheard()}
    for link in range(6, 12):
        subject.joined(link, f"far{link}")
    assert {subject.statuses()[name] for name in unheard & set("abcde")} == {"active"}


def test_isolated_node_stops_suspecting_undialable_member_once_any_peer_responds() -> None:
    subject = cut_off()
    subject.handle(DialFailed(endpoint("far1"), refused=True))
    deliver_rows(subject, row(later("far1")))
    subject.wait(8)
    assert subject.statuses()["far1"] == "suspected"
    subject.receive(1, heartbeat("a"))
    assert subject.statuses()["far1"] == "active"


def is_isolated(subject: Subject) -> bool:
    return subject.node._table.isolation.isolated


def test_new_node_is_not_isolated() -> None:
    assert not is_isolated(probing())


def test_isolated_flag_stays_set_until_all_members_are_reactivated() -> None:
    subject = cut_off()
    subject.wait(8)
    spoken(subject, 1, a=1, **OTHERS)
    assert is_isolated(subject)
    subject.joined(6, "far0")
    subject.wait(1)
    assert not is_isolated(subject)


def test_node_is_isolated_while_its_only_peer_is_suspected() -> None:
    subject = probing("a")
    subject.wait(2)
    subject.lose(1)
    subject.wait(2)
    subject.handle(DialFailed(endpoint("a"), refused=True))
    subject.wait(2)
    assert is_isolated(subject)
    subject.joined(2, "a")
    subject.wait(1)
    assert not is_isolated(subject)


@pytest.mark.parametrize(("silence", "status"), [(5.9, "active"), (6.1, "suspected")])
def test_isolation_begins_after_three_silent_probe_periods(silence: float, status: str) -> None:
    subject = probing("a", probe_interval=2.0)
    deliver_rows(subject, row("x"))
    subject.lose(1)
    subject.wait(silence)
    subject.handle(DialFailed(endpoint("a"), refused=True))
    assert subject.statuses()["x"] == status


def test_silent_peer_that_was_never_pinged_does_not_cause_isolation() -> None:
    subject = idle("a")
    deliver_rows(subject, row("x"))
    subject.wait(4)
    subject.handle(DialFailed(endpoint("x"), refused=True))
    assert subject.statuses() == {"a": "active", "x": "suspected"}


def test_member_suspected_by_other_nodes_does_not_prolong_isolation() -> None:
    subject = probing("a")
    deliver_rows(subject, row("x"), row("y"))
    subject.wait(8)
    subject.handle(DialFailed(endpoint("y"), refused=True))
    spoken(subject, 1, a=1)
    assert is_isolated(subject)
    deliver_rows(subject, suspicion("x"))
    spoken(subject, 1, a=1)
    assert not is_isolated(subject)


def rounds(effects: list[Effect], link: int | None = None) -> int:
    return sum(frame["data"].get("x") == "round" for frame in sent(effects, link))


def test_gossip_rounds_prefer_responsive_peers() -> None:
    subject = cut_off(interval=1.0, fanout=1)
    spoken(subject, 20, a=1)
    assert rounds(spoken(subject, 10, a=1), 1) == 10


def test_gossip_rounds_continue_if_no_peer_responds() -> None:
    subject = cut_off(interval=1.0, fanout=1)
    subject.wait(120)
    assert rounds(subject.wait(10)) == 10


def test_node_with_one_responsive_peer_is_not_isolated() -> None:
    subject = cut_off()
    spoken(subject, 20, a=1)
    assert active(subject) == len(FAR) + 1


def test_isolated_node_suspects_members_only_after_configured_suspicion_timeout() -> None:
    subject = cut_off(suspicion_timeout=30.0, suspicion_timeout_is_set=True)
    subject.wait(28)
    subject.handle(DialFailed(endpoint(FAR[0]), refused=True))
    assert active(subject) == len(FAR) + 4
    subject.wait(4)
    assert active(subject) == 0


def test_isolated_node_dials_members_other_than_current_peers() -> None:
    subject = cut_off()
    subject.wait(8)
    assert {endpoint(name) for name in FAR} & set(dials(subject.wait(300)))


# Detecting the minority side of a partition


def test_members_lost_long_ago_do_not_cause_minority_status() -> None:
    subject = listening()
    deliver_rows(subject, death("x"), death("y"))
    assert subject.node._table.in_minority()
    subject.skew += 120 * MINUTE
    subject.wait(2)
    assert not subject.node._table.in_minority()


def test_connections_to_suspected_peers_do_not_prevent_minority_status() -> None:
    subject = probing(*"abcdefg")
    deliver_rows(subject, *map(row, FAR), *(suspicion(f"x{number}") for number in range(12)))
    assert not subject.node._table.in_minority()
    spoken(subject, 12, a=1, **OTHERS)
    assert subject.node._table.in_minority()


def test_isolated_node_does_not_suspect_legacy_node_that_replaces_silent_peer() -> None:
    subject = probing(*"abc")
    subject.wait(9)
    assert is_isolated(subject)
    subject.legacy(4, "a")
    subject.wait(25)
    assert subject.statuses()["a"] == "active"


def test_second_delayed_suspicion_after_refutation_gets_full_grace_period() -> None:
    subject = knowing_x()
    deliver_rows(subject, replace(suspicion("x"), timestamp=subject.wall - 5_000))
    deliver_rows(subject, replace(row(later("x")), timestamp=subject.wall - 5_000))
    subject.wait(3)
    deliver_rows(subject, replace(suspicion(later("x")), timestamp=subject.wall - 5_000))
    subject.wait(4)
    assert subject.statuses()["x"] == "active"


def test_isolated_node_dials_at_low_rate_while_nobody_responds() -> None:
    subject = cut_off()
    for url in dials(subject.wait(8)):
        subject.reach(99, url)
        subject.lose(99, CloseCode.TOO_MANY)
    assert sum("far" in url for url in dials(subject.wait(2))) <= 2


def test_node_with_responsive_peer_does_not_dial_members_suspected_by_others() -> None:
    subject = probing("a")
    deliver_rows(subject, suspicion("x"))
    assert not dials(spoken(subject, 50, a=1))


def test_node_in_partial_mesh_sends_no_gossip_rounds_to_suspected_peer() -> None:
    subject = cut_off(interval=1.0)
    spoken(subject, 8, **OTHERS)
    assert subject.statuses()["a"] == "suspected"
    effects = spoken(subject, 10, **OTHERS)
    assert ["round" in kinds(effects, link) for link in (1, 2)] == [False, True]


def test_indirect_probe_ignores_ack_for_wrong_target() -> None:
    subject = helped()
    for link in OTHERS.values():
        subject.receive(link, exchange("", "ack", target="other"))
    said = pushed_rows(spoken(subject, 1.5, **OTHERS))["a"]
    assert subject.wall - said["timestamp"] >= 3_000
