"""The `join` handshake, and the choice between duplicate connections to one member."""

import pytest

from gossip.core.machine.effects import NoticeKind
from gossip.core.machine.events import FrameReceived, LinkId
from tests.support.core.core_harness import (
    BOOTSTRAP,
    ME,
    Subject,
    bootstrapped,
    closed,
    dials,
    kinds,
    notices,
    pushed,
    sent,
)
from tests.support.core.core_pair import Pair
from tests.support.core.failure_detection import probing, until
from tests.support.core.frames import WALL, endpoint, exchange, join, root
from tests.support.core.member_table import SENDER_LINK, later, listening, pushed_rows, quiet, table

ABOVE, BELOW = "z", "0"
"""An id that sorts after ours, and one that sorts before it."""


# The join


def test_dialer_sends_join_first_and_acceptor_responds() -> None:
    subject = Subject()
    assert sent(subject.accept(1)) == []
    assert kinds(subject.receive(1, join("a")), 1)[0] == "join"
    assert kinds(subject.reach(2, endpoint("b")), 2) == ["join"]
    assert "join" not in kinds(subject.receive(2, join("b")), 2)


def test_join_message_contains_membership_entry_of_sender_and_root_hashes() -> None:
    subject = Subject()
    subject.write("k", b"1")
    [frame] = sent(subject.reach(1, endpoint("a")), 1)
    data = frame["data"]
    assert (data["nodeId"], data["row"]["key"], data["row"]["version"]) == (ME, ME, 4 * WALL)
    assert (data["root"]["n"], data["mroot"]["n"]) == (1, 1)


def test_nodes_have_same_member_table_after_join() -> None:
    pair = Pair()
    assert table(pair.ours, 1) == table(pair.theirs, 1)
    assert table(pair.ours, 1).keys() == {ME, "0xpeer"}
    assert pair.ours.statuses() == {"0xpeer": "active"}
    assert pair.theirs.statuses() == {ME: "active"}


def test_new_member_is_announced_to_other_peers() -> None:
    subject = listening()
    effects = subject.joined(2, "x") + subject.wait(0.1)
    assert pushed_rows(effects, SENDER_LINK).keys() == {"x"}
    assert pushed_rows(effects, 2) == {}


def test_new_node_pulls_member_table_from_first_peer() -> None:
    subject = bootstrapped()
    subject.reach(1, BOOTSTRAP)
    frame = join("boot")
    frame["data"]["mroot"] = root(100, 5)
    asked = [data for data in _exchanges(subject, frame) if data.get("set") == "members"]
    assert [data["x"] for data in asked] == ["sketch-req"]


def _exchanges(subject: Subject, frame: dict) -> list[dict]:
    return [each["data"] for each in sent(subject.receive(1, frame), 1)]


def test_second_join_on_same_connection_is_ignored() -> None:
    subject = listening()
    effects = subject.receive(SENDER_LINK, join("x")) + subject.receive(SENDER_LINK, join(ME))
    assert sent(effects) == []
    assert closed(effects) == {}
    assert subject.statuses() == {"teller": "active"}


def test_connection_to_self_is_closed_and_reported() -> None:
    subject = bootstrapped()
    [frame] = sent(subject.reach(1, BOOTSTRAP), 1)
    subject.accept(2)
    assert closed(subject.receive(2, frame)) == {2: 4410}
    effects = subject.lose(2, 4410) + subject.lose(1, 4410)
    assert notices(effects) == [(NoticeKind.OWN_URL, BOOTSTRAP)]
    assert subject.statuses() == {}
    [reason] = subject.node.overview(subject.now).reasons
    assert "this node itself answers there" in reason


# Duplicate connections


@pytest.mark.parametrize(("peer", "kept"), [(ABOVE, 1), (BELOW, 2)])
def test_duplicate_connection_opened_by_smaller_node_id_is_kept(peer: str, kept: int) -> None:
    subject = quiet()
    subject.reach(1, endpoint(peer))
    subject.receive(1, join(peer))
    effects = subject.joined(2, peer)
    # The duplicate closes only after a frame has arrived on the preferred connection.
    assert closed(effects) == {}
    assert pushed(subject.write("k", b"1"), kept) == ["k"]
    assert closed(subject.receive(kept, exchange(peer, "ping"))) == {3 - kept: 4409}
    subject.lose(3 - kept, 4409)
    assert subject.statuses() == {peer: "active"}


def test_duplicate_connection_is_used_if_preferred_one_breaks() -> None:
    """A firewall may have silently dropped the preferred connection."""
    subject = quiet()
    subject.reach(1, endpoint(ABOVE))
    subject.receive(1, join(ABOVE))
    subject.joined(2, ABOVE)
    subject.lose(1)
    assert pushed(subject.write("k", b"1"), 2) == ["k"]


@pytest.mark.parametrize("peer", [ABOVE, BELOW])
def test_replacement_connection_is_kept_regardless_of_node_id_order(peer: str) -> None:
    subject = quiet()
    subject.reach(1, endpoint(peer))
    subject.receive(1, join(peer))
    subject.accept(2)
    subject.receive(2, join(peer, anew=True))
    assert closed(subject.receive(2, exchange(peer, "ping"))) == {1: 4409}


def test_unanswered_probe_opens_replacement_connection() -> None:
    subject = probing("a", "b")
    until(subject, "ping", 1)
    effects = subject.wait(0.6)
    assert endpoint("a") in dials(effects)
    [frame] = sent(subject.reach(9, endpoint("a")), 9)
    assert frame["data"]["anew"] is True
    subject.receive(9, join("a"))
    # A frame on the new connection satisfies the probe. Only the old connection was dead.
    assert pushed(subject.write("k", b"1"), 9) == ["k"]
    assert closed(subject.receive(9, exchange("a", "ping"))) == {1: 4409}
    assert subject.statuses()["a"] == "active"


def test_nodes_dialing_each_other_simultaneously_keep_same_connection() -> None:
    """The result doesn't depend on which node's `join` arrives first."""
    for first in ("ours", "theirs"):
        ours, theirs = quiet(), quiet(node_id="0xpeer", seed=2)
        # Link 1 was dialed by us, link 2 by them.
        queue = [
            *((theirs, 1, frame) for frame in _opened(ours, theirs, 1)),
            *((ours, 2, frame) for frame in _opened(theirs, ours, 2)),
        ]
        if first == "theirs":
            queue.reverse()
        while queue:
            receiver, link, frame = queue.pop(0)
            other = theirs if receiver is ours else ours
            if link not in receiver.open:
                continue
            effects = receiver.handle(FrameReceived(LinkId(link), frame))
            for number in (1, 2):
                queue += [(other, number, each) for each in _frames(effects, number)]
            for code in closed(effects):
                for node in (receiver, other):
                    node.lose(code, 4409)
        assert ours.open == theirs.open
        assert len(ours.open) == 1


def _opened(dialer: Subject, accepter: Subject, link: int) -> list[bytes]:
    accepter.accept(link)
    return _frames(dialer.reach(link, accepter.config.gossip_endpoint or ""), link)


def _frames(effects: list, link: int) -> list[bytes]:
    return [each.frame for each in effects if link in getattr(each, "links", ())]


def test_restarted_member_replaces_earlier_incarnation() -> None:
    subject = quiet()
    subject.joined(1, "a")
    subject.accept(2)
    said = later("a")
    subject.receive(2, join("a", incarnation=said.incarnation))
    assert subject.statuses() == {"a": "active"}
    assert subject.record("a").incarnation == said.incarnation
