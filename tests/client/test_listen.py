"""What a client makes of refusals and ends that a real node gives only under load or when old."""

import json

import pytest

from gossipnode.client import AnswerLost, Congested, Gap, Message, Unsupported, endpoints, messages
from gossipnode.client.failover import NodeSelector
from gossipnode.client.listen import QueryStream, Subscriber
from gossipnode.client.retry import Attempts
from tests.client.responses import answer, refused
from tests.client.test_watch import event
from tests.client.virtual import Clock, respond

HELLO = b"event: hello\ndata: {}\n\n"
SLOW = b'event: end\ndata: {"reason":"slow","message":"Too slow"}\n\n'


def test_a_congested_node_is_asked_again_after_its_time_and_never_left() -> None:
    attempts = Attempts(NodeSelector(2), 2, 10.0, is_read=False)
    body = {"success": False, "message": "The queue is full: nothing was sent, try again later"}
    with pytest.raises(Congested) as refusal:
        messages.send("t", 1, None).parse_response(
            answer(429, body, "POST", **{"Retry-After": "3"})
        )
    for _ in range(2):
        assert (attempts.begin(), attempts.retry_delay(refusal.value)) == (0, 3.0)
    with pytest.raises(Congested):
        attempts.retry_delay(refusal.value)


def test_an_older_node_is_not_taken_for_one_without_the_member_or_the_tag() -> None:
    for call in (messages.send("t", 1, "id"), endpoints.untag("role"), endpoints.tags()):
        with pytest.raises(Unsupported):
            call.parse_response(refused(404, "Cannot POST /gossip/messages"))
    with pytest.raises(Unsupported):
        endpoints.members("active", "role").parse_response(
            answer(200, {"success": True, "peers": [{}]})
        )


def test_a_slow_listener_returns_to_its_node_and_reports_a_gap() -> None:
    listening = Subscriber("", ["http://a", "http://b"], 0, 10.0)
    assert listening.begin() == 0
    gap = b'event: gap\ndata: {"from":"b"}\n\n'
    assert list(listening.receive(HELLO + gap)) == [None, Gap("b")]
    with pytest.raises(Exception, match="Too slow") as ended:
        list(listening.receive(SLOW))
    listening.retry_delay(ended.value)
    assert listening.begin() == 0
    assert list(listening.receive(HELLO)) == [Gap()]


def test_a_query_that_the_node_cuts_short_is_not_sent_again() -> None:
    query = QueryStream("t", 1, None, 5.0, Attempts(NodeSelector(2), 2, 10.0, is_read=False))
    query.begin()
    with pytest.raises(Exception, match="Too slow") as ended:
        list(query.receive(SLOW))
    with pytest.raises(AnswerLost):
        query.retry_delay(ended.value)


def test_a_listener_that_moves_to_a_lagging_node_hears_no_message_twice() -> None:
    def heard(*positions: tuple[int, int, int]) -> list[object]:
        events = (
            json.dumps({"from": "a", "topic": "t", "value": list(each), "position": each})
            for each in positions
        )
        text = "".join(f"event: message\ndata: {each}\n\n" for each in events)
        listening.begin()
        _, *new = listening.receive(HELLO + text.encode())
        return [tuple(each.value) for each in new if isinstance(each, Message)]

    listening = Subscriber("", ["http://a", "http://b"], 0, 10.0)
    assert heard((7, 1, 0), (7, 2, 0)) == [(7, 1, 0), (7, 2, 0)]
    assert heard((7, 1, 0), (7, 2, 0), (7, 2, 1), (9, 1, 0)) == [(7, 2, 1), (9, 1, 0)]


class Listener:
    """Drives a listener of two nodes as a client does, with virtual clocks."""

    def __init__(self, hello: bytes = HELLO) -> None:
        self.clock = Clock()
        self.step = 0.0
        """Seconds by which the wall clock has been set."""
        urls = ["http://a", "http://b"]
        self.listening = Subscriber("", urls, 0, 10.0, clock=self.clock, wall_clock=self.wall_clock)
        self.listening.begin()
        assert self.receive(hello) == [None]

    def wall_clock(self) -> float:
        return self.clock.now + self.step

    def receive(self, part: bytes, *, after: float = 0.0, busy: float = 0.0) -> list[object]:
        """Return the values of the messages in a part, and all other items as they are.

        The part comes `after` so many seconds, and the caller is `busy` with each item.
        """
        self.clock.now += after
        heard: list[object] = []
        for each in self.listening.receive(part):
            heard.append(getattr(each, "value", each))
            self.clock.now += busy
        respond(self.listening.probes(), {1: ""})
        return heard


def message(value: object, **more: object) -> bytes:
    return event("message", None, **{"from": "a", "topic": "t", "value": value}, **more)


def test_a_listener_that_moves_delivers_its_backlog_and_nothing_twice() -> None:
    def numbered(*numbers: int) -> bytes:
        return b"".join(message(n, position=[7, n, 0]) for n in numbers)

    listener = Listener()
    listener.receive(b": minority\n\n")
    assert listener.receive(numbered(1, 2), busy=1) == [1, 2]
    assert not listener.listening.should_reconnect()
    # The caller gets this one later, so that no message is lost while it works on it.
    assert listener.receive(numbered(3), after=1) == []
    assert listener.listening.should_reconnect()
    assert (listener.listening.retry_delay(None), listener.listening.begin()) == (0, 1)
    assert listener.receive(HELLO + numbered(2, 3, 4)) == [3, Gap(), 4]


def test_a_query_is_skipped_if_its_deadline_passes_while_the_caller_is_busy(
    caplog: pytest.LogCaptureFixture,
) -> None:
    listener = Listener(event("hello", now=5_000_000))
    first, *later = (message(n, deadline=5_000_000 + n * 1000) for n in (2, 3, 9))
    heard = listener.listening.receive(first)
    assert getattr(next(heard), "deadline", None) == listener.clock.now + 2
    listener.clock.now += 4
    assert listener.receive(b"".join(later) + message("plain")) == [9, "plain"]
    assert caplog.messages == ["skipping the query 't' from a: its asker gave up 1.0 s ago"]


@pytest.mark.parametrize("pause", [0.01, 10])
@pytest.mark.parametrize("at_node", [-3_600, -6, 0, 6, 3_600])
@pytest.mark.parametrize("at_client", [-3_600, -6, 0, 6, 3_600])
def test_no_live_query_is_skipped_after_a_clock_was_set(
    at_client: int, at_node: int, pause: float
) -> None:
    listener = Listener(event("hello", now=5_000_000))
    listener.step = at_client
    for n in range(1, 200):
        query = message(n, deadline=(5_000 + at_node + n * pause + 5) * 1000)
        assert listener.receive(query, after=pause) == [n]
    assert not listener.listening.should_reconnect()
