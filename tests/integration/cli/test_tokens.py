"""`gossipnode` with a node that requires a token."""

from pathlib import Path

import pytest

from tests.support.clients.cli_process import Script
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess
from tests.support.nodes.shared_node import url

pytestmark = [pytest.mark.quick, pytest.mark.slow]


def test_token_is_read_from_option_or_environment(tmp_path: Path) -> None:
    with NodeProcess(
        free_port(), tmp_path / "node", settings={"GOSSIP_API_TOKENS": "secret"}
    ) as node:
        stranger = Script(url(node), tmp_path)
        refused = stranger("set", "key", "1", "--string")
        assert refused.code == 6
        assert refused.errors.startswith("gossipnode: Writing needs a bearer token")
        assert stranger("set", "key", "1", "--string", "--token", "secret").code == 0
        assert Script(url(node), tmp_path, GOSSIP_TOKEN="secret")("delete", "key").code == 0
