"""A node that cannot work refuses to start, with an exit code and one line that says why."""

import socket
from pathlib import Path

import pytest

from gossip.conf import load
from gossip.conf.variables import VARIABLES
from gossip.core.errors import ConfigurationError
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import Launch, NodeProcess

UNFIT = "\x07"
"""A value that is invalid for every environment variable."""


def _node(tmp_path: Path, launch: Launch = Launch.RUNGOSSIP, **settings: str) -> NodeProcess:
    """Return a node that logs only errors."""
    quiet = {"GOSSIP_LOG_LEVEL": "error"}
    return NodeProcess(free_port(), tmp_path / "node", launch=launch, settings=quiet | settings)


def _only_line(node: NodeProcess) -> str:
    code, errors = node.fail_to_start()
    assert code == 1
    assert errors.startswith("gossipnode: ")
    assert errors.count("\n") == 1, errors
    return errors.removeprefix("gossipnode: ")


def test_configuration_error_starts_with_name_of_invalid_variable(tmp_path: Path) -> None:
    for variable in VARIABLES:
        with pytest.raises(ConfigurationError, match=rf"^{variable.name}\b"):
            load({variable.name: UNFIT}, tmp_path)


@pytest.mark.parametrize("launch", Launch)
def test_every_server_rejects_invalid_setting_with_same_error_line(
    tmp_path: Path, launch: Launch
) -> None:
    line = _only_line(_node(tmp_path, launch, GOSSIP_FANOUT="0"))
    assert line == "GOSSIP_FANOUT='0' is invalid. It must be an integer from 1 to 64.\n"


def test_a_node_refuses_to_start_on_a_port_in_use(tmp_path: Path) -> None:
    node = _node(tmp_path)
    with socket.create_server(("127.0.0.1", node.port)):
        line = _only_line(node)
    assert line.startswith(f"PORT={node.port}: ")
    assert "in use" in line


def test_a_node_refuses_a_data_directory_that_it_cannot_create(tmp_path: Path) -> None:
    # Put the directory under a regular file. Removing permissions wouldn't work when the tests run
    # as root.
    (tmp_path / "file").touch()
    directory = tmp_path / "file" / "data"
    line = _only_line(_node(tmp_path, GOSSIP_DATA_DIR=str(directory)))
    assert line.startswith(f"GOSSIP_DATA_DIR={directory} ")


def test_invalid_members_file_error_includes_line_number(tmp_path: Path) -> None:
    members = tmp_path / "members"
    members.write_text("node-1\n")
    line = _only_line(_node(tmp_path, GOSSIP_MEMBERS_FILE=str(members)))
    assert line.startswith(f"GOSSIP_MEMBERS_FILE={members} can't be used. Line 1 ")


def test_a_node_refuses_a_ca_file_that_it_cannot_read(tmp_path: Path) -> None:
    file = tmp_path / "ca.pem"
    line = _only_line(_node(tmp_path, GOSSIP_CA_FILE=str(file)))
    assert line == (
        f"GOSSIP_CA_FILE={file} can't be used. The file can't be read (No such file or directory)."
        " Check the path, and that the user who runs the node has permission to read the file.\n"
    )
