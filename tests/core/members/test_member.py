"""From the first silence of a member until the nodes have forgotten it."""

from typing import Any

import pytest

from gossip.core.effects import NoticeKind, StorePeer
from gossip.core.events import DialFailed, ForgetRequested, Started
from gossip.core.limits import Limits
from gossip.core.replica.entries import Entry
from tests.support.core import Subject, dials, forgotten, notices, remembered
from tests.support.frames import MOVED, WALL, endpoint, exchange, heartbeat, join, record, row
from tests.support.members import (
    DAY,
    DEAD,
    FORGOTTEN,
    GONE,
    MINUTE,
    SENDER_LINK,
    SUSPECTED,
    death,
    deliver_rows,
    later,
    listening,
    pushed_rows,
    quiet,
    suspicion,
    table,
    verdict,
)
from tests.support.probing import spoken


def broken(**changes: Any) -> Subject:
    """A node that lost its link to `x`, and whose redial was refused."""
    subject = listening(**changes)
    subject.joined(2, "x")
    subject.lose(2)
    subject.wait(0.1)
    subject.handle(DialFailed(endpoint("x"), refused=True))
    return subject


# Suspicion


def test_a_member_is_suspected_when_its_link_broke_and_a_redial_failed() -> None:
    subject = listening()
    subject.joined(2, "x")
    assert dials(subject.lose(2) + subject.wait(0.1)) == [endpoint("x")]
    assert subject.statuses()["x"] == "active"
    effects = subject.handle(DialFailed(endpoint("x"), refused=True)) + subject.wait(0.1)
    assert subject.statuses()["x"] == "suspected"
    assert notices(effects) == [(NoticeKind.PEER_SUSPECTED, "x")]
    assert verdict(pushed_rows(effects, SENDER_LINK)["x"]) == (WALL, SUSPECTED)


def test_a_member_is_suspected_only_after_two_unanswered_dials() -> None:
    subject = listening()
    subject.joined(2, "x")
    subject.wait(10.0)
    subject.lose(2)
    subject.wait(0.1)
    effects = subject.handle(DialFailed(endpoint("x"), refused=False))
    assert dials(effects) == [endpoint("x")]
    assert subject.statuses()["x"] == "active"
    subject.handle(DialFailed(endpoint("x"), refused=False))
    assert subject.statuses()["x"] == "suspected"


def test_a_member_without_an_endpoint_has_five_seconds_to_reconnect() -> None:
    subject = listening()
    subject.joined(2, "x", gossip_endpoint=None)
    subject.lose(2)
    subject.wait(4.0)
    assert subject.statuses()["x"] == "active"
    subject.wait(2.1)
    assert subject.statuses()["x"] == "suspected"


def test_a_linked_member_stays_active_here_although_others_suspect_it() -> None:
    subject = listening()
    subject.joined(2, "x")
    effects = deliver_rows(subject, suspicion("x")) + subject.wait(0.1)
    assert subject.statuses()["x"] == "active"
    # It is told, so that it can refute.
    assert verdict(pushed_rows(effects, 2)["x"]) == (WALL, SUSPECTED)
    subject.lose(2)
    assert subject.statuses()["x"] == "suspected"


@pytest.mark.parametrize("said", [suspicion("x"), death("x")])
def test_of_a_linked_member_only_the_refutation_is_forwarded(said: Entry) -> None:
    subject = listening()
    subject.joined(2, "x")
    subject.joined(3, "other")
    subject.wait(1.0)
    assert pushed_rows(deliver_rows(subject, said, hops=3) + subject.wait(1.0), 3) == {}
    effects = deliver_rows(subject, row(later("x")), link=2, hops=3) + subject.wait(1.0)
    assert verdict(pushed_rows(effects, 3)["x"]) == (WALL + 1, 0)


