"""Fixtures that run each test with both `Client` and `AsyncClient`, and start fake nodes."""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import ExitStack
from typing import Any, TypeAlias

import pytest

from gossipnode.client import AsyncClient, Client
from tests.client.servers import Server, serving
from tests.support.cluster import Cluster
from tests.support.node_process import NodeProcess
from tests.support.shared_node import node, url

__all__ = ["node"]

Connect: TypeAlias = Callable[..., Client]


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


@pytest.fixture(params=[Client, Waited], ids=["Client", "AsyncClient"])
def connect(request: pytest.FixtureRequest) -> Iterator[Connect]:
    """Creates clients, which are closed after the test."""
    with ExitStack() as stack:

        def make(*arguments: Any, **options: Any) -> Any:
            client = request.param(*arguments, **options)
            stack.callback(client.close)
            return client

        yield make


@pytest.fixture
def client(connect: Connect, node: NodeProcess) -> Client:
    return connect(url(node))


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Two real nodes that the tests of a module share."""
    with Cluster(tmp_path_factory.mktemp("cluster"), 2) as nodes:
        yield nodes


@pytest.fixture
def server() -> Iterator[Server]:
    """A fake node that can throttle or freeze."""
    with serving() as running:
        yield running


@pytest.fixture
def other_server() -> Iterator[Server]:
    """A second fake node, which also works as an HTTP proxy."""
    with serving() as running:
        yield running
