"""How the table finds, stores and judges a member whose record or link changes."""

from gossip.core.effects import NoticeKind, StorePeer
from gossip.core.events import DialFailed
from tests.support.core import dials, notices, remembered
from tests.support.frames import MOVED, WALL, endpoint, join, record, row
from tests.support.members import (
    DAY,
    FORGOTTEN,
    GONE,
    SENDER_LINK,
    deliver_rows,
    later,
    listening,
    pushed_rows,
    quiet,
    suspicion,
    table,
)
from tests.support.probing import spoken

# Indexes


def test_a_member_is_no_longer_found_by_a_tag_that_it_dropped() -> None:
    subject = listening()
    deliver_rows(subject, row(record("x", tags={"role": "web"})))
    assert subject.node._table.tagged("role")
    deliver_rows(subject, row(later("x")))
    assert not subject.node._table.tagged("role")


# Addresses


def test_a_hint_with_our_own_address_is_not_dialed() -> None:
    subject = listening(gossip_endpoint=endpoint("own"))
    for name in ("own", "other"):
        subject.node._dials.hint(endpoint(name), name, loopback=False)
    assert dials(subject.wait(2)) == [endpoint("other")]


def test_a_later_record_changes_the_address_of_a_member() -> None:
    subject = listening()
    deliver_rows(subject, row("x"))
    effects = deliver_rows(subject, row(later("x", gossip_endpoint=MOVED)))
    assert subject.record("x").gossip_endpoint == MOVED
    assert remembered(effects) == ["x"]


# Rare cases of the table


def test_a_step_of_the_clock_does_not_shorten_the_time_to_renew_a_record() -> None:
    subject = listening()
    deliver_rows(subject, row(record("x", gossip_endpoint=None)))
    subject.wait(2)
    subject.skew += DAY
    subject.wait(2)
    assert subject.statuses()["x"] == "active"


def test_a_member_without_an_address_gets_time_to_refute_that_its_link_broke() -> None:
    subject = listening()
    subject.joined(2, "x", gossip_endpoint=None)
    subject.wait(1)
    subject.lose(2)
    assert any("x" in pushed_rows(subject.wait(0.5)) for _ in range(60))
    assert subject.wall - table(subject)["x"]["timestamp"] >= 3_000


def test_a_verdict_of_others_applies_once_the_link_to_its_member_is_gone() -> None:
    subject = listening()
    subject.joined(2, "x")
    deliver_rows(subject, suspicion("x"))
    assert (NoticeKind.PEER_SUSPECTED, "x") in notices(subject.lose(2))


def test_a_member_that_merely_renews_its_record_is_still_suspected_when_it_fails() -> None:
    subject = listening()
    deliver_rows(subject, row("x"), row(later("x")))
    subject.handle(DialFailed(endpoint("x"), refused=True))
    assert subject.statuses()["x"] == "suspected"


def test_a_failed_dial_does_not_accuse_a_member_that_has_a_link() -> None:
    subject = listening()
    subject.joined(2, "x")
    subject.handle(DialFailed(endpoint("x"), refused=True))
    assert subject.statuses()["x"] == "active"


def test_a_renewed_record_is_stored_as_seen_now() -> None:
    subject = listening()
    deliver_rows(subject, row("x"))
    subject.wait(5)
    effects = deliver_rows(subject, row(later("x")))
    assert [it.peer.last_seen for it in effects if isinstance(it, StorePeer)] == [subject.wall]


def test_a_legacy_node_is_announced_and_stored_again_when_it_moves() -> None:
    subject = quiet()
    assert (NoticeKind.PEER_JOINED, "p") in notices(subject.legacy(1, "p"))
    assert remembered(subject.legacy(2, "p", gossipEndpoint=MOVED)) == ["p"]


def test_a_loopback_address_is_dialed_once_its_member_has_joined_from_this_machine() -> None:
    subject, url = listening(), "ws://127.0.0.1:3002/ws"
    deliver_rows(subject, row(record("x", gossip_endpoint=url)))
    subject.accept(2, loopback=True)
    subject.receive(2, join("x", gossip_endpoint=url))
    assert url in dials(subject.lose(2) + subject.wait(2))


def test_the_former_addresses_of_a_member_take_no_memory() -> None:
    subject = listening()
    deliver_rows(subject, row("x"), row(later("x", gossip_endpoint=MOVED)))
    assert subject.node._table._at.keys() == {endpoint("teller"), MOVED}


def test_a_suspicion_timeout_ends_although_another_node_has_given_its_verdict() -> None:
    subject = listening(suspicion_timeout=5.0, suspicion_timeout_is_set=True, probe_interval=1.0)
    subject.joined(2, "x")
    deliver_rows(subject, suspicion("x"))
    effects = [each for _ in range(7) for each in spoken(subject, 1, teller=SENDER_LINK)]
    assert (NoticeKind.PEER_SUSPECTED, "x") in notices(effects)


def test_the_row_of_a_replaced_node_is_not_ended_a_second_time() -> None:
    subject = listening()
    subject.legacy(2, "x")
    subject.wait(5)
    subject.joined(3, "other")
    effects = deliver_rows(subject, row("x", FORGOTTEN, WALL + GONE)) + subject.wait(0.2)
    assert "x" not in pushed_rows(effects, 3)