def test_a_suspicion_is_forwarded_without_the_record_that_the_others_have() -> None:
    subject = listening()
    subject.joined(2, "b")
    deliver_rows(subject, row("x"))
    subject.wait(1.0)
    effects = deliver_rows(subject, suspicion("x"), hops=3) + subject.wait(0.1)
    short = pushed_rows(effects, 2)["x"]
    assert short["value"] == ""
    other = listening(node_id="other")
    deliver_rows(other, row("x"))
    other.receive(SENDER_LINK, exchange("", "rows", entries=[short]))
    assert other.statuses()["x"] == "suspected"


def test_a_refutation_ends_a_suspicion() -> None:
    subject = listening()
    deliver_rows(subject, suspicion("x"))
    effects = deliver_rows(subject, row(later("x")))
    assert notices(effects) == [(NoticeKind.PEER_REFUTED, "x")]
    assert subject.statuses()["x"] == "active"
    subject.wait(70.0)
    assert subject.statuses()["x"] == "active"


def test_a_refuted_suspicion_is_not_repeated_until_both_were_linked_again() -> None:
    """Two nodes that cannot reach each other would otherwise suspect each other for ever."""
    subject = broken()
    deliver_rows(subject, row(later("x")))
    for _ in range(5):
        while endpoint("x") not in dials(subject.wait(1.0)):
            pass
        subject.handle(DialFailed(endpoint("x"), refused=True))
        assert subject.statuses()["x"] == "active"
    subject.joined(3, "x", incarnation=WALL + 1)
    subject.lose(3)
    subject.wait(0.1)
    subject.handle(DialFailed(endpoint("x"), refused=True))
    assert subject.statuses()["x"] == "suspected"


def test_a_member_that_refuted_a_suspicion_and_failed_later_is_found_dead() -> None:
    """All others that could reach it may have failed with it."""
    subject = broken()
    deliver_rows(subject, row(later("x")))
    for _ in range(2_000):
        if endpoint("x") in dials(subject.wait(1.0)):
            subject.handle(DialFailed(endpoint("x"), refused=True))
    assert subject.statuses()["x"] == "lost"


# Loss


def test_a_suspected_member_is_lost_after_a_minute_without_a_refutation() -> None:
    subject = broken()
    subject.wait(59.0)
    assert subject.statuses()["x"] == "suspected"
    effects = subject.wait(6.0)
    assert subject.statuses()["x"] == "lost"
    assert notices(effects) == [(NoticeKind.PEER_REMOVED, "x")]
    assert subject.node.listed == 1


def test_the_overview_counts_members_by_status() -> None:
    subject = broken()
    seen = subject.node.overview(subject.now)
    assert (seen.listed, seen.active, seen.suspected) == (2, 1, 1)
    subject.wait(65.0)
    seen = subject.node.overview(subject.now)
    assert (seen.listed, seen.active, seen.suspected) == (1, 1, 0)


def test_every_node_derives_the_same_row_for_a_lost_member() -> None:
    ends = []
    for node_id, late in (("0xme", 0.0), ("0xother", 7.5)):
        subject = listening(node_id=node_id)
        subject.wait(late)
        deliver_rows(subject, suspicion("x"))
        subject.wait(70.0)
        ends.append(table(subject)["x"] | {"origin": "whoever"})
    assert ends[0] == ends[1]
    assert verdict(ends[0]) == (WALL, DEAD)
    # It is listed as lost for three days.
    assert ends[0]["expiresAt"] == WALL + MINUTE + 3 * DAY
    assert ends[0]["timestamp"] == WALL


def test_a_lost_member_is_forgotten_when_its_time_is_over() -> None:
    subject = listening(lost_for=100.0)
    deliver_rows(subject, suspicion("x"))
    subject.wait(158.0)
    assert subject.statuses()["x"] == "lost"
    assert forgotten(subject.wait(4.0)) == ["x"]
    assert subject.statuses() == {"teller": "active"}
    assert table(subject).keys() == {"teller", "0xme"}


