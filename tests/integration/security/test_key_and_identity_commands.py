"""`manage.py gossip key` and `identity` print lines for the cluster keys and members files."""

from pathlib import Path

import pytest

from gossip.conf import load
from gossip.conf.admission_files import AdmissionFiles
from tests.integration.management_commands import gossip
from tests.support.child_process import run_python
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess, started


@pytest.fixture
def unborn(tmp_path: Path) -> NodeProcess:
    """A node that was never started."""
    return NodeProcess(free_port(), tmp_path / "unborn")


def append(node: NodeProcess, verb: str, file: Path) -> str:
    """Append the command's output to a file, as `>>` does; return its standard error."""
    with file.open("a") as output:
        done = run_python("manage.py", "gossip", verb, env=node.environment(), stdout=output)
    return done.stderr


def test_output_of_key_command_can_be_appended_to_form_valid_cluster_keys_file(
    unborn: NodeProcess, tmp_path: Path
) -> None:
    file = tmp_path / "cluster.keys"
    # The command must work even if the configured keys file doesn't exist yet.
    unborn.settings["GOSSIP_CLUSTER_KEYS_FILE"] = str(file)
    printed = [append(unborn, "key", file) for _ in range(2)]
    keys = AdmissionFiles(load(unborn.settings, tmp_path)).rules.keys
    assert printed == [f"made the key {key.name}\n" for key in keys]
    assert len(set(keys)) == 2
    assert not unborn.data_dir.exists()


def test_identity_command_creates_identity_before_first_start(
    unborn: NodeProcess, tmp_path: Path
) -> None:
    file = tmp_path / "members"
    printed = append(unborn, "identity", file)
    named = load({"GOSSIP_MEMBERS_FILE": str(file)}, tmp_path)
    [(node_id, node_key)] = AdmissionFiles(named).rules.members or ()
    assert printed.splitlines() == [
        f"node id:  {node_id}",
        f"node key: {node_key}",
        "line for GOSSIP_MEMBERS_FILE:",
    ]
    with started(unborn):
        unborn.wait_ready()
        [me] = unborn.client.get("/gossip/peers").json["peers"]
        assert (me["nodeId"], me["publicKey"]) == (node_id, f"0x{node_key}")
        # The command also works while the node runs.
        assert gossip(unborn, "identity")[1].decode() == file.read_text()


def test_identity_command_rejects_node_id_invalid_in_members_file(
    unborn: NodeProcess,
) -> None:
    unborn.settings["NODE_ID"] = "#7"
    status, output, errors = gossip(unborn, "identity")
    assert (status, output) == (1, b"")
    assert "The node ID '#7' can't be listed in a members file" in errors.splitlines()[-1]
