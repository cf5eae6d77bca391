"""Fixtures that run each test with both `Client` and `AsyncClient`, and start fake nodes."""

from collections.abc import Iterator
from contextlib import ExitStack
from typing import Any

import pytest

from gossipnode.client import Client
from tests.support.clients.both_clients import Connect, Waited
from tests.support.servers.fake_node_server import Server, serving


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
def server() -> Iterator[Server]:
    """A fake node that can throttle or freeze."""
    with serving() as running:
        yield running


@pytest.fixture
def other_server() -> Iterator[Server]:
    """A second fake node, which also works as an HTTP proxy."""
    with serving() as running:
        yield running