def test_a_lost_member_returns_with_a_later_record() -> None:
    subject = listening()
    deliver_rows(subject, death("x"))
    assert subject.statuses()["x"] == "lost"
    effects = deliver_rows(subject, row(later("x")))
    assert notices(effects) == [(NoticeKind.PEER_JOINED, "x")]
    assert subject.statuses()["x"] == "active"


def test_a_member_already_gone_when_first_heard_of_causes_no_notice() -> None:
    assert notices(deliver_rows(listening(), death("x"), row(record("y", left=WALL + GONE)))) == []


# Health reasons


def test_health_names_a_lost_member_with_the_time_until_it_returns() -> None:
    subject = broken()
    assert subject.reasons() == ()
    subject.wait(70.0)
    assert subject.reasons() == ("lost: x.example:3001 since 2026-11-22T06:03:21Z",)
    subject.joined(3, "x", incarnation=WALL + 1)
    assert subject.reasons() == ()


def test_health_calls_a_member_by_its_name() -> None:
    subject = listening()
    deliver_rows(subject, death(record("x", name="node3")))
    assert subject.reasons()[0].startswith("lost: node3 since ")


def test_health_names_three_lost_members_and_counts_the_others() -> None:
    subject = listening()
    deliver_rows(subject, *(death(record(f"x{number}", name=f"n{number}")) for number in range(9)))
    [reason] = subject.reasons()
    assert reason.endswith(" and 6 more")
    assert reason.count("since") == 3


def test_health_dates_no_loss_in_the_future() -> None:
    subject, said = listening(), death("x")
    ahead = Entry("x", said.version, said.value, said.expires_at, 2**53 - 1)
    deliver_rows(subject, ahead)
    assert "since 2026-11-22" in subject.reasons()[0]


# Leaving


def test_a_member_that_left_is_inactive_for_a_minute_and_not_redialed() -> None:
    subject = listening()
    subject.joined(2, "x")
    effects = deliver_rows(subject, row(later("x", left=WALL + GONE)), link=2)
    effects += subject.lose(2, 1000)
    assert (NoticeKind.PEER_LEFT, "x") in notices(effects)
    assert subject.statuses()["x"] == "inactive"
    effects = subject.wait(59.0)
    assert subject.statuses()["x"] == "inactive"
    effects += subject.wait(2.0)
    assert subject.statuses() == {"teller": "active"}
    assert dials(effects) == []
    assert forgotten(effects) == ["x"]


def test_a_member_that_left_may_return_within_the_minute() -> None:
    subject = listening()
    deliver_rows(subject, row(record("x", left=WALL + GONE)))
    subject.joined(2, "x", incarnation=WALL + 1)
    subject.wait(70.0)
    assert subject.statuses()["x"] == "active"


@pytest.mark.parametrize("known", [True, False])
def test_an_older_row_cannot_bring_back_a_member_that_left(known: bool) -> None:
    """As it comes from a node that was asleep or cut off when the member left."""
    subject = listening()
    if known:
        deliver_rows(subject, row(later("x", left=WALL + GONE)))
        subject.wait(62.0)
    else:
        # It left long ago: a newcomer learns of that, and never lists it.
        deliver_rows(subject, row(later("x", left=WALL + 2 * DAY)))
    for older in (row("x"), suspicion("x"), death("x", WALL + 3 * DAY)):
        deliver_rows(subject, older)
        assert subject.statuses() == {"teller": "active"}
    deliver_rows(subject, row(later("x", 2)))
    assert subject.statuses()["x"] == "active"


def test_a_forgotten_node_that_slept_is_told_so_and_may_return() -> None:
    subject = listening()
    deliver_rows(subject, death("x", WALL + 3 * DAY))
    subject.handle(ForgetRequested("x"))
    subject.wait(62.0)
    assert subject.statuses() == {"teller": "active"}
    effects = subject.joined(2, "x") + subject.wait(1.0)
    assert verdict(pushed_rows(effects, 2)["x"]) == (WALL, 3)
    deliver_rows(subject, row(later("x")), link=2)
    assert subject.statuses()["x"] == "active"


