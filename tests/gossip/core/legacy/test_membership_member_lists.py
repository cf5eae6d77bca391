"""Legacy nodes in the member lists of native ones."""

import pytest

from gossip.core.machine.context import CloseCode
from gossip.core.machine.effects import Effect, NoticeKind, SetTimer, StorePeer
from gossip.core.machine.events import DialFailed, ForgetRequested, Started
from gossip.core.replica.entries import Entry
from tests.support.core.core_harness import Subject, closed, dials, kinds, notices, sent
from tests.support.core.frames import WALL, endpoint, heartbeat, join, message, names, row
from tests.support.core.member_table import (
    FORGOTTEN,
    SENDER_LINK,
    death,
    deliver_rows,
    listening,
    pushed_rows,
    quiet,
    suspicion,
    table,
    verdict,
)


def with_legacy_peer() -> Subject:
    """A node with a native peer, and the legacy node `p` on link 2."""
    subject = listening()
    subject.legacy(2, "p")
    return subject


def named(effects: list[Effect], link: int) -> list[str]:
    """Return the node IDs in the peer lists and announcements sent on this connection."""
    found = []
    for frame in sent(effects, link):
        data = frame["data"]
        if isinstance(data, dict) and str(data.get("type")).startswith("peer_"):
            found += [peer["id"] for peer in data.get("peers", [data.get("peer")])]
    return found


# Listing and announcing


def test_connected_legacy_node_is_listed_as_member() -> None:
    subject = with_legacy_peer()
    assert subject.statuses() == {"p": "active", "teller": "active"}
    assert not subject.record("p").native
    # A legacy node has no signed entry in the replicated membership set.
    assert "p" not in table(subject)


def test_non_legacy_nodes_announce_legacy_nodes_to_each_other() -> None:
    subject = listening()
    effects = subject.legacy(2, "p")
    assert named(effects, SENDER_LINK) == ["p"]
    assert named(subject.joined(3, "newcomer"), 3) == ["p"]


def test_legacy_node_is_sent_join_reply_and_peer_list_before_any_data() -> None:
    subject = Subject()
    subject.hold(*(Entry(f"key-{number}", 1, b"1") for number in range(1_000)))
    subject.joined(1, "n")
    assert kinds(subject.legacy(2, "p"), 2)[:2] == ["join", "peer_discovery"]


def test_non_legacy_node_dials_an_announced_legacy_node() -> None:
    subject = listening()
    announced = {"type": "peer_announcement", "peer": {"id": "p", "gossipEndpoint": endpoint("p")}}
    effects = subject.receive(SENDER_LINK, message("join", "teller", announced))
    assert dials(effects) == [endpoint("p")]
    assert "p" not in subject.statuses()


def test_non_legacy_nodes_are_announced_to_a_legacy_node() -> None:
    subject = with_legacy_peer()
    assert named(subject.joined(3, "newcomer"), 2) == ["newcomer"]
    assert sorted(named(subject.legacy(4, "q"), 4)) == ["newcomer", "p", "teller"]


def test_join_with_native_capability_but_no_membership_entry_is_rejected() -> None:
    subject = listening()
    subject.legacy(2, "p", capabilities=["gx2"])
    assert subject.statuses() == {"teller": "active"}
    assert subject.refused["record"] == 1


# Silence


def test_silent_legacy_node_is_suspected_then_lost_then_active_after_rejoining() -> None:
    subject = Subject()
    subject.legacy(1, "p")
    subject.hear(25, p=1)
    subject.wait(24.0)
    assert subject.statuses() == {"p": "active"}
    assert closed(subject.wait(7.0)) == {1: CloseCode.SILENT}
    subject.lose(1)
    assert dials(subject.wait(0.1)) == [endpoint("p")]
    effects = subject.handle(DialFailed(endpoint("p"), refused=True))
    assert notices(effects) == [(NoticeKind.PEER_SUSPECTED, "p")]
    subject.wait(65.0)
    assert subject.statuses() == {"p": "lost"}
    subject.legacy(2, "p")
    assert subject.statuses() == {"p": "active"}


def test_a_suspicion_of_a_legacy_node_is_not_published() -> None:
    subject = with_legacy_peer()
    subject.lose(2)
    subject.wait(0.1)
    effects = subject.handle(DialFailed(endpoint("p"), refused=True)) + subject.wait(0.1)
    assert subject.statuses()["p"] == "suspected"
    assert pushed_rows(effects, SENDER_LINK) == {}


