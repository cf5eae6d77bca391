"""Fixtures that start a node and run `gossipnode` against it, as a script would."""

from pathlib import Path

import pytest

from tests.support.asked_node import node, url
from tests.support.command import Script
from tests.support.process import NodeProcess

__all__ = ["node"]


@pytest.fixture
def script(node: NodeProcess, tmp_path: Path) -> Script:
    """A callable that runs `gossipnode` against the node, from a temporary directory."""
    return Script(url(node), tmp_path)
