"""Caches on a node in memory, used through the methods for threads and through the coroutines."""

import asyncio
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from asgiref.sync import SyncToAsync

from gossip.cache import GossipCache
from gossip.runtime import registry
from gossip.testing import memory_node


class Awaited:
    """Calls `aget` for `get` and so on, so that one test covers both."""

    def __init__(self, cache: GossipCache, run: Callable[[Any], Any]) -> None:
        self._cache, self._run = cache, run

    def __getattr__(self, name: str) -> Callable[..., Any]:
        method = getattr(self._cache, f"a{name}")
        return lambda *arguments, **named: self._run(method(*arguments, **named))


@pytest.fixture
def node() -> Iterator[None]:
    with memory_node():
        yield


@pytest.fixture(params=["thread", "loop of the node", "another loop"])
def make(request: pytest.FixtureRequest, node: None, monkeypatch: pytest.MonkeyPatch) -> Any:
    """Makes a cache from the settings of its alias."""
    monkeypatch.setattr(SyncToAsync, "__call__", lambda *_, **__: pytest.fail("a thread was used"))
    loop = registry.running().port.loop

    def run(work: Any) -> Any:
        if request.param == "loop of the node":
            return asyncio.run_coroutine_threadsafe(work, loop).result()
        # In a thread, because `asyncio.run` would drop the event loop that pytest has set.
        with ThreadPoolExecutor(1) as thread:
            return thread.submit(asyncio.run, work).result()

    def made(**params: Any) -> Any:
        cache = GossipCache("", params)
        return cache if request.param == "thread" else Awaited(cache, run)

    return made


@pytest.fixture
def cache(make: Any) -> Any:
    return make()
