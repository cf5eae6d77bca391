"""Lets one test run with both `Client` and `AsyncClient`."""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any

from gossipnode.client import AsyncClient, Client

type Connect = Callable[..., Client]


class Waited:
    """Wraps `AsyncClient` in the blocking interface of `Client`, so one test can use both."""

    def __init__(self, *arguments: Any, **options: Any) -> None:
        self._runner = asyncio.Runner()
        self._client = AsyncClient(*arguments, **options)

    def __getattr__(self, name: str) -> Callable[..., Any]:
        method = getattr(self._client, name)

        def call(*arguments: Any, **options: Any) -> Any:
            result = method(*arguments, **options)
            if not isinstance(result, AsyncIterator):
                result = self._runner.run(result)
            return self._each(result) if isinstance(result, AsyncIterator) else result

        return call

    def close(self) -> None:
        self._runner.run(self._client.close())
        self._runner.close()

    def _each(self, items: AsyncIterator[Any]) -> Iterator[Any]:
        async def following() -> Any:
            return await anext(items, self)

        while (item := self._runner.run(following())) is not self:
            yield item