def test_a_node_remembers_a_limited_number_of_members_that_left() -> None:
    subject = listening(limits=Limits(gone=3))
    for number in range(5):
        deliver_rows(subject, row(record(f"x{number}", left=WALL + GONE + number)))
    subject.wait(64.0)
    assert table(subject).keys() == {"0xme", "teller", "x2", "x3", "x4"}
    deliver_rows(subject, row(record("x1", left=WALL + GONE + 1)))
    assert "x1" not in table(subject)


def test_of_members_that_left_together_all_nodes_remember_the_same() -> None:
    subject = listening(limits=Limits(gone=3))
    left = [row(record(f"x{number}", left=WALL + GONE)) for number in range(5)]
    deliver_rows(subject, *left)
    subject.wait(64.0)
    assert table(subject).keys() == {"0xme", "teller", "x2", "x3", "x4"}
    deliver_rows(subject, *left[:2])
    assert table(subject).keys() == {"0xme", "teller", "x2", "x3", "x4"}


def test_lost_members_make_room_for_a_living_one() -> None:
    subject = listening(limits=Limits(members=3))
    deliver_rows(subject, death("a", WALL + 3 * DAY), death("b", WALL + 3 * DAY))
    subject.joined(2, "x")
    assert subject.statuses()["x"] == "active"
    assert len(subject.statuses()) == 3


def test_the_row_of_a_member_that_left_expires() -> None:
    subject = listening()
    deliver_rows(subject, row(later("x", left=WALL + GONE)))
    subject.wait(62.0)
    subject.skew += 3 * DAY
    subject.wait(2.0)
    assert "x" not in table(subject)


# Restarts


@pytest.mark.parametrize("seconds", [1.0, 70.0], ids=["suspected", "lost"])
def test_a_restarted_node_still_knows_which_members_are_silent(seconds: float) -> None:
    subject = listening()
    subject.joined(2, "x")
    effects = subject.lose(2) + subject.wait(0.1)
    effects += subject.handle(DialFailed(endpoint("x"), refused=True)) + subject.wait(seconds)
    stored = {
        effect.peer.node_id: effect.peer for effect in effects if isinstance(effect, StorePeer)
    }
    again = Subject(started=False)
    again.skew = 90_000
    again.handle(Started(WALL + 1, tuple(stored.values())))
    again.wait(12.0)
    assert again.statuses() == {"x": "lost"}
    assert again.reasons() == ("lost: x.example:3001 since 2026-11-22T06:03:21Z",)


# Forgetting by the operator


def test_an_operator_may_forget_a_lost_member_for_the_whole_cluster() -> None:
    subject = listening()
    deliver_rows(subject, death("x", WALL + 3 * DAY))
    assert subject.reasons()
    effects = subject.handle(ForgetRequested("x")) + subject.wait(0.1)
    assert (subject.statuses()["x"], subject.reasons()) == ("inactive", ())
    assert pushed_rows(effects, SENDER_LINK)["x"]["expiresAt"] == WALL + GONE
    subject.wait(62.0)
    assert subject.statuses() == {"teller": "active"}
    deliver_rows(subject, death("x", WALL + 3 * DAY))
    assert subject.reasons() == ()


def test_an_absent_member_is_forgotten_only_once() -> None:
    subject = listening()
    deliver_rows(subject, row(record("x", left=WALL + DAY)))
    assert "x" in pushed_rows(subject.handle(ForgetRequested("x")) + subject.wait(0.1))
    assert "x" not in pushed_rows(subject.handle(ForgetRequested("x")) + subject.wait(0.1))


def test_a_linked_member_cannot_be_forgotten() -> None:
    subject = listening()
    for node_id in ("teller", "nobody", "0xme"):
        assert subject.handle(ForgetRequested(node_id)) == []
    assert subject.statuses() == {"teller": "active"}


