"""Other threads read the node's memory directly (`peek`), unless the result could be wrong."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from random import Random
from typing import Any

import pytest

from gossip import services
from gossip.cache import GossipCache
from gossip.core.machine.config import Config
from gossip.core.machine.events import Committed, Started, StopRequested
from gossip.core.node import Node
from gossip.core.replica.entries import Entry
from gossip.runtime import registry
from gossip.runtime.driver import Driver
from gossip.runtime.in_process import InProcessNode
from gossip.testing.resettable import ResettableNode
from tests.support.fakes.runtime_fakes import MemoryJournal, ScriptedNode, no_fetcher


@contextmanager
def busy_loop() -> Iterator[None]:
    began, done = threading.Event(), threading.Event()
    registry.running().interface.loop.call_soon_threadsafe(lambda: (began.set(), done.wait()))
    began.wait()
    try:
        yield
    finally:
        done.set()


def test_cache_hits_and_misses_do_not_wait_for_busy_event_loop(node: None) -> None:
    cache = GossipCache("", {})
    cache.set_many({"k": 1, "deleted": 1})
    cache.delete("deleted")
    with busy_loop():
        assert cache.get_many(["k", "deleted", "absent"]) == {"k": 1}


def test_node_with_corrupt_data_returns_cache_hits_but_raises_for_misses(
    node: None, monkeypatch: pytest.MonkeyPatch
) -> None:
    cache = GossipCache("", {})
    cache.set("k", 1)
    monkeypatch.setattr(ResettableNode, "why_key_may_exist", lambda *_: "damaged")
    assert cache.get("k") == 1
    with pytest.raises(services.Unavailable):
        cache.get("absent")


class Empty(ScriptedNode):
    def get(self, key: str) -> None:
        self.while_read()

    def why_key_may_exist(self, key: str | None = None) -> None:
        return None

    def while_read(self) -> None:
        pass


def driven(node: Node | ScriptedNode) -> tuple[Driver, InProcessNode]:
    nobody: Any = None
    driver = Driver(node, dialer=nobody, fetcher=no_fetcher, journal=MemoryJournal())
    return driver, InProcessNode(node, driver, nobody)


async def test_peek_reports_missing_key_as_uncertain_while_node_handles_event() -> None:
    node = Empty()
    driver, interface = driven(node)
    during = []
    node.script = lambda _: during.append(interface.peek("k")) or []
    driver.start(Started(incarnation=1))
    assert during == [(False, None)]
    assert interface.peek("k") == (True, None)
    node.script = lambda _: []
    node.while_read = lambda: driver.start(Started(incarnation=2))
    assert interface.peek("k") == (False, None)


async def test_peek_reports_missing_key_as_uncertain_before_node_starts() -> None:
    """Threads can reach an engine just before it starts, while its damaged keys are unknown."""
    config = Config(node_id="me", public_key="", gossip_endpoint=None, api_endpoint="")
    node = Node(config, Random(1))
    driver, interface = driven(node)
    before = interface.peek("k")
    driver.start(Started(incarnation=1, damaged=("k",)))
    after = interface.peek("k")
    await driver.close()
    assert (before, after) == ((False, None), (False, None))


async def test_peek_reports_value_as_uncertain_while_commit_is_being_applied() -> None:
    """Otherwise a thread could see one key of a batch, and miss the next."""
    node = Empty()
    node.get = lambda key: Entry(key, 1, b"1")
    driver, interface = driven(node)
    certain = []
    node.script = lambda _: certain.append(interface.peek("k")[0]) or []
    for event in (Committed(()), StopRequested()):
        driver.enqueue(event)
    await driver.run()
    assert certain == [False, True]
