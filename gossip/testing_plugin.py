"""The pytest plugin. Every pytest run loads it, so it imports nothing else of this package."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

import pytest

if TYPE_CHECKING:
    from gossip.testing import MemoryNode

RUNNING: Final[list[object]] = []
"""The running test, then the scope of each fixture in its set-up: see `testing.isolation`."""
_ATTEMPT: Final = pytest.StashKey[object]()


def scope_of(node: pytest.Item | pytest.Collector) -> object:
    """Return the scope of a node's writes. A test that a plugin repeats has a new one each time."""
    return node.stash.get(_ATTEMPT, node)


@pytest.hookimpl(hookwrapper=True, tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> Iterator[None]:
    item.stash[_ATTEMPT] = object()
    yield


@pytest.hookimpl(hookwrapper=True, tryfirst=True)
def pytest_runtest_protocol(item: pytest.Item) -> Iterator[None]:
    RUNNING.append(item)
    yield
    RUNNING.pop()


@pytest.hookimpl(hookwrapper=True, tryfirst=True)
def pytest_fixture_setup(request: pytest.FixtureRequest) -> Iterator[None]:
    RUNNING.append(request.node)
    yield
    RUNNING.pop()


@pytest.fixture(name="gossip")
def gossip_fixture() -> "Iterator[MemoryNode]":
    """A node in memory, which `gossip.services` uses during this test: see `gossip.testing`."""
    from gossip.testing import memory_node

    with memory_node() as node:
        yield node
