"""Iterators that are open before their first step, unlike a generator, and that `with` closes."""

from collections.abc import AsyncGenerator, AsyncIterator, Generator, Iterator
from typing import Self, TypeVar, cast

T = TypeVar("T")


class Stream(Iterator[T]):
    """Messages or replies as they come. Only the thread that reads it may close it."""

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
