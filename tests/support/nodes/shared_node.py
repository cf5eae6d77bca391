"""A real node for tests of clients, programs and scripts."""

from collections.abc import Iterator

import pytest

from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    """One node shared by a module's tests. It isn't reset, so each test must use its own keys."""
    with NodeProcess(free_port(), tmp_path_factory.mktemp("asked") / "node") as node:
        yield node


def url(node: NodeProcess) -> str:
    """The URL of the node's HTTP interface."""
    return f"http://localhost:{node.port}"
