"""Fixtures that connect both `Client` and `AsyncClient` to real nodes."""

from collections.abc import Iterator

import pytest

from gossipnode.client import Client
from tests.support.clients.both_clients import Connect
from tests.support.clients.client_fixtures import connect, other_server, server
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.node_process import NodeProcess
from tests.support.nodes.shared_node import node, url

__all__ = ["connect", "node", "other_server", "server"]


@pytest.fixture
def client(connect: Connect, node: NodeProcess) -> Client:
    return connect(url(node))


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Two real nodes that the tests of a module share."""
    with Cluster(tmp_path_factory.mktemp("cluster"), 2) as nodes:
        yield nodes
