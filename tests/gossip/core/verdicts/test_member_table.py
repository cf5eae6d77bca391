"""How the member table reacts when a member's record or connection changes."""

from gossip.core.machine.effects import NoticeKind, StorePeer
from gossip.core.machine.events import DialFailed
from tests.support.core.core_harness import dials, notices, remembered
from tests.support.core.failure_detection import spoken
from tests.support.core.frames import MOVED, WALL, endpoint, join, record, row
from tests.support.core.member_table import (
    DAY,
    FORGOTTEN,
    GONE,
    SENDER_LINK,
    death,
    deliver_rows,
    later,
    listening,
    pushed_rows,
    quiet,
    suspicion,
    table,
)

# Indexes


def test_removed_tag_is_dropped_from_tag_index() -> None:
    subject = listening()
    deliver_rows(subject, row(record("x", tags={"role": "web"})))
    assert subject.node._table.tagged("role")
    deliver_rows(subject, row(later("x")))
    assert not subject.node._table.tagged("role")


# Addresses


def test_own_address_suggested_by_peer_is_not_dialed() -> None:
    subject = listening(gossip_endpoint=endpoint("own"))
    for name in ("own", "other"):
        subject.node._dials.hint(endpoint(name), name, loopback=False)
    assert dials(subject.wait(2)) == [endpoint("other")]


def test_address_change_announced_by_member_is_applied_and_stored() -> None:
    subject = listening()
    deliver_rows(subject, row("x"))
    effects = deliver_rows(subject, row(later("x", gossip_endpoint=MOVED)))
    assert subject.record("x").gossip_endpoint == MOVED
    assert remembered(effects) == ["x"]


# Edge cases


def test_clock_jump_does_not_expire_member_without_endpoint() -> None:
    subject = listening()
    deliver_rows(subject, row(record("x", gossip_endpoint=None)))
    subject.wait(2)
    subject.skew += DAY
    subject.wait(2)
    assert subject.statuses()["x"] == "active"


def test_suspicion_is_backdated_if_disconnected_member_has_no_address() -> None:
    subject = listening()
    subject.joined(2, "x", gossip_endpoint=None)
    subject.wait(1)
    subject.lose(2)
    assert any("x" in pushed_rows(subject.wait(0.5)) for _ in range(60))
    assert subject.wall - table(subject)["x"]["timestamp"] >= 3_000


def test_received_suspicion_takes_effect_when_connection_to_member_closes() -> None:
    subject = listening()
    subject.joined(2, "x")
    deliver_rows(subject, suspicion("x"))
    assert (NoticeKind.PEER_SUSPECTED, "x") in notices(subject.lose(2))


def test_refused_dial_causes_suspicion_even_if_member_recently_raised_its_incarnation() -> None:
    subject = listening()
    deliver_rows(subject, row("x"), row(later("x")))
    subject.handle(DialFailed(endpoint("x"), refused=True))
    assert subject.statuses()["x"] == "suspected"


def test_failed_dial_does_not_cause_suspicion_of_connected_member() -> None:
    subject = listening()
    subject.joined(2, "x")
    subject.handle(DialFailed(endpoint("x"), refused=True))
    assert subject.statuses()["x"] == "active"


def test_stored_last_seen_time_is_updated_when_member_announces_higher_incarnation() -> None:
    subject = listening()
    deliver_rows(subject, row("x"))
    subject.wait(5)
    effects = deliver_rows(subject, row(later("x")))
    assert [it.peer.last_seen for it in effects if isinstance(it, StorePeer)] == [subject.wall]


def test_legacy_node_is_announced_on_join_and_stored_again_on_address_change() -> None:
    subject = quiet()
    assert (NoticeKind.PEER_JOINED, "p") in notices(subject.legacy(1, "p"))
    assert remembered(subject.legacy(2, "p", gossipEndpoint=MOVED)) == ["p"]


def test_loopback_address_is_dialed_after_member_joins_from_same_machine() -> None:
    subject, url = listening(), "ws://127.0.0.1:3002/ws"
    deliver_rows(subject, row(record("x", gossip_endpoint=url)))
    subject.accept(2, loopback=True)
    subject.receive(2, join("x", gossip_endpoint=url))
    assert url in dials(subject.lose(2) + subject.wait(2))


def test_old_member_address_is_removed_from_address_index() -> None:
    subject = listening()
    deliver_rows(subject, row("x"), row(later("x", gossip_endpoint=MOVED)))
    assert subject.node._table._at.keys() == {endpoint("teller"), MOVED}


def test_silent_peer_is_suspected_after_timeout_even_if_others_suspected_it_first() -> None:
    subject = listening(suspicion_timeout=5.0, suspicion_timeout_is_set=True, probe_interval=1.0)
    subject.joined(2, "x")
    deliver_rows(subject, suspicion("x"))
    effects = [each for _ in range(7) for each in spoken(subject, 1, teller=SENDER_LINK)]
    assert (NoticeKind.PEER_SUSPECTED, "x") in notices(effects)


def test_member_removal_is_not_gossiped_if_connected_legacy_node_uses_same_id() -> None:
    subject = listening()
    subject.legacy(2, "x")
    subject.wait(5)
    subject.joined(3, "other")
    effects = deliver_rows(subject, row("x", FORGOTTEN, WALL + GONE)) + subject.wait(0.2)
    assert "x" not in pushed_rows(effects, 3)


def dials_to_lost_member(*, timeout_is_set):
    subject = listening(suspicion_timeout_is_set=timeout_is_set)
    deliver_rows(subject, death("x"))
    count = 0
    for _ in range(200):
        effects = subject.wait(1.0)
        while endpoint("x") in dials(effects):
            count += 1
            effects = subject.handle(DialFailed(endpoint("x"), refused=False))
    assert subject.statuses()["x"] == "lost"
    return count


def test_suspicion_timeout_causes_no_additional_dials_to_lost_member():
    usual = dials_to_lost_member(timeout_is_set=False)
    assert usual >= 2
    assert dials_to_lost_member(timeout_is_set=True) == usual
