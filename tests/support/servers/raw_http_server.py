"""A small HTTP server that sends any bytes, valid or not."""

import asyncio
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress


class HttpPeer:
    """Answers every request with the same bytes, and records the requests."""

    def __init__(self, answer: bytes, *, stays: bool, endless: bytes) -> None:
        self._answer = answer
        self._stays = stays
        self._endless = endless
        self.port = 0
        self.requests: list[bytes] = []
        """The raw head of each request."""
        self.gone = asyncio.Event()
        """Set once the client has closed a connection that this server keeps open."""

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            # Some tests check that the client disconnects during the answer.
            with suppress(ConnectionError, asyncio.IncompleteReadError):
                self.requests.append(await reader.readuntil(b"\r\n\r\n"))
                await self._say(writer)
                if self._stays:
                    await reader.read()
        finally:
            if self._stays or self._endless:
                self.gone.set()
            writer.close()

    async def _say(self, writer: asyncio.StreamWriter) -> None:
        writer.write(self._answer)
        await writer.drain()
        while self._endless:
            writer.write(self._endless)
            await writer.drain()


@asynccontextmanager
async def http_peer(
    answer: bytes,
    *,
    stays: bool = False,
    endless: bytes = b"",
    tls: ssl.SSLContext | None = None,
) -> AsyncIterator[HttpPeer]:
    """Serve on a free port of 127.0.0.1.

    The server closes the connection after the answer. With `stays` it waits for the client to close
    it; with `endless` it repeats these bytes until then.
    """
    peer = HttpPeer(answer, stays=stays, endless=endless)
    server = await asyncio.start_server(peer.serve, "127.0.0.1", 0, ssl=tls)
    peer.port = server.sockets[0].getsockname()[1]
    async with server:
        yield peer


def answer(
    body: bytes, *headers: str, status: str = "200 OK", media_type: str = "application/json"
) -> bytes:
    """Build a raw HTTP response. Without a length header, the body ends when the socket closes."""
    lines = [f"HTTP/1.1 {status}", f"Content-Type: {media_type}", *headers, "", ""]
    return "\r\n".join(lines).encode() + body


def sized(body: bytes) -> bytes:
    """Build a raw HTTP response with a `Content-Length` header."""
    return answer(body, f"Content-Length: {len(body)}")


def chunks(*parts: bytes) -> bytes:
    """These parts in chunked encoding, without the last chunk."""
    return b"".join(b"%x\r\n%b\r\n" % (len(part), part) for part in parts)


def chunked(*parts: bytes) -> bytes:
    """Build a raw HTTP response with chunked encoding."""
    return answer(chunks(*parts) + b"0\r\n\r\n", "Transfer-Encoding: chunked")
