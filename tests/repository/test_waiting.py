"""A wait that runs out explains itself."""

import pytest

from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import eventually, until


@pytest.mark.slow
def test_expired_wait_shows_condition_last_result_and_log_of_node(tmp_path):
    with NodeProcess(free_port(), tmp_path / "node") as node:
        with pytest.raises(AssertionError) as raised:
            eventually(lambda: node.client.data("missing/"), within=0)
        raised.match(r'(?s)client\.data\("missing/"\).*returned \{\}.*event=listening')


async def test_expired_async_wait_shows_condition():
    received = []
    with pytest.raises(AssertionError, match="lambda: received"):
        await until(lambda: received, 0)
