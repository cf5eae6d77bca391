"""Talks HTTP and WebSocket to a server over raw sockets, so that tests control every byte."""

import http.client
import select
import socket
from contextlib import suppress
from typing import Any, BinaryIO

from websockets.sync.client import ClientConnection, connect

from tests.support.clients.node_client import Answer
from tests.support.waiting import DEADLINE, PROMPTLY

HANDSHAKE = (
    b"GET /ws HTTP/1.1\r\nHost: test\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
    b"Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Version: 13\r\n\r\n"
)


def link(port: int, path: str = "/ws", **options: Any) -> ClientConnection:
    """Open a WebSocket to a server on this machine."""
    options = {"compression": None, "proxy": None, "max_size": None, "close_timeout": 1, **options}
    options.setdefault("open_timeout", DEADLINE)
    connection: ClientConnection = connect(f"ws://127.0.0.1:{port}{path}", **options)
    return connection


def opened(port: int, first: bytes = b"") -> socket.socket:
    """Open a raw socket and send these bytes.

    A read times out before the server would give up on a stalled request and close the connection.
    """
    sock = socket.create_connection(("127.0.0.1", port), timeout=PROMPTLY)
    sock.sendall(first)
    return sock


def upgraded(port: int) -> socket.socket:
    """Perform the WebSocket handshake by hand, and return the raw socket."""
    sock = opened(port, HANDSHAKE)
    with sock.makefile("rb", buffering=0) as reading:
        assert reading.readline().startswith(b"HTTP/1.1 101 ")
        while reading.readline().strip():
            pass
    return sock


def header_of_frame(size: int) -> bytes:
    """Return the header of a client's text frame of `size` bytes, with an all-zero mask."""
    if size < 126:
        length = bytes([0x80 | size])
    else:
        length = b"\xfe" + size.to_bytes(2) if size < 65_536 else b"\xff" + size.to_bytes(8)
    return b"\x81" + length + bytes(4)


def get(path: bytes, *headers: bytes) -> bytes:
    """The bytes of a `GET` request."""
    return b"\r\n".join([b"GET %b HTTP/1.1" % path, b"Host: localhost", *headers, b"", b""])


def ask(port: int, sent: bytes) -> Answer:
    """Send these bytes on a new connection; return the first answer."""
    with opened(port, sent) as sock, sock.makefile("rb") as reading:
        return read_answer(reading)


def read_answer(reading: BinaryIO, *, has_body: bool = True) -> Answer:
    """Read exactly one HTTP response, which must not be chunked. Title-case the header names."""
    status = int(reading.readline().split()[1])
    headers = {name.title(): value for name, value in http.client.parse_headers(reading).items()}
    length = int(headers.get("Content-Length", 0)) if has_body else 0
    return Answer(status, headers, reading.read(length))


def read_to_end(sock: socket.socket) -> bytes:
    """Return all that arrives until the server closes or resets the connection."""
    received = bytearray()
    with suppress(ConnectionResetError):
        while chunk := sock.recv(65_536):
            received += chunk
    return bytes(received)


def push(sock: socket.socket, data: bytes, most: int) -> int:
    """Send `data` repeatedly, and return the number of bytes sent.

    Stop after `most` bytes, or when the node stops reading or closes the connection.
    """
    sent = 0
    with suppress(ConnectionError):
        while sent < most and select.select([], [sock], [], 0.5)[1]:
            sent += sock.send(data[sent % len(data) :])
    return sent


def request(port: int, method: str, path: str, **options: Any) -> tuple[int, bytes]:
    """Send an HTTP request; return status and body."""
    client = http.client.HTTPConnection("127.0.0.1", port, timeout=DEADLINE)
    try:
        client.request(method, path, **options)
        response = client.getresponse()
        return response.status, response.read()
    finally:
        client.close()


def listens(port: int) -> bool:
    """Whether a server accepts connections on this port."""
    with socket.socket() as sock:
        return sock.connect_ex(("127.0.0.1", port)) == 0
