"""The pytest plugin. Every pytest run loads it, so it imports nothing else of this package."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

import pytest

if TYPE_CHECKING:
    from gossip.testing import MemoryNode

RUNNING: Final[list[object]] = []
"""The running test, then the scope of each fixture in its set-up: see `testing.isolation`."""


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
