"""Builds responses: whole JSON bodies, chunked streams, and content negotiation for DRF."""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping
from datetime import UTC, datetime
from itertools import chain, repeat
from typing import Any
from urllib.parse import urlsplit

import msgspec
from django.conf import settings
from django.http import HttpRequest, HttpResponse, StreamingHttpResponse
from rest_framework.negotiation import DefaultContentNegotiation
from rest_framework.renderers import BaseRenderer
from rest_framework.request import Request

from gossip.core.replica.entries import Entry
from gossip.services import Written
from gossip.texts.http_errors import error_json
from gossip.utils import sse

CONTENT_TYPE = "application/json"
STALE = "Gossip-Stale"
"""The header that warns that a response may be incomplete. See `gossip.services.cluster.mark`."""
CHUNK_BYTES = 65_536
"""A streamed listing lets other tasks run between batches, once it has sent this many bytes."""
PIECE = 16_384
"""The most bytes that a stream passes to the server at once.

Each client that stops reading keeps a few such pieces in memory.
"""


_encode = msgspec.json.Encoder().encode


class Prefetched[T](AsyncIterator[T]):
    """An async iterator whose first item was fetched before the response started.

    If fetching that item fails, the view can still respond with an error status.
    """

    def __init__(self, first: T, rest: AsyncIterator[T]) -> None:
        self._first: T | None = first
        self._rest = rest

    async def __anext__(self) -> T:
        if self._first is None:
            return await anext(self._rest)
        first, self._first = self._first, None
        return first


def success(
    *, status: int = 200, headers: Mapping[str, str] = frozendict(), **fields: object
) -> HttpResponse:
    """Return `{"success":true,…}` with these fields in this order."""
    return json_text(_encode({"success": True, **fields}), status, headers)


def acknowledged(written: Written[Any], *, status: int = 200, **fields: object) -> HttpResponse:
    """Return the success response to a write.

    If the write waited for a number of nodes to store it, the `copies` field reports how many did.
    """
    if written.copies is not None:
        fields["copies"] = written.copies
    return json_text(_encode({"success": True, **fields}), status)


def failure(
    status: int, message: str, *, headers: Mapping[str, str] = frozendict(), **fields: Any
) -> HttpResponse:
    """Return an error response in the standard format. `fields` are passed to `error_json`."""
    return json_text(error_json(status, message, **fields), status, headers)


def retry_response(request: HttpRequest, message: str) -> HttpResponse | None:
    """Return an event stream that tells an `EventSource` to retry, or None for other clients.

    Use this instead of a 503, after which an `EventSource` would never reconnect.
    """
    if not sse.is_event_source(request.method, request.path, request.headers.get("Accept", "")):
        return None
    body = sse.retry_stream(message)
    return HttpResponse(body, headers=sse.HEADERS | {"Content-Length": str(len(body))})


def json_text(
    body: bytes, status: int = 200, headers: Mapping[str, str] = frozendict()
) -> HttpResponse:
    """Return a response with this JSON text."""
    # Set `Content-Length`, so that the server doesn't have to use chunked encoding.
    return HttpResponse(
        body,
        status=status,
        headers={"Content-Type": CONTENT_TYPE, "Content-Length": str(len(body)), **headers},
    )


def empty(status: int, headers: Mapping[str, str]) -> HttpResponse:
    """Return a response with these headers and no body."""
    response = HttpResponse(status=status, headers=headers)
    if "Content-Type" not in headers:
        del response["Content-Type"]
    return response


async def prefetch(slices: AsyncIterator[list[Entry]]) -> Prefetched[list[Entry]]:
    """Fetch the first chunk of a listing now, while an error can still set the HTTP status."""
    first: list[Entry] = await anext(slices, [])
    return Prefetched(first, slices)


def stream(
    head: bytes, slices: Prefetched[list[Entry]], member: Callable[[Entry], bytes], tail: bytes
) -> StreamingHttpResponse:
    """Stream a JSON object: `head`, then `member(entry)` for each entry, then `tail`."""
    return chunked(_members(head, slices, member, tail), CONTENT_TYPE)


def chunked(steps: AsyncIterator[Iterable[bytes]], content_type: str) -> StreamingHttpResponse:
    """Stream the byte strings that `steps` yields, pausing regularly to let other tasks run.

    If `steps` raises an exception, the response is aborted.
    """
    return StreamingHttpResponse(_chunks(steps), content_type=content_type)


def pieces(texts: Iterable[bytes]) -> Iterator[bytes]:
    """Regroup byte strings into pieces of up to `PIECE` bytes, reading lazily to save memory."""
    buffer = bytearray()
    for text in texts:
        rest = text
        if len(buffer) + len(text) >= PIECE:
            start = PIECE - len(buffer)
            buffer += text[:start]
            yield buffer.take_bytes()
            while len(text) - start >= PIECE:
                yield text[start : start + PIECE]
                start += PIECE
            rest = text[start:]
        buffer += rest
    if buffer:
        yield buffer.take_bytes()


def iso(millis: int | None) -> str | None:
    """Format Unix milliseconds like JavaScript's `toISOString()`. Return None for 0 or None."""
    if not millis:
        return None
    moment = datetime.fromtimestamp(millis // 1000, UTC)
    return f"{moment:%Y-%m-%dT%H:%M:%S}.{millis % 1000:03}Z"


def own_sources() -> str:
    """Return the Content-Security-Policy sources for this server and the `STATIC_URL` host."""
    files = urlsplit(settings.STATIC_URL or "")
    scheme = files.scheme and f"{files.scheme}://"
    return f"'self' {scheme}{files.netloc}".rstrip()


async def _members(
    head: bytes, slices: AsyncIterator[list[Entry]], member: Callable[[Entry], bytes], tail: bytes
) -> AsyncIterator[Iterable[bytes]]:
    yield [head]
    separators = chain([b""], repeat(b","))
    async for entries in slices:
        yield (next(separators) + member(entry) for entry in entries)
    yield [tail]


async def _chunks(steps: AsyncIterator[Iterable[bytes]]) -> AsyncIterator[bytes]:
    rest, sent = b"", 0
    async for texts in steps:
        joined, rest = pieces(chain([rest], texts)), b""
        for piece in joined:
            if len(piece) < PIECE:
                # Hold back a short final piece and join it with the following data, so that a small
                # listing is sent in one ASGI message.
                rest = piece
            else:
                yield piece
                sent += PIECE
        if sent >= CHUNK_BYTES:
            sent = 0
            # Let other tasks run. Sending to a fast client may never suspend this task.
            await asyncio.sleep(0)
    yield rest


class FirstRenderer(DefaultContentNegotiation):
    """Content negotiation that always picks the first renderer, ignoring `Accept` and `?format=`.

    Parsers are selected as usual, because the project's permissions may read `request.data`.
    """

    def select_renderer(
        self,
        request: Request,  # noqa: ARG002  (DRF's signature)
        renderers: Iterable[BaseRenderer],
        format_suffix: str | None = None,  # noqa: ARG002
    ) -> tuple[BaseRenderer, str]:
        first, *_ = renderers
        return first, first.media_type
