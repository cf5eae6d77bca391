"""Reads server-sent events from nodes, using plain sockets to keep the client's CPU time low."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import msgspec

_encode = msgspec.json.Encoder().encode


def posting(path: str, body: object) -> bytes:
    """Return the bytes of a `POST` request that has a JSON body."""
    text = _encode(body)
    head = (
        f"POST {path} HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n"
        f"Content-Length: {len(text)}\r\n\r\n"
    )
    return head.encode() + text


class Stream:
    """Parses server-sent events from a chunked HTTP response."""

    def __init__(self, reader: asyncio.StreamReader) -> None:
        self._reader = reader
        self._rest = b""

    async def events(self) -> list[tuple[bytes, bytes]]:
        """Wait for the next events; return the kind and the data of each."""
        while True:
            size = int(await self._reader.readline(), 16)
            assert size, "the stream has ended"
            chunk = await self._reader.readexactly(size + 2)
            *blocks, self._rest = (self._rest + chunk[:-2]).split(b"\n\n")
            parts = (block.partition(b"event: ")[2].partition(b"\ndata: ") for block in blocks)
            if events := [(kind, data) for kind, _, data in parts if kind]:
                return events


@asynccontextmanager
async def opened(port: int, request: bytes) -> AsyncIterator[Stream]:
    """Send a request on a new connection, read the response headers, and yield the stream."""
    reader, writer = await asyncio.open_connection("127.0.0.1", port, limit=1_048_576)
    try:
        writer.write(request)
        head = await reader.readuntil(b"\r\n\r\n")
        assert head.startswith(b"HTTP/1.1 200"), head + await reader.read(1_000)
        yield Stream(reader)
    finally:
        writer.close()


@asynccontextmanager
async def following(port: int, path: str) -> AsyncIterator[Stream]:
    """Open the event stream at this path, and wait for its initial `hello` event."""
    async with opened(port, f"GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode()) as stream:
        [(kind, _)] = await stream.events()
        assert kind == b"hello"
        yield stream
