"""Opens many event streams to one node, using plain sockets to keep the client's cost low."""

import socket
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager

from gossip.host.process import raise_limit
from tests.support.waiting import DEADLINE


@contextmanager
def watchers(port: int, queries: Sequence[str]) -> Iterator[list[socket.socket]]:
    """Open a stream for each query, all at once, and wait until each has begun."""
    raise_limit()
    with ExitStack() as stack:
        streams = []
        for query in queries:
            stream = stack.enter_context(socket.create_connection(("127.0.0.1", port), DEADLINE))
            request = f"GET /gossip/events?{query} HTTP/1.1\r\nHost: localhost\r\n\r\n"
            stream.sendall(request.encode())
            streams.append(stream)
        for stream in streams:
            read_until(stream, b"event: hello")
        yield streams


def read_until(stream: socket.socket, text: bytes) -> None:
    """Read until `text` arrives. Fail if the node refuses the request or ends the stream."""
    seen = b""
    while text not in seen:
        more = stream.recv(1_048_576)
        seen = seen[-len(text) :] + more
        assert more, "the node closed the connection"
        assert b"event: end" not in seen, seen[-300:]
        assert b'"success":false' not in seen, seen[-300:]
