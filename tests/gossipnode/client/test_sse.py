"""Reading server-sent events from a stream of bytes."""

import pytest

from gossip.core.health import Mark
from gossipnode.client import UnexpectedAnswer
from gossipnode.client.failover import NodeSelector
from gossipnode.client.listen import Subscriber
from gossipnode.client.sse import COMMENT, MAX_TEXT_SIZE, EventReader, ServerSentEvent
from gossipnode.client.watch import Watcher
from gossipnode.client.watch_targets import KeysTarget

STREAM = (
    b'retry: 3000\n:\n\nid: a-1\nevent: hello\ndata: {"resumed":false}\n\n: worker\n\n'
    b'id: a-2\r\nevent: data_set\r\ndata: {"key":"\xc3\xbc"}\r\n\r\nevent: end\ndata: {}\n\ndata: {'
)
EVENTS = [
    ServerSentEvent(COMMENT, {"mark": ""}, None),
    ServerSentEvent("hello", {"resumed": False}, "a-1"),
    ServerSentEvent(COMMENT, {"mark": "worker"}, None),
    ServerSentEvent("data_set", {"key": "ü"}, "a-2"),
    ServerSentEvent("end", {}, None),
]


@pytest.mark.parametrize("size", [1, 2, 7, 1_000])
def test_events_are_parsed_from_chunks_of_any_size(size: int) -> None:
    reader = EventReader()
    pieces = (STREAM[start : start + size] for start in range(0, len(STREAM), size))
    assert [event for piece in pieces for event in reader.read(piece)] == EVENTS


@pytest.mark.parametrize("sent", [b"data: {\n\n", b"data: \xff\n\n", b"x" * (MAX_TEXT_SIZE + 1)])
def test_invalid_or_oversized_event_raises(sent: bytes) -> None:
    with pytest.raises(UnexpectedAnswer):
        list(EventReader().read(sent))


@pytest.mark.parametrize("size", [1, 2, 1000])
@pytest.mark.parametrize(
    "sent",
    [
        b'event: message\ndata: {"a":\ndata\ndata:1}\n\n',
        b'event: message\rdata: {"a":1}\r\r',
        b'data: {"a":\r\ndata: 1}\r\n\n',
        b'\xef\xbb\xbfdata: {"a":1}\n\n',
        b'event: other\n\nevent:\nid: a\0b\nunknown: 1\ndata: {"a":1}\n\n',
        b': keep-alive\n\ndata: {"a":1}\n: ping\n\n',
    ],
    ids=["data lines", "CR", "CRLF", "byte order mark", "ignored fields", "gateway comments"],
)
def test_parser_follows_html_standard(sent: bytes, size: int) -> None:
    reader = EventReader()
    chunks = [sent[start : start + size] for start in range(0, len(sent), size)]
    events = [event for chunk in chunks for event in reader.read(chunk)]
    assert events == [ServerSentEvent("message", {"a": 1}, None)]


@pytest.mark.parametrize("mark", Mark)
def test_heartbeat_carries_every_stale_value_of_node(mark: Mark) -> None:
    events = EventReader().read(f": {mark}\n: keep-alive\n\n".encode())
    assert list(events) == [ServerSentEvent(COMMENT, {"mark": mark}, None)]


def test_endless_data_lines_raise() -> None:
    with pytest.raises(UnexpectedAnswer):
        list(EventReader().read(b"data: %b\n" % (b"1" * 1024) * 1025))


HELLO = b'event: hello\ndata: {"resumed":false}\n\n'


@pytest.mark.parametrize(
    "sent",
    [
        b"event: hello\ndata: {}\n\n",
        HELLO + b"event: end\ndata: {}\n\n",
        HELLO + b'event: data_set\ndata: {"version":1}\n\n',
        HELLO + b'event: data_set\ndata: {"key":"k"}\n\n',
        HELLO + b"event: data_set\ndata: []\n\n",
    ],
)
def test_watch_raises_unexpected_answer_for_event_that_lacks_a_field(sent: bytes) -> None:
    watcher = Watcher(KeysTarget("", current=True, exact=False), NodeSelector(1), retries=0)
    with pytest.raises(UnexpectedAnswer):
        list(watcher.receive(sent))


@pytest.mark.parametrize("data", [b'{"now":null}', b"7"])
def test_listener_raises_unexpected_answer_for_malformed_greeting(data: bytes) -> None:
    with pytest.raises(UnexpectedAnswer):
        list(Subscriber("", ["url"], 0, 1).receive(b"event: hello\ndata: %b\n\n" % data))
