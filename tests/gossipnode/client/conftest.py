"""Fixtures for both `Client` and `AsyncClient`, and for fake nodes."""

import pytest

from gossipnode.client import Client
from tests.support.clients.both_clients import Connect
from tests.support.clients.client_fixtures import connect, other_server, server
from tests.support.nodes.node_process import NodeProcess
from tests.support.nodes.shared_node import node, url

__all__ = ["connect", "node", "other_server", "server"]


@pytest.fixture
def client(connect: Connect, node: NodeProcess) -> Client:
    return connect(url(node))
