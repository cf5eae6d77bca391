"""Eager links: a connection carries forwarded entries if either of its ends has chosen it."""

import pytest
from msgspec.structs import replace

from gossip.core.machine.events import LinkBlocked, LinkId, LinkWritable
from gossip.core.peering.failure_detector import PERIOD_TIMER
from tests.support.core.core_harness import Subject, kinds, pushed, sent
from tests.support.core.failure_detection import probing, spoken
from tests.support.core.frames import endpoint, entry, exchange, record, row, sync
from tests.support.core.member_table import deliver_rows, pushed_rows

pytestmark = pytest.mark.slow

PEERS = {f"p{link:02}": link for link in range(1, 34)}
SENDER = "p17"


def linked(*, meshed, **changes) -> Subject:
    subject = probing(**changes)
    for name, link in PEERS.items():
        subject.joined(link, name)
    if not meshed:
        deliver_rows(subject, row("far"))
    spoken(subject, 1.1, **PEERS)
    return subject


def forwarded_on(subject):
    """Return the connections on which the node forwards entries.

    This uses two senders, because an entry is never forwarded back to its sender.
    """
    links = set()
    for sender in SENDER, "p18":
        frame = sync(sender, entry(f"{subject.monotonic}"), hops=3)
        effects = subject.receive(PEERS[sender], frame) + subject.wait(0.01)
        links |= {link for link in subject.open if pushed(effects, link)}
    return links


def choices(effects, link=None):
    frames = (frame["data"] for frame in sent(effects, link))
    return [data["chosen"] for data in frames if "chosen" in data]


def go_silent(subject, *slow):
    """Advance time until a probe of each slow peer has timed out. Return the other peers."""
    others, asked = {name: link for name, link in PEERS.items() if name not in slow}, set()
    for _ in range(600):
        frames = sent(spoken(subject, 0.1, **others))
        asked |= {frame["data"]["target"] for frame in frames if "target" in frame["data"]}
        if asked >= set(slow):
            return others
    raise AssertionError("no probe has timed out")


def ack_after(subject, seconds, peer):
    """Wait until the node pings this peer, and deliver the ack `seconds` later."""
    others = {name: link for name, link in PEERS.items() if name != peer}
    assert any("ping" in kinds(spoken(subject, 0.1, **others), PEERS[peer]) for _ in range(600))
    spoken(subject, seconds, **others)
    subject.receive(PEERS[peer], exchange(peer, "ack"))


@pytest.mark.parametrize(
    ("options", "count"),
    [
        ({"meshed": True}, 2),
        ({"meshed": False}, 4),
        ({"meshed": False, "max_ttl_is_set": True}, 12),
    ],
)
def test_number_of_eager_links_depends_on_topology_and_configuration(options, count):
    assert len(forwarded_on(linked(**options))) == count


def test_last_request_wins_when_peer_repeatedly_switches_link_between_eager_and_lazy():
    subject = linked(meshed=True)
    for chosen in [False, True] * 1_000:
        assert subject.receive(9, exchange("p09", "eager", chosen=chosen)) == []
    assert forwarded_on(subject) == {1, 9, 33}
    subject.receive(9, exchange("p09", "eager", chosen=False))
    subject.receive(1, exchange("p01", "eager", chosen=False))
    assert forwarded_on(subject) == {1, 33}


def test_closed_eager_link_is_replaced_immediately():
    subject = linked(meshed=False)
    assert choices(subject.lose(min(forwarded_on(subject)))) == [True]
    assert len(forwarded_on(subject)) == 4


def test_closing_non_eager_link_does_not_rerank_links(monkeypatch):
    """Anybody can open and close connections rapidly, and sorting a thousand of them is costly."""
    subject, rankings = linked(meshed=True), []
    monkeypatch.setattr("gossip.core.node.choose_eager_links", lambda *args: rankings.append(args))
    subject.lose(9)
    assert rankings == []
    subject.lose(1)
    assert len(rankings) == 1


def test_eager_message_for_blocked_link_is_sent_after_link_drains():
    subject = linked(meshed=True)
    subject.handle(LinkBlocked(LinkId(1)))
    assert choices(subject.joined(40, "p00"), 1) == []
    subject.handle(LinkWritable(LinkId(1)))
    assert choices(spoken(subject, 1.1, **PEERS, p00=40), 1) == [False]