def test_a_legacy_node_that_sends_a_leave_is_inactive_for_a_minute() -> None:
    subject = Subject()
    subject.legacy(2, "p")
    subject.receive(2, message("leave", "p", {"reason": "shutdown"}, 5))
    subject.lose(2, 1000)
    assert subject.statuses() == {"p": "inactive"}
    subject.wait(61.0)
    assert subject.statuses() == {}


def test_leave_message_from_legacy_node_closes_all_its_connections() -> None:
    """A legacy node's process doesn't exit while any connection to it is open."""
    subject = Subject()
    for link, peer in enumerate("ppq", 1):
        subject.legacy(link, peer)
    effects = subject.receive(2, message("leave", "p", {"reason": "shutdown"}, 5))
    assert closed(effects) == {1: 1000, 2: 1000}
    assert subject.statuses() == {"p": "inactive", "q": "active"}


def test_reconnect_to_legacy_node_is_delayed_after_leave() -> None:
    subject = Subject()
    subject.legacy(1, "p")
    subject.receive(1, message("leave", "p", {"reason": "shutdown"}, 5))
    assert dials(subject.lose(1, 1000) + subject.wait(5.0)) == []
    assert dials(subject.wait(2.0)) == [endpoint("p")]


def test_legacy_node_cannot_send_leave_on_behalf_of_another_node() -> None:
    subject = Subject()
    subject.legacy(2, "p")
    subject.legacy(3, "q")
    subject.receive(3, message("leave", "p", {"reason": "shutdown"}, 5))
    assert subject.statuses()["p"] == "active"


def test_legacy_node_cannot_send_heartbeat_on_behalf_of_another_node() -> None:
    subject = Subject()
    subject.legacy(2, "p")
    subject.legacy(3, "q")
    silent = {}
    for _ in range(35):
        subject.receive(3, heartbeat("q"))
        subject.receive(3, heartbeat("p"))
        silent |= closed(subject.wait(1.0))
    heard = {view.record.node_id: view.heartbeat_count for view in subject.node.members()}
    assert (heard["p"], heard["q"]) == (0, 35)
    assert silent[2] == CloseCode.SILENT


def test_legacy_peer_list_triggers_connections_but_changes_no_member() -> None:
    subject = with_legacy_peer()
    subject.joined(3, "x")
    deliver_rows(subject, row("y"), row("z"))
    deliver_rows(subject, death("z"))
    trap = "ws://trap.example/ws"
    effects = subject.receive(2, names("p", ["x", "y", "z", "unknown"], gossipEndpoint=trap))
    assert trap in dials(effects + subject.wait(1.0))
    subject.handle(DialFailed(trap, refused=True))
    assert subject.statuses() == {
        **dict.fromkeys(("p", "teller", "x", "y"), "active"),
        "z": "lost",
    }
    for node_id in ("x", "y", "z"):
        assert subject.record(node_id).gossip_endpoint == endpoint(node_id)


def test_addresses_in_long_peer_list_are_dialed_at_two_per_second() -> None:
    subject = Subject()
    subject.legacy(1, "p")
    listed = names("p", (f"n{number}" for number in range(60)))
    assert len(dials(subject.receive(1, listed))) == 20
    effects = subject.wait(10.0)
    assert len(dials(effects)) == 20
    # Few timers may be set, because each wakeup costs an idle process CPU time.
    assert sum(isinstance(effect, SetTimer) for effect in effects) < 100


def test_an_operator_may_forget_a_lost_legacy_node() -> None:
    subject = with_legacy_peer()
    subject.lose(2)
    subject.wait(0.1)
    subject.handle(DialFailed(endpoint("p"), refused=True))
    subject.wait(65.0)
    assert subject.statuses()["p"] == "lost"
    subject.handle(ForgetRequested("p"))
    assert subject.statuses() == {"teller": "active"}


# A node ID that switches between legacy and native


def fail(subject: Subject, link: int) -> None:
    """Simulate a crash of native node `x`: break its connection, and refuse the reconnect."""
    subject.lose(link)
    subject.wait(0.1)
    subject.handle(DialFailed(endpoint("x"), refused=True))


