"""The life cycle of a failed member: suspected, then lost, and finally forgotten."""

from typing import Any

import pytest

from gossip.core.limits import Limits
from gossip.core.machine.effects import NoticeKind, StorePeer
from gossip.core.machine.events import DialFailed, Started
from gossip.core.members.record import SIGNATURE_LENGTH, unseal
from gossip.core.replica.entries import Entry
from gossip.core.roster.member import read_row, read_stored, record_of
from tests.support.core.core_harness import Subject, dials, forgotten, notices
from tests.support.core.frames import WALL, endpoint, exchange, heartbeat, record, row
from tests.support.core.member_table import (
    DAY,
    DEAD,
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


def broken(**changes: Any) -> Subject:
    """A node that lost its link to `x`, and whose redial was refused."""
    subject = listening(**changes)
    subject.joined(2, "x")
    subject.lose(2)
    subject.wait(0.1)
    subject.handle(DialFailed(endpoint("x"), refused=True))
    return subject


# Suspicion


def test_member_is_suspected_after_broken_connection_and_refused_redial() -> None:
    subject = listening()
    subject.joined(2, "x")
    assert dials(subject.lose(2) + subject.wait(0.1)) == [endpoint("x")]
    assert subject.statuses()["x"] == "active"
    effects = subject.handle(DialFailed(endpoint("x"), refused=True)) + subject.wait(0.1)
    assert subject.statuses()["x"] == "suspected"
    assert notices(effects) == [(NoticeKind.PEER_SUSPECTED, "x")]
    assert verdict(pushed_rows(effects, SENDER_LINK)["x"]) == (WALL, SUSPECTED)


def test_member_is_suspected_only_after_two_dial_timeouts() -> None:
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


def test_member_without_endpoint_is_suspected_after_reconnect_timeout() -> None:
    subject = listening()
    subject.joined(2, "x", gossip_endpoint=None)
    subject.lose(2)
    subject.wait(4.0)
    assert subject.statuses()["x"] == "active"
    subject.wait(2.1)
    assert subject.statuses()["x"] == "suspected"


def test_connected_member_stays_active_despite_received_suspicion() -> None:
    subject = listening()
    subject.joined(2, "x")
    effects = deliver_rows(subject, suspicion("x")) + subject.wait(0.1)
    assert subject.statuses()["x"] == "active"
    # The member is sent the suspicion, so that it can refute it.
    assert verdict(pushed_rows(effects, 2)["x"]) == (WALL, SUSPECTED)
    subject.lose(2)
    assert subject.statuses()["x"] == "suspected"


@pytest.mark.parametrize("said", [suspicion("x"), death("x")])
def test_failure_report_about_connected_member_is_not_forwarded_but_refutation_is(
    said: Entry,
) -> None:
    subject = listening()
    subject.joined(2, "x")
    subject.joined(3, "other")
    subject.wait(1.0)
    assert pushed_rows(deliver_rows(subject, said, hops=3) + subject.wait(1.0), 3) == {}
    effects = deliver_rows(subject, row(later("x")), link=2, hops=3) + subject.wait(1.0)
    assert verdict(pushed_rows(effects, 3)["x"]) == (WALL + 1, 0)


@pytest.mark.parametrize(
    "known", [row("x"), row(later("x"))], ids=["missed a refutation", "current"]
)
def test_suspicion_is_forwarded_in_short_form_without_member_details(known) -> None:
    subject = listening()
    subject.joined(2, "b")
    deliver_rows(subject, row(later("x")))
    subject.wait(1.0)
    effects = deliver_rows(subject, suspicion(later("x")), hops=3) + subject.wait(0.1)
    short = pushed_rows(effects, 2)["x"]
    assert len(short["value"]) == SIGNATURE_LENGTH
    other = listening(node_id="other")
    deliver_rows(other, known)
    other.receive(SENDER_LINK, exchange("", "rows", entries=[short]))
    assert other.statuses()["x"] == "suspected"


def test_refutation_makes_suspected_member_active() -> None:
    subject = listening()
    deliver_rows(subject, suspicion("x"))
    effects = deliver_rows(subject, row(later("x")))
    assert notices(effects) == [(NoticeKind.PEER_REFUTED, "x")]
    assert subject.statuses()["x"] == "active"
    subject.wait(70.0)
    assert subject.statuses()["x"] == "active"


def test_failed_dials_cause_no_new_suspicion_between_refutation_and_reconnection() -> None:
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


@pytest.mark.slow
def test_unreachable_member_that_stops_announcing_itself_is_eventually_marked_lost() -> None:
    """All the nodes that could reach the member may have failed together with it."""
    subject = broken()
    deliver_rows(subject, row(later("x")))
    for _ in range(2_000):
        if endpoint("x") in dials(subject.wait(1.0)):
            subject.handle(DialFailed(endpoint("x"), refused=True))
    assert subject.statuses()["x"] == "lost"


# Lost members


def test_suspected_member_is_lost_after_one_minute_without_refutation() -> None:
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


def test_all_nodes_derive_identical_membership_entry_for_lost_member() -> None:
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


def test_lost_member_is_forgotten_after_configured_retention_time() -> None:
    subject = listening(lost_for=100.0)
    deliver_rows(subject, suspicion("x"))
    subject.wait(158.0)
    assert subject.statuses()["x"] == "lost"
    assert forgotten(subject.wait(4.0)) == ["x"]
    assert subject.statuses() == {"teller": "active"}
    assert table(subject).keys() == {"teller", "0xme"}


def test_lost_member_becomes_active_after_announcing_higher_incarnation() -> None:
    subject = listening()
    deliver_rows(subject, death("x"))
    assert subject.statuses()["x"] == "lost"
    effects = deliver_rows(subject, row(later("x")))
    assert notices(effects) == [(NoticeKind.PEER_JOINED, "x")]
    assert subject.statuses()["x"] == "active"


def test_learning_of_already_dead_or_departed_member_emits_no_notice() -> None:
    assert notices(deliver_rows(listening(), death("x"), row(record("y", left=WALL + GONE)))) == []


# Health reasons


def test_health_reports_lost_member_with_timestamp_until_member_returns() -> None:
    subject = broken()
    assert subject.reasons() == ()
    subject.wait(70.0)
    assert subject.reasons() == ("lost: x.example:3001 since 2026-11-22T06:03:21Z",)
    subject.joined(3, "x", incarnation=WALL + 1)
    assert subject.reasons() == ()


def test_health_identifies_lost_member_by_node_name() -> None:
    subject = listening()
    deliver_rows(subject, death(record("x", name="node3")))
    assert subject.reasons()[0].startswith("lost: node3 since ")


def test_health_lists_three_lost_members_and_counts_remainder() -> None:
    subject = listening()
    deliver_rows(subject, *(death(record(f"x{number}", name=f"n{number}")) for number in range(9)))
    [reason] = subject.reasons()
    assert reason.endswith(" and 6 more")
    assert reason.count("since") == 3


def test_health_caps_lost_since_timestamp_of_member_at_current_time() -> None:
    subject, said = listening(), death("x")
    ahead = Entry("x", said.version, said.raw, said.expires_at, 2**53 - 1)
    deliver_rows(subject, ahead)
    assert "since 2026-11-22" in subject.reasons()[0]


# Restarts


@pytest.mark.parametrize("seconds", [1.0, 70.0], ids=["suspected", "lost"])
def test_suspected_or_lost_member_is_listed_as_lost_after_restart(seconds: float) -> None:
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


# Members that accept no connections


def test_node_without_endpoint_republishes_record_every_ten_minutes() -> None:
    subject = quiet(gossip_endpoint=None)
    subject.reach(SENDER_LINK, endpoint("teller"))
    subject.joined(2, "teller")
    assert unseal(pushed_rows(subject.wait(6.0))["0xme"]["value"]).witness == "teller"
    assert pushed_rows(subject.wait(590.0)) == {}
    effects = subject.wait(20.0)
    assert verdict(pushed_rows(effects)["0xme"]) == (WALL + 2, 0)
    assert subject.node.stats.refutations == 0


@pytest.mark.slow
def test_member_without_endpoint_is_suspected_thirty_minutes_after_last_announcing_itself() -> None:
    subject = listening()
    deliver_rows(subject, row(record("x", gossip_endpoint=None)))
    for number in (1, 2, 3):
        subject.wait(1_700.0)
        assert subject.statuses()["x"] == "active"
        deliver_rows(subject, row(later("x", number, gossip_endpoint=None)))
    # Allow up to five seconds until the next check, and ten more for the member to refute the
    # suspicion.
    subject.wait(1_817.0)
    assert subject.statuses()["x"] == "suspected"


def test_member_with_endpoint_or_connection_stays_active_without_reannouncing_itself() -> None:
    subject = listening(interval=1e6, heartbeat_interval=1e5)
    subject.joined(2, "linked", gossip_endpoint=None)
    deliver_rows(subject, row("x"))
    subject.monotonic += 1_800
    subject.wait(3.0)
    assert set(subject.statuses().values()) == {"active"}


def test_connected_member_stays_active_when_report_of_its_death_expires() -> None:
    subject = listening()
    subject.joined(2, "x")
    deliver_rows(subject, death("x", until=WALL + 12_000))
    subject.hear(20, teller=1, x=2)
    assert subject.statuses()["x"] == "active"


def test_membership_entry_of_dead_node_expires_even_if_legacy_node_reuses_node_id() -> None:
    subject = listening()
    deliver_rows(subject, death("x"))
    subject.legacy(2, "x")
    assert "x" in table(subject)
    subject.skew += 4 * DAY
    subject.wait(2)
    assert "x" not in table(subject)


# Clocks


def test_refused_dial_shortens_far_future_expiry_of_received_suspicion() -> None:
    """A node that also fails to reach the member sets the expiry by its own clock."""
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
def test_member_with_wrong_clock_is_listed_as_active(days: int) -> None:
    subject = listening()
    subject.joined(2, "x", incarnation=WALL + days * DAY)
    subject.receive(2, heartbeat("x", timestamp=WALL + days * DAY))
    assert subject.statuses()["x"] == "active"
    # The member restarts. Even if its clock has been corrected, its incarnation is higher than
    # before.
    subject.lose(2)
    subject.joined(3, "x", incarnation=WALL + days * DAY + 1)
    assert subject.statuses()["x"] == "active"


# Caches of decoded rows


@pytest.mark.slow
def test_second_pass_over_departed_and_listed_members_verifies_no_signature():
    rows = [row(later("x", by)) for by in range(Limits().gone + 1_000)]
    records = list(map(record_of, rows))
    verified = unseal.cache_info().misses
    assert list(map(record_of, rows)) == records
    assert unseal.cache_info().misses == verified


@pytest.mark.parametrize("cached", [read_row, unseal])
def test_cache_keeps_only_few_thousand_outdated_records(cached):
    assert cached.cache_info().maxsize < 5_000


@pytest.mark.parametrize("saved", [None, "{damaged"])
def test_member_without_readable_entry_keeps_only_descriptor(saved):
    row, descriptor = read_stored(record("a", last_seen=WALL, row=saved))
    assert row is None
    assert descriptor == record("a")
