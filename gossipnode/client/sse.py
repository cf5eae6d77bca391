"""Parses server-sent events, and wraps a stream of messages for the caller. No I/O."""

import json
from collections.abc import AsyncGenerator, AsyncIterator, Generator, Iterator
from typing import Any, Final, NamedTuple, Self, TypeVar, cast

from gossipnode.client.errors import UnexpectedAnswer

LONGEST: Final = 1_048_576
"""Bytes of the longest line: a value has 128 kB, or six times that if each byte is escaped."""
COMMENT: Final = ":"
"""The kind of event that stands for a heartbeat. Its `mark` is the value of `Gossip-Stale`."""

T = TypeVar("T")


class ServerSentEvent(NamedTuple):
    """One event from a node."""

    kind: str
    data: dict[str, Any]
    id: str | None


class EventReader:
    """Parses the events in the bytes of one connection."""

    def __init__(self) -> None:
        self._rest = b""
        self._fields: dict[bytes, bytes] = {}

    def read(self, received: bytes) -> Iterator[ServerSentEvent]:
        """Yield the events that are complete by now. Raises `UnexpectedAnswer`."""
        *lines, self._rest = (self._rest + received).split(b"\n")
        if len(self._rest) > LONGEST:
            raise UnexpectedAnswer("the node sends an event without an end")
        for line in lines:
            if text := line.removesuffix(b"\r"):
                # A comment has an empty name.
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
    """Messages or replies as they come.

    Only the thread that reads the stream may close it. From another thread, close the client.
    """

    def __init__(self, items: Generator[T | None, None, None]) -> None:
        self._items = items

    @classmethod
    def open(cls, items: Generator[T | None, None, None]) -> Self:
        """Return the stream of a generator that yields one None once it is open."""
        next(items)
        return cls(items)

    def __next__(self) -> T:
        return cast("T", next(self._items))

    def close(self) -> None:
        """Close the connection."""
        self._items.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class AsyncStream(AsyncIterator[T]):
    """The same as `Stream`, for `async for`. Cancelling a step closes it."""

    def __init__(self, items: AsyncGenerator[T | None, None]) -> None:
        self._items = items

    @classmethod
    async def open(cls, items: AsyncGenerator[T | None, None]) -> Self:
        """Return the stream of a generator that yields one None once it is open."""
        await anext(items)
        return cls(items)

    async def __anext__(self) -> T:
        return cast("T", await anext(self._items))

    async def aclose(self) -> None:
        """Close the connection."""
        await self._items.aclose()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()
