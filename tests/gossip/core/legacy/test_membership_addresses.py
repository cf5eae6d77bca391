"""Tests that legacy nodes are never sent an address that Node.js would reject."""

import pytest

from gossip.core.machine.effects import Effect, Send
from tests.support.core.core_harness import Subject
from tests.support.core.frames import heartbeat, names

FATAL = "127.0.0.1.1"
URL = f"ws://{FATAL}:3001/ws"


def text(effects: list[Effect], link: int) -> str:
    """All frames that were sent on this link."""
    sends = (each for each in effects if isinstance(each, Send) and link in each.links)
    return b"".join(each.frame for each in sends).decode()


def test_member_with_invalid_endpoint_stays_active_but_is_omitted_from_peer_lists() -> None:
    subject = Subject()
    subject.legacy(1, "p")
    effects = subject.joined(2, "native", gossip_endpoint=URL)
    effects += subject.legacy(3, "legacy", gossipEndpoint=URL)
    effects += subject.legacy(4, "q")
    assert set(subject.statuses().values()) == {"active"}
    assert len(subject.statuses()) == 4
    assert "p.example" in text(effects, 4)
    assert FATAL not in text(effects, 1) + text(effects, 4)
    assert subject.refused["unsafe-endpoint"]


def test_invalid_api_endpoint_is_omitted_from_peer_list() -> None:
    subject = Subject()
    subject.legacy(1, "p")
    forwarded = text(subject.joined(2, "a", api_endpoint=f"http://{FATAL}"), 1)
    assert "ws://a.example" in forwarded
    assert FATAL not in forwarded


@pytest.mark.parametrize(("url", "forwarded"), [(URL, False), ("ws://q.example/ws", True)])
def test_heartbeat_with_invalid_endpoint_is_not_forwarded(url: str, forwarded: bool) -> None:
    subject = Subject()
    subject.legacy(1, "p")
    subject.legacy(2, "q")
    effects = subject.receive(2, heartbeat("q", ttl=1, gossipEndpoint=url))
    assert (url in text(effects, 1)) == forwarded


def test_forwarding_heartbeat_does_not_pass_on_invalid_endpoint_of_its_sender() -> None:
    subject = Subject()
    subject.legacy(1, "p")
    subject.joined(2, "a")
    subject.receive(2, names("a", ["far"], gossipEndpoint=URL))
    forwarded = text(subject.receive(2, heartbeat("far", ttl=1)), 1)
    assert '"from":"far"' in forwarded
    assert FATAL not in forwarded