def test_member_that_rejoins_after_downgrade_is_listed_as_legacy() -> None:
    subject = listening()
    subject.joined(2, "x")
    fail(subject, 2)
    effects = subject.legacy(3, "x") + subject.wait(0.1)
    assert subject.statuses()["x"] == "active"
    assert not subject.record("x").native
    # The other nodes are told that the native node with this ID is gone.
    assert verdict(pushed_rows(effects, SENDER_LINK)["x"]) == (WALL, FORGOTTEN)


def test_legacy_node_stays_listed_as_legacy_despite_old_membership_entries_for_its_id() -> None:
    subject = listening()
    subject.legacy(2, "x")
    for old in (row("x"), suspicion("x"), death("x")):
        deliver_rows(subject, old)
        assert subject.statuses()["x"] == "active"
        assert not subject.record("x").native


def test_legacy_node_that_rejoins_after_upgrade_is_no_longer_listed_as_legacy() -> None:
    subject = with_legacy_peer()
    subject.lose(2)
    effects = subject.joined(3, "p") + subject.wait(0.1)
    assert subject.statuses()["p"] == "active"
    assert subject.record("p").native
    assert verdict(pushed_rows(effects, SENDER_LINK)["p"]) == (WALL, 0)


@pytest.mark.parametrize("linked", [True, False])
def test_node_can_be_upgraded_from_legacy_and_downgraded_repeatedly_under_same_id(
    linked: bool,
) -> None:
    """This happens when a node is upgraded and the upgrade is then rolled back."""
    subject = quiet()
    incarnation = WALL
    for link in range(1, 9, 2):
        subject.legacy(link, "x")
        assert not subject.record("x").native
        if not linked:
            subject.lose(link)
        incarnation += 1
        subject.joined(link + 1, "x", incarnation=incarnation)
        subject.lose(link)
        assert subject.record("x").native
        assert subject.statuses() == {"x": "active"}
        fail(subject, link + 1)


def test_membership_entry_is_marked_forgotten_after_downgrade_to_legacy() -> None:
    subject = listening()
    subject.joined(2, "x")
    fail(subject, 2)
    subject.legacy(3, "x")
    subject.hear(65, x=3)
    assert verdict(table(subject)["x"]) == (WALL, FORGOTTEN)
    assert subject.statuses()["x"] == "active"


def test_heartbeat_ttl_is_one_for_legacy_peers_and_zero_for_non_legacy_peers() -> None:
    subject = Subject()
    subject.joined(1, "a")
    subject.legacy(2, "p")
    effects = subject.wait(11.0)
    for link, ttl in (1, 0), (2, 1):
        assert {it["ttl"] for it in sent(effects, link) if it["type"] == "heartbeat"} == {ttl}
    assert subject.receive(2, heartbeat("p", ttl=1)) == []
    assert subject.receive(1, join("a")) == []


@pytest.mark.parametrize("clock", ["both", "wall"])
def test_legacy_peer_receives_second_join_after_machine_was_paused(clock: str) -> None:
    """The legacy node may have been paused too, and then have removed us without disconnecting.

    The monotonic clock runs while a process is stopped, but not while its machine sleeps.
    """
    subject = Subject()
    subject.joined(1, "a")
    subject.legacy(2, "p")
    assert "join" not in kinds(subject.hear(25, a=1, p=2), 2)

    if clock == "both":
        subject.monotonic += 90
    else:
        subject.skew += 90_000
    effects = subject.hear(25, a=1, p=2)
    joins = [it["data"].get("nodeId") for it in sent(effects, 2) if it["type"] == "join"]
    assert joins == [subject.own().node_id]
    assert "join" not in kinds(effects, 1)


def test_signed_heartbeats_from_legacy_peer_do_not_prevent_key_expiry_after_restart() -> None:
    first = Subject()
    stored = [it.peer for it in first.legacy(1, "p") if isinstance(it, StorePeer)]
    subject = Subject(started=False)
    day_ago = WALL - 86_400_000
    subject.hold(Entry("k", day_ago, b"1", WALL - 5_000, day_ago))
    subject.handle(Started(WALL, peers=tuple(stored)))
    subject.legacy(1, "p")
    for _ in range(15):
        signed = heartbeat("p", timestamp=subject.wall)
        signed["data"]["auth"] = {"signature": "x"}
        subject.receive(1, signed)
        subject.wait(5)
    assert subject.node.get("k").deleted
