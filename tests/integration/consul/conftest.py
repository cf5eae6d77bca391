"""A real node that the tests of one module share."""

from collections.abc import Iterator

import pytest

from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess


@pytest.fixture(scope="module")
def real(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    """A single real node that announces the service `shop`."""
    settings = {"GOSSIP_NODE_NAME": "one", "GOSSIP_TAGS": "shop=http://10.0.0.1:8080,shop.tags=v1"}
    with NodeProcess(free_port(), tmp_path_factory.mktemp("real") / "n", settings=settings) as one:
        yield one
