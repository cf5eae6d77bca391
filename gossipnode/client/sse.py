"""Parses server-sent events, and wraps a stream of messages for the caller."""

import json
from collections.abc import AsyncGenerator, AsyncIterator, Generator, Iterator
from contextlib import contextmanager
from typing import Any, Final, NamedTuple, Self, TypeVar, cast

from gossipnode.client.errors import UnexpectedAnswer

LONGEST: Final = 1_048_576
"""The maximum number of bytes to buffer for an unfinished line. A value can be 128 KiB, or six
times that if every byte is escaped.
"""
COMMENT: Final = ":"
"""The event kind used for heartbeats, which arrive as comments. In such an event, `data["mark"]` is
the node's current `Gossip-Stale` value, or an empty string.
"""

T = TypeVar("T")


class ServerSentEvent(NamedTuple):
    """One event from a node."""

    kind: str
    data: dict[str, Any]
    id: str | None


@contextmanager
def known_form() -> Iterator[None]:
    """Raise `UnexpectedAnswer` if the block reads a field that is missing or of the wrong type."""
    try:
        yield
    except (AttributeError, KeyError, TypeError) as error:
        raise UnexpectedAnswer("the node sends an event in a form that is not known") from error


class EventReader:
    """Parses the events in the bytes of one connection."""

    def __init__(self) -> None:
        self._rest = b""
        self._fields: dict[bytes, bytes] = {}

    def read(self, received: bytes) -> Iterator[ServerSentEvent]:
        """Yield the events that these bytes complete. Raises `UnexpectedAnswer`."""
        *lines, self._rest = (self._rest + received).split(b"\n")
        if len(self._rest) > LONGEST:
            raise UnexpectedAnswer("the node sends an event without an end")
        for line in lines:
            if text := line.removesuffix(b"\r"):
                # In server-sent events, a comment line starts with a colon, so its `name` is empty.
                name, _, value = text.partition(b":")
                self._fields[name] = value.removeprefix(b" ")
            elif event := self._finished():
                yield event

    def _finished(self) -> ServerSentEvent | None:
        found, self._fields = self._fields, {}
        if b"data" not in found:
            if b"" not in found:
                return None
            return ServerSentEvent(
                COMMENT, {"mark": found[b""].strip().decode(errors="replace")}, None
            )
        event_id = found.get(b"id")
        try:
            data = json.loads(found[b"data"])
            kind = found.get(b"event", b"message").decode()
            return ServerSentEvent(kind, data, None if event_id is None else event_id.decode())
        except ValueError as error:
            raise UnexpectedAnswer("the node sends an event that cannot be read") from error


class Stream(Iterator[T]):
    """An iterator over messages, returned by `Client.listen` and `Client.ask`.

    Each step blocks until the next item arrives. Use the stream in a `with` block, so that its
    connection is closed afterwards.

    Only the thread that reads the stream may close it. To stop the stream from another thread,
    close the client.
    """

    def __init__(self, items: Generator[T | None, None, None]) -> None:
        self._items = items

    @classmethod
    def open(cls, items: Generator[T | None, None, None]) -> Self:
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


class AsyncStream(AsyncIterator[T]):
    """An async iterator over messages, returned by `AsyncClient.listen` and `AsyncClient.ask`.

    Read it with `async for`, inside an `async with` block so that its connection is closed
    afterwards. If you cancel the wait for the next item, for example with `asyncio.timeout`, the
    stream is closed.
    """

    def __init__(self, items: AsyncGenerator[T | None, None]) -> None:
        self._items = items

    @classmethod
    async def open(cls, items: AsyncGenerator[T | None, None]) -> Self:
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
