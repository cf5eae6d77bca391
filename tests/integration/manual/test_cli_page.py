"""Tests that the examples in the reference of `gossipnode` work as shown."""

from pathlib import Path

import pytest

from tests.support.clients.cli_process import COMMAND
from tests.support.docs.manual import commands
from tests.support.docs.manual_shell import ManualShell
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess

pytestmark = pytest.mark.quick


@pytest.mark.full
def test_examples_print_documented_output(tmp_path: Path) -> None:
    port = free_port()
    with (
        NodeProcess(port, tmp_path / "node"),
        ManualShell(tmp_path, GOSSIP_URL=f"http://localhost:{port}") as shell,
    ):
        shell.ports = {"3001": port}
        shell.install("gossipnode", COMMAND)
        for example in commands("docs/reference/cli.md"):
            shell.run(example, errors=True)
