import pytest

from gossip.testing import memory_node


@pytest.fixture
def node():
    with memory_node() as running:
        yield running