def test_a_forgotten_member_returns_with_a_later_record() -> None:
    subject = listening()
    deliver_rows(subject, row("x"))
    subject.handle(ForgetRequested("x"))
    assert subject.statuses()["x"] == "inactive"
    deliver_rows(subject, row(later("x")))
    assert subject.statuses()["x"] == "active"


# Members that nobody can dial


def test_a_node_without_an_endpoint_renews_its_record_every_ten_minutes() -> None:
    subject = quiet(gossip_endpoint=None)
    subject.reach(SENDER_LINK, endpoint("teller"))
    subject.joined(2, "teller")
    assert pushed_rows(subject.wait(590.0)) == {}
    effects = subject.wait(20.0)
    assert verdict(pushed_rows(effects)["0xme"]) == (WALL + 1, 0)
    assert subject.node.stats.refutations == 0


def test_a_member_without_an_endpoint_has_half_an_hour_to_renew_its_record() -> None:
    subject = listening()
    deliver_rows(subject, row(record("x", gossip_endpoint=None)))
    for number in (1, 2, 3):
        subject.wait(1_700.0)
        assert subject.statuses()["x"] == "active"
        deliver_rows(subject, row(later("x", number, gossip_endpoint=None)))
    subject.wait(1_802.0)
    assert subject.statuses()["x"] == "suspected"


def test_a_member_with_an_endpoint_or_a_link_need_not_renew_its_record() -> None:
    subject = listening(interval=1e6, heartbeat_interval=1e5)
    subject.joined(2, "linked", gossip_endpoint=None)
    deliver_rows(subject, row("x"))
    subject.monotonic += 1_800
    subject.wait(3.0)
    assert set(subject.statuses().values()) == {"active"}


def test_a_linked_member_is_not_removed_when_the_verdict_of_others_ends() -> None:
    subject = listening()
    subject.joined(2, "x")
    deliver_rows(subject, death("x", until=WALL + 12_000))
    subject.hear(20, teller=1, x=2)
    assert subject.statuses()["x"] == "active"


def test_the_row_of_a_node_that_a_legacy_node_replaced_ends() -> None:
    subject = listening()
    deliver_rows(subject, death("x"))
    subject.plain(2, "x")
    assert "x" in table(subject)
    subject.skew += 4 * DAY
    subject.wait(2)
    assert "x" not in table(subject)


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


# Clocks


def test_a_suspicion_from_a_fast_clock_lasts_no_longer_than_others() -> None:
    """A node that finds the member silent as well sets the end by its own clock."""
    subject = listening()
    subject.joined(2, "x")
    deliver_rows(subject, suspicion("x", WALL + 3 * DAY))
    subject.lose(2)
    subject.wait(0.1)
    effects = subject.handle(DialFailed(endpoint("x"), refused=True))
    [ours] = pushed_rows(effects + subject.wait(0.1), SENDER_LINK).values()
    assert ours["expiresAt"] - WALL <= MINUTE + 7_000
    subject.wait(66.0)
    assert subject.statuses()["x"] == "lost"


@pytest.mark.parametrize("days", [-30, -1, 1, 30])
def test_a_member_with_a_wrong_clock_is_active_like_any_other(days: int) -> None:
    subject = listening()
    subject.joined(2, "x", incarnation=WALL + days * DAY)
    subject.receive(2, heartbeat("x", timestamp=WALL + days * DAY))
    assert subject.statuses()["x"] == "active"
    # Its clock is set right, and it starts again with a later incarnation all the same.
    subject.lose(2)
    subject.joined(3, "x", incarnation=WALL + days * DAY + 1)
    assert subject.statuses()["x"] == "active"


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
    assert (NoticeKind.PEER_JOINED, "p") in notices(subject.plain(1, "p"))
    assert remembered(subject.plain(2, "p", gossipEndpoint=MOVED)) == ["p"]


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
    subject.plain(2, "x")
    subject.wait(5)
    subject.joined(3, "other")
    effects = deliver_rows(subject, row("x", FORGOTTEN, WALL + GONE)) + subject.wait(0.2)
    assert "x" not in pushed_rows(effects, 3)