@pytest.mark.parametrize("meshed", [True, False])
def test_eager_link_is_added_for_two_slow_peers_but_not_for_one(meshed):
    subject = linked(meshed=meshed)
    calm, more = len(forwarded_on(subject)), []
    for slow in "p01", "p01", "p02":
        ack_after(subject, 0, slow)
        ack_after(subject, 0.6, slow)
        spoken(subject, 1.1, **PEERS)
        more.append(len(forwarded_on(subject)) - calm)
    assert more == [0, 0, 1]


@pytest.mark.parametrize(("silent", "late", "count"), [(1, False, 4), (2, False, 12), (2, True, 4)])
def test_two_silent_peers_cause_more_eager_links_unless_local_node_stalled(silent, late, count):
    subject = linked(meshed=False)
    links = sorted(forwarded_on(subject) - {17, 18})[:silent]
    others = go_silent(subject, *(f"p{link:02}" for link in links))
    subject.monotonic += 3 * late
    for name, timer in subject.timers.items():
        subject.timers[name] = replace(timer, at=max(timer.at, subject.monotonic))
    spoken(subject, 1.1, **others)
    assert len(forwarded_on(subject) - set(links)) == count


def test_late_acks_add_no_eager_links_while_local_timers_lag():
    subject = linked(meshed=False)
    timer = subject.timers[PERIOD_TIMER]
    subject.timers[PERIOD_TIMER] = replace(timer, at=timer.at + 0.1)
    for slow in "p01", "p02":
        ack_after(subject, 0, slow)
        ack_after(subject, 0.6, slow)
    spoken(subject, 1.1, **PEERS)
    assert len(forwarded_on(subject)) == 4


def test_membership_updates_and_writes_are_forwarded_on_same_links():
    subject = linked(meshed=False)
    effects = deliver_rows(subject, row("new"), link=17, hops=3) + subject.wait(0.2)
    links = {link for link in subject.open if "new" in pushed_rows(effects, link)}
    assert links == forwarded_on(subject) - {17}


@pytest.mark.parametrize("hub", [3, 12, 25])
def test_publicly_reachable_peer_is_preferred_over_peers_behind_nat(hub):
    subject = probing()
    for name, link in PEERS.items():
        address = {} if link == hub else {"gossip_endpoint": None}
        subject.joined(link, name, **address)
    deliver_rows(subject, row("far"))
    spoken(subject, 1.1, **PEERS)
    assert hub in forwarded_on(subject)


def test_high_latency_is_not_treated_as_packet_loss_once_round_trip_is_known():
    subject = linked(meshed=False)
    for pause in 61, 1.1:
        for distant in "p01", "p02":
            ack_after(subject, 0.3, distant)
        spoken(subject, pause, **PEERS)
    assert len(forwarded_on(subject)) == 4


def test_single_unreachable_peer_does_not_add_eager_links():
    subject = linked(meshed=False)
    others = go_silent(subject, "p01")
    for name, link in others.items():
        subject.receive(link, exchange(name, "ack"))
    spoken(subject, 1.1, **others)
    assert subject.statuses()["p01"] == "suspected"
    renewed = record("p01", incarnation=subject.wall)
    deliver_rows(subject, row(renewed), link=17)
    spoken(subject, 1.1, **others)
    assert len(forwarded_on(subject)) == 4


def lacking(count, through=5, **changes):
    """Return a fully connected node that then learned of `count` more members from one peer."""
    subject = linked(meshed=True, **changes)
    far = (record(f"far{at}") for at in range(count))
    deliver_rows(subject, *map(row, far), link=through)
    spoken(subject, 1.1, **PEERS)
    return subject


def test_link_becomes_eager_if_it_is_the_only_route_to_several_members():
    assert all(link in forwarded_on(lacking(4, through=link)) for link in range(20, 25))


@pytest.mark.parametrize(("far", "always"), [(3, False), (4, True)])
def test_link_to_bootstrap_peer_is_eager_if_at_least_four_members_are_unconnected(far, always):
    """After a restart, the peer that reported the members may have no path to them itself."""
    chosen = (
        link in forwarded_on(lacking(far, bootstrap=(endpoint(f"p{link}"),)))
        for link in range(20, 25)
    )
    assert all(chosen) == always
