"""Fixtures that run each test with both `Client` and `AsyncClient`, and start fake nodes."""

from collections.abc import Iterator
from contextlib import ExitStack
from typing import Any

import pytest

from gossipnode.client import Client
from tests.gossipnode.client.both_clients import Connect, Waited
from tests.gossipnode.client.servers import Server, serving
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.node_process import NodeProcess
from tests.support.nodes.shared_node import node, url

__all__ = ["node"]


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
