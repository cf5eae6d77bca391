"""What a client makes of refusals and ends that a real node gives only under load or when old."""

import json

import pytest

from gossipnode.client import AnswerLost, Congested, Gap, Unsupported, calls, messages
from gossipnode.client.attempts import Attempts
from gossipnode.client.hearing import Asking, Listening
from gossipnode.client.nodes import Nodes
from tests.client.answers import answer, refused
from tests.client.test_following import event
from tests.client.virtual import Clock, respond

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


class Listener:
    """Drives a listener of two nodes as a client does. Both its clocks are one virtual clock."""

    def __init__(self, hello: bytes = HELLO) -> None:
        self.clock = Clock()
        self.listening = Listening(
            "", ["http://a", "http://b"], 0, 10.0, clock=self.clock, wall_clock=self.clock
        )
        self.listening.begin()
        self.moves: list[int] = []
        assert self.receive(hello) == [None]

    def receive(self, part: bytes, *, after: float = 0.0, accepts: bool = True) -> list[object]:
        """Return the values of the messages in a part, and all other items as they are."""
        self.clock.now += after
        heard = list(self.listening.receive(part))
        respond(self.listening.probes(), {})
        for move in self.listening.moves():
            move.is_open = accepts
            self.moves.append(move.node)
        return [getattr(each, "value", each) for each in heard]


def message(value: object, **more: object) -> bytes:
    return event("message", None, **{"from": "a", "topic": "t", "value": value}, **more)


@pytest.mark.parametrize("has_positions", [True, False])
def test_a_listener_that_moves_delivers_its_backlog_and_nothing_twice(has_positions: bool) -> None:
    def numbered(*numbers: int) -> bytes:
        return b"".join(message(n, position=[7, n, 0] if has_positions else None) for n in numbers)

    listener = Listener()
    listener.receive(b": minority\n\n")
    assert listener.moves == [1]
    assert listener.receive(numbered(1, 2)) == [1, 2]
    assert not listener.listening.is_due()
    assert listener.receive(numbered(3), after=1) == [3]
    assert listener.listening.is_due()
    assert (listener.listening.pause_after(None), listener.listening.begin()) == (0, 1)
    assert listener.receive(HELLO + numbered(2, 3, 4) + message(1)) == [Gap(), 4, 1]


def test_a_listener_stays_without_a_gap_if_the_next_node_refuses_it() -> None:
    listener = Listener()
    assert listener.receive(b": minority\n\n", accepts=False) == []
    assert listener.receive(message(1), after=1) == [1]
    assert (listener.moves, listener.listening.is_due()) == ([1], False)


def test_a_query_is_skipped_if_its_deadline_passes_while_the_caller_is_busy(
    caplog: pytest.LogCaptureFixture,
) -> None:
    listener = Listener(event("hello", now=5_000_000))
    queries = (message(seconds, deadline=5_000_000 + seconds * 1000) for seconds in (1, 2, 9))
    heard = listener.listening.receive(b"".join(queries) + message("plain"))
    assert getattr(next(heard), "deadline", None) == listener.clock.now + 1
    listener.clock.now += 3
    assert [getattr(each, "value", None) for each in heard] == [9, "plain"]
    assert caplog.messages == ["skipping the query 't' from a: its asker gave up 1.0 s ago"]
    assert list(listener.listening.moves()) == []


def test_a_listener_compares_the_clocks_anew_if_a_query_is_over_as_it_arrives() -> None:
    listener = Listener(event("hello", now=0))
    assert listener.receive(message("lost", deadline=6_000), after=3_600) == []
    assert listener.moves == [0]
    listener.receive(b":\n\n", after=2)
    listener.listening.pause_after(None)
    listener.listening.begin()
    again = event("hello", now=1_000) + message("over", deadline=2_000) + message(1, deadline=6_000)
    assert listener.receive(again) == [Gap(), 1]
