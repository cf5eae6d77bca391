"""Parses server-sent events, and wraps a stream of messages for the caller."""

import codecs
import json
from collections.abc import AsyncGenerator, AsyncIterator, Generator, Iterator
from contextlib import contextmanager
from typing import Any, Final, NamedTuple, Self, cast

from gossipnode.client.errors import UnexpectedAnswer
from gossipnode.client.guarded_iterator import GuardedIterator

MAX_TEXT_SIZE: Final = 1_048_576
"""The maximum number of bytes to buffer for an unfinished line or event. A value can be 128 KiB,
or six times that if every byte is escaped.
"""
COMMENT: Final = ":"
"""The event kind used for heartbeats, which arrive as comments. In such an event, `data["mark"]` is
the node's current `Gossip-Stale` value, or an empty string.
"""
_HEARTBEATS: Final = frozenset({b"", b"worker", b"provisional", b"behind", b"minority", b"partial"})
"""The comments that a node sends as heartbeats. Any other comment comes from a gateway, and says
nothing about the node.
"""
_CHECK_URL: Final = "Check that the URL belongs to a node, and that no proxy changes its responses."


class ServerSentEvent(NamedTuple):
    """One event from a node."""

    kind: str
    data: dict[str, Any]
    id: str | None


@contextmanager
def expected_fields() -> Iterator[None]:
    """Raise `UnexpectedAnswer` if the block reads an event's field that is missing or invalid."""
    try:
        yield
    except (AttributeError, KeyError, TypeError, ValueError) as error:
        raise UnexpectedAnswer(
            f"The server sent an event with a missing or invalid field ({error!r}). {_CHECK_URL}"
        ) from error


class EventReader:
    """Parses the events in the bytes of one connection, in the format of the HTML standard."""

    def __init__(self) -> None:
        self._rest = b""
        self._is_first_line = True
        self._follows_cr = False
        self._fields: dict[bytes, bytes] = {}
        self._data = bytearray()
        self._heartbeat: bytes | None = None

    def read(self, received: bytes) -> Iterator[ServerSentEvent]:
        """Yield the events that these bytes complete. Raises `UnexpectedAnswer`."""
        for line in self._lines(received):
            if line:
                self._add(line)
            elif event := self._finished():
                yield event
        if max(len(self._rest), len(self._data)) > MAX_TEXT_SIZE:
            raise UnexpectedAnswer(f"The server sent an event of more than 1 MiB. {_CHECK_URL}")

    def _lines(self, received: bytes) -> list[bytes]:
        """Return the lines that these bytes complete. A line ends with CR, LF or CRLF."""
        if not received:
            return []
        # If a CRLF is split between two chunks, the CR has already ended the line.
        text = self._rest + (received.removeprefix(b"\n") if self._follows_cr else received)
        self._follows_cr = received.endswith(b"\r")
        lines = text.splitlines()
        self._rest = lines.pop() if text and not text.endswith((b"\r", b"\n")) else b""
        if lines and self._is_first_line:
            self._is_first_line = False
            lines[0] = lines[0].removeprefix(codecs.BOM_UTF8)
        return lines

    def _add(self, line: bytes) -> None:
        name, _, value = line.partition(b":")
        value = value.removeprefix(b" ")
        if name == b"data":
            self._data += value + b"\n"
        elif name == b"event" or (name == b"id" and b"\0" not in value):
            self._fields[name] = value
        elif not name and value.strip() in _HEARTBEATS:
            # A comment line starts with a colon, so its name is empty.
            self._heartbeat = value.strip()

    def _finished(self) -> ServerSentEvent | None:
        found, data, heartbeat = self._fields, self._data, self._heartbeat
        self._fields, self._data, self._heartbeat = {}, bytearray(), None
        if not data:
            if heartbeat is None:
                return None
            return ServerSentEvent(COMMENT, {"mark": heartbeat.decode()}, None)
        try:
            kind = found.get(b"event", b"").decode() or "message"
            event_id = found[b"id"].decode() if b"id" in found else None
            return ServerSentEvent(kind, json.loads(data), event_id)
        except ValueError as error:
            raise UnexpectedAnswer(
                f"The server sent an event that isn't valid JSON in UTF-8. {_CHECK_URL}"
            ) from error


class Stream[T](Iterator[T]):
    """An iterator over messages, returned by `Client.listen` and `Client.ask`.

    Each step blocks until the next item arrives. Use the stream in a `with` block, so that its
    connection is closed afterwards.

    Only the thread that reads the stream may close it. To stop the stream from another thread,
    close the client.
    """

    def __init__(self, items: Generator[T | None]) -> None:
        self._items = items

    @classmethod
    def open(cls, items: Generator[T | None]) -> Self:
        """Wait until a generator has connected, and wrap it in a stream.

        The generator signals that it has connected by yielding `None` once.

        :meta private:
        """
        next(items)
        return cls(items)

    def __next__(self) -> T:
        return cast("T", next(self._items))

    def close(self) -> None:
        """Close the stream's connection and end the iteration. The client stays open."""
        self._items.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class AsyncStream[T](AsyncIterator[T]):
    """An async iterator over messages, returned by `AsyncClient.listen` and `AsyncClient.ask`.

    Read it with `async for`, inside an `async with` block so that its connection is closed
    afterwards. If you cancel the wait for the next item, for example with `asyncio.timeout`, the
    stream ends, and reading it again raises `BadRequest`.
    """

    def __init__(self, items: AsyncGenerator[T | None]) -> None:
        self._items = GuardedIterator(items)

    @classmethod
    async def open(cls, items: AsyncGenerator[T | None]) -> Self:
        """Wait until a generator has connected, and wrap it in a stream.

        The generator signals that it has connected by yielding `None` once.

        :meta private:
        """
        await anext(items)
        return cls(items)

    async def __anext__(self) -> T:
        return cast("T", await anext(self._items))

    async def aclose(self) -> None:
        """Close the stream's connection and end the iteration. The client stays open."""
        await self._items.aclose()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()
