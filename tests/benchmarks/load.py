"""Generates load for a node: concurrent HTTP requests, and pre-encoded WebSocket frames."""

import asyncio
import base64
import os
import socket
import struct
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from itertools import count
from typing import NamedTuple

import msgspec

from tests.benchmarks.http import Connection, post

CONNECTIONS = 32
SECONDS = 1
"""The usual duration of a run of `requests`, which uses `CONNECTIONS` connections."""

_encode = msgspec.json.Encoder().encode


class Requests(NamedTuple):
    """The rate and the total number of requests that were answered."""

    per_second: float
    answered: int


def percentile(values: Sequence[float], part: float) -> float:
    """Return a percentile by the nearest-rank method. `part` is a fraction, such as 0.99."""
    ordered = sorted(values)
    return ordered[min(len(ordered) - 1, int(part * len(ordered)))]


async def requests(
    ports: Sequence[int],
    make: Callable[[int], bytes],
    *,
    status: int,
    connections: int,
    seconds: float,
) -> Requests:
    """Send the requests `make(0)`, `make(1)` and so on, for `seconds` seconds.

    The connections are distributed evenly over the ports. Each sends one request at a time.
    """
    numbers = count()
    began = time.perf_counter()

    async def ask_again_and_again(port: int) -> None:
        connection = await Connection.open(port)
        while time.perf_counter() - began < seconds:
            response = await connection.ask(make(next(numbers)))
            if response.status != status:
                raise RuntimeError(f"{response.status} instead of {status}: {response.body!r}")
        connection.close()

    async with asyncio.TaskGroup() as group:
        for number in range(connections):
            group.create_task(ask_again_and_again(ports[number % len(ports)]))
    elapsed = time.perf_counter() - began
    answered = next(numbers)
    return Requests(answered / elapsed, answered)


def write(number: int) -> bytes:
    """The request that writes the key with this number."""
    return post(_encode({"key": f"key-{number}", "value": number}))


def updates(sender: str, keys: int, version: int) -> Iterator[bytes]:
    """One `gossip` frame for each key."""
    for number in range(keys):
        data = {"key": f"{sender}/{number}", "value": number, "version": version}
        yield _message("gossip", data, sender, f"{sender}-{version}-{number}", version)


def flood(port: int, streams: Sequence[bytes]) -> None:
    """Send each stream of frames on its own connection, as fast as the node reads."""
    with ThreadPoolExecutor(len(streams)) as threads:
        list(threads.map(lambda stream: _send(port, stream), streams))


def masked(messages: Iterable[bytes]) -> bytes:
    """Encode messages as a client's WebSocket text frames.

    Clients must mask their frames. A mask of zeros leaves the payload unchanged, which saves time.
    """
    return b"".join(_header(len(message)) + message for message in messages)


def _message(kind: str, data: object, sender: str, message_id: str, timestamp: int) -> bytes:
    return _encode(
        {
            "type": kind,
            "from": sender,
            "data": data,
            "timestamp": timestamp,
            "ttl": 0,
            "messageId": message_id,
            "version": 1,
        }
    )


def _header(length: int) -> bytes:
    mask = bytes(4)
    if length < 126:
        return struct.pack("!BB", 0x81, 0x80 | length) + mask
    if length < 65_536:
        return struct.pack("!BBH", 0x81, 0x80 | 126, length) + mask
    return struct.pack("!BBQ", 0x81, 0x80 | 127, length) + mask


def _send(port: int, stream: bytes) -> None:
    with closing(socket.create_connection(("127.0.0.1", port))) as connection:
        key = base64.b64encode(os.urandom(16)).decode()
        connection.sendall(
            f"GET /ws HTTP/1.1\r\nHost: localhost:{port}\r\nUpgrade: websocket\r\n"
            f"Connection: Upgrade\r\nSec-WebSocket-Key: {key}\r\n"
            "Sec-WebSocket-Version: 13\r\n\r\n".encode()
        )
        answer = connection.recv(4_096)
        if not answer.startswith(b"HTTP/1.1 101"):
            raise RuntimeError(f"no WebSocket: {answer!r}")
        connection.sendall(stream + struct.pack("!BBIH", 0x88, 0x82, 0, 1000))
        # Wait until the node closes after the last frame. Closing first could lose that frame.
        while connection.recv(65_536):
            pass
