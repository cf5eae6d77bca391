"""Reading server-sent events from a stream of bytes."""

import pytest

from gossipnode.client import UnexpectedAnswer
from gossipnode.client.sse import COMMENT, LONGEST, EventReader, ServerSentEvent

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


@pytest.mark.parametrize("sent", [b"data: {\n\n", b"data: \xff\n\n", b"x" * (LONGEST + 1)])
def test_invalid_or_oversized_event_raises(sent: bytes) -> None:
    with pytest.raises(UnexpectedAnswer):
        list(EventReader().read(sent))
