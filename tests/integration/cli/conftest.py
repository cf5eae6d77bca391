"""Fixtures that start a node and run `gossipnode` against it, as a script would."""

from pathlib import Path

import pytest

from tests.support.clients.cli_process import Script
from tests.support.nodes.node_process import NodeProcess
from tests.support.nodes.shared_node import node, url

__all__ = ["node"]


@pytest.fixture
def script(node: NodeProcess, tmp_path: Path) -> Script:
    """A callable that runs `gossipnode` against the node, from a temporary directory."""
    return Script(url(node), tmp_path)
