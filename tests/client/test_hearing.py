"""What a client makes of refusals and ends that a real node gives only under load or when old."""

import json

import pytest

from gossipnode.client import AnswerLost, Congested, Gap, Unsupported, calls, messages
from gossipnode.client.attempts import Attempts
from gossipnode.client.hearing import Asking, Listening
from gossipnode.client.nodes import Nodes
from tests.client.answers import answer, refused

HELLO = b"event: hello\ndata: {}\n\n"
SLOW = b'event: end\ndata: {"reason":"slow","message":"Too slow"}\n\n'


def test_a_congested_node_is_asked_again_after_its_time_and_never_left() -> None:
    attempts = Attempts(Nodes(2), 2, 10.0, is_read=False)
    with pytest.raises(Congested) as refusal:
        messages.send("t", 1, None).answered(answer(429, {}, "POST", **{"Retry-After": "3"}))
    for _ in range(2):
        assert (attempts.begin(), attempts.pause_after(refusal.value)) == (0, 3.0)
    with pytest.raises(Congested):
        attempts.pause_after(refusal.value)


def test_an_older_node_is_not_taken_for_one_without_the_member_or_the_tag() -> None:
    for call in (messages.send("t", 1, "id"), calls.untag("role"), calls.tags()):
        with pytest.raises(Unsupported):
            call.answered(refused(404, "Cannot POST /gossip/messages"))
    with pytest.raises(Unsupported):
        calls.members("active", "role").answered(answer(200, {"success": True, "peers": [{}]}))


def test_a_slow_listener_returns_to_its_node_and_reports_a_gap() -> None:
    listening = Listening("", ["http://a", "http://b"], 0, 10.0)
    assert listening.begin() == 0
    gap = b'event: gap\ndata: {"from":"b"}\n\n'
    assert list(listening.receive(HELLO + gap)) == [None, Gap("b")]
    with pytest.raises(Exception, match="Too slow") as ended:
        list(listening.receive(SLOW))
    listening.pause_after(ended.value)
    assert listening.begin() == 0
    assert list(listening.receive(HELLO)) == [Gap()]


def test_a_query_that_the_node_cuts_short_is_not_sent_again() -> None:
    asking = Asking("t", 1, None, 5.0, Attempts(Nodes(2), 2, 10.0, is_read=False))
    asking.begin()
    with pytest.raises(Exception, match="Too slow") as ended:
        list(asking.receive(SLOW))
    with pytest.raises(AnswerLost):
        asking.pause_after(ended.value)


def test_a_listener_that_moves_to_a_lagging_node_hears_no_message_twice() -> None:
    def heard(*positions: tuple[int, int, int]) -> list[object]:
        events = (
            json.dumps({"from": "a", "topic": "t", "value": list(each), "position": each})
            for each in positions
        )
        text = "".join(f"event: message\ndata: {each}\n\n" for each in events)
        listening.begin()
        return [tuple(each.value) for each in list(listening.receive(HELLO + text.encode()))[1:]]

    listening = Listening("", ["http://a", "http://b"], 0, 10.0)
    assert heard((7, 1, 0), (7, 2, 0)) == [(7, 1, 0), (7, 2, 0)]
    assert heard((7, 1, 0), (7, 2, 0), (7, 2, 1), (9, 1, 0)) == [(7, 2, 1), (9, 1, 0)]
