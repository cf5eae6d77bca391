"""Fixtures that run each cache test on an in-memory node, with the sync and the async API."""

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
    """Wraps a cache so that `get()` runs `aget()`, and so on. One test then covers both APIs."""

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
    """A function that creates a cache from the given `CACHES` options."""
    monkeypatch.setattr(SyncToAsync, "__call__", lambda *_, **__: pytest.fail("a thread was used"))
    loop = registry.running().interface.loop

    def run(work: Any) -> Any:
        if request.param == "loop of the node":
            return asyncio.run_coroutine_threadsafe(work, loop).result()
        # Use another thread, because `asyncio.run()` would unset the event loop that pytest has
        # set.
        with ThreadPoolExecutor(1) as thread:
            return thread.submit(asyncio.run, work).result()

    def made(**params: Any) -> Any:
        cache = GossipCache("", params)
        return cache if request.param == "thread" else Awaited(cache, run)

    return made


@pytest.fixture
def cache(make: Any) -> Any:
    return make()
