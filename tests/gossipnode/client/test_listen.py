"""Tests message listeners and queries with fake responses.

The fakes cover errors that a real node produces only under load, or if it lacks an endpoint.
"""

import json

import pytest

from gossipnode.client import AnswerLost, Congested, Gap, Message, Unsupported, endpoints, messages
from gossipnode.client.failover import NodeSelector
from gossipnode.client.listen import QueryStream, Subscriber
from gossipnode.client.retry import Attempts
from tests.gossipnode.client.responses import answer, event, refused
from tests.gossipnode.client.virtual import Clock, respond

HELLO = event("hello", now=0)
SLOW = b'event: end\ndata: {"reason":"slow","message":"Too slow"}\n\n'


def test_send_is_retried_on_same_node_after_delay_if_its_queue_is_full() -> None:
    attempts = Attempts(NodeSelector(2), 2, 10.0, is_read=False)
    body = {"success": False, "message": "The queue is full", "reason": "overloaded"}
    with pytest.raises(Congested) as refusal:
        messages.send("t", 1, None).parse_response(
            answer(429, body, "POST", **{"Retry-After": "3"})
        )
    for _ in range(2):
        assert (attempts.begin(), attempts.retry_delay(refusal.value)) == (0, 3.0)
    with pytest.raises(Congested):
        attempts.retry_delay(refusal.value)


def test_message_and_tag_calls_raise_unsupported_if_node_lacks_endpoint() -> None:
    for call in (messages.send("t", 1, "id"), endpoints.untag("role"), endpoints.tags()):
        with pytest.raises(Unsupported):
            call.parse_response(refused(404, "Cannot POST /gossip/messages"))


def test_listener_dropped_as_slow_reconnects_to_same_node_and_reports_gap() -> None:
    listening = Subscriber("", ["http://a", "http://b"], 0, 10.0)
    assert listening.begin() == 0
    gap = b'event: gap\ndata: {"from":"b"}\n\n'
    assert list(listening.receive(HELLO + gap)) == [None, Gap("b")]
    with pytest.raises(Exception, match="Too slow") as ended:
        list(listening.receive(SLOW))
    listening.retry_delay(ended.value)
    assert listening.begin() == 0
    assert list(listening.receive(HELLO)) == [Gap()]


def test_interrupted_query_raises_error_instead_of_being_resent() -> None:
    query = QueryStream("t", 1, None, 5.0, Attempts(NodeSelector(2), 2, 10.0, is_read=False))
    query.begin()
    with pytest.raises(Exception, match="Too slow") as ended:
        list(query.receive(SLOW))
    with pytest.raises(AnswerLost):
        query.retry_delay(ended.value)


def test_listener_drops_duplicate_messages_after_reconnecting() -> None:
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
    """Drives a `Subscriber` with two URLs in the way that a client does, using virtual clocks."""

    def __init__(self, hello: bytes = HELLO) -> None:
        self.clock = Clock()
        self.step = 0.0
        """How many seconds the wall clock has been moved forward (or back, if negative)."""
        urls = ["http://a", "http://b"]
        self.listening = Subscriber("", urls, 0, 10.0, clock=self.clock, wall_clock=self.wall_clock)
        self.listening.begin()
        assert self.receive(hello) == [None]

    def wall_clock(self) -> float:
        return self.clock.now + self.step

    def receive(self, part: bytes, *, after: float = 0.0, busy: float = 0.0) -> list[object]:
        """Pass a chunk of the stream to the listener, and return the items that it yields.

        Messages are replaced by their values. The clock advances by `after` seconds before the
        chunk arrives, and by `busy` seconds for each item, to simulate a slow caller.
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


def test_listener_failover_delivers_backlog_without_duplicates() -> None:
    def numbered(*numbers: int) -> bytes:
        return b"".join(message(n, position=[7, n, 0]) for n in numbers)

    listener = Listener()
    listener.receive(b": minority\n\n")
    assert listener.receive(numbered(1, 2), busy=1) == [1, 2]
    assert not listener.listening.should_reconnect()
    # The listener holds message 3 back until it has reconnected. Otherwise, new messages would be
    # lost while the caller processes this one.
    assert listener.receive(numbered(3), after=1) == []
    assert listener.listening.should_reconnect()
    assert (listener.listening.retry_delay(None), listener.listening.begin()) == (0, 1)
    assert listener.receive(HELLO + numbered(2, 3, 4)) == [3, Gap(), 4]


def test_listener_skips_query_that_expires_while_caller_is_busy(
    caplog: pytest.LogCaptureFixture,
) -> None:
    listener = Listener(event("hello", now=5_000_000))
    first, *later = (message(n, deadline=5_000_000 + n * 1000) for n in (2, 3, 9))
    heard = listener.listening.receive(first)
    assert getattr(next(heard), "deadline", None) == listener.clock.now + 2
    listener.clock.now += 4
    assert listener.receive(b"".join(later) + message("plain")) == [9, "plain"]
    assert caplog.messages == [
        (
            "Skipping the query 't' from a, because its sender stopped waiting for replies 1.0"
            " seconds ago."
        )
    ]


@pytest.mark.slow
@pytest.mark.parametrize("pause", [0.01, 10])
@pytest.mark.parametrize("at_node", [-3_600, -6, 0, 6, 3_600])
@pytest.mark.parametrize("at_client", [-3_600, -6, 0, 6, 3_600])
def test_clock_change_does_not_make_listener_skip_unexpired_queries(
    at_client: int, at_node: int, pause: float
) -> None:
    listener = Listener(event("hello", now=5_000_000))
    listener.step = at_client
    for n in range(1, 200):
        query = message(n, deadline=(5_000 + at_node + n * pause + 5) * 1000)
        assert listener.receive(query, after=pause) == [n]
    assert not listener.listening.should_reconnect()
