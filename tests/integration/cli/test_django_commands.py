"""Django's management commands under their `gossipnode` names, outside a checkout."""

from pathlib import Path

import pytest

from gossip.conf.cluster_key import read_key
from gossip.stores.location import SQLITE_FILE
from gossipnode.cli.django_commands import DJANGO_COMMANDS
from gossipnode.cli.main import main
from tests.support.child_process import checkout_environment, start_process
from tests.support.clients.cli_process import COMMAND, Script
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess, started
from tests.support.nodes.shared_node import url

pytestmark = pytest.mark.quick


class Installed(NodeProcess):
    """A node that `gossipnode run` starts in a directory of its own."""

    def start(self) -> None:
        self.data_dir.mkdir(exist_ok=True)
        env = checkout_environment(**self.settings, PORT=str(self.port))
        self._process = start_process(
            [*COMMAND, "run"], cwd=self.data_dir, env=env, log=self.output
        )


@pytest.mark.slow
def test_run_backup_export_and_import_work_without_checkout(tmp_path: Path) -> None:
    port = free_port()
    node = Installed(port, tmp_path / "node", settings={"GOSSIP_URL": f"http://localhost:{port}"})
    with started(node):
        node.wait_ready()
        here = Script(url(node), node.data_dir, PORT=str(port))
        assert here("set", "moved", "value").code == 0
        assert here("backup", str(tmp_path / "backup")).code == 0
        assert (tmp_path / "backup" / SQLITE_FILE).exists()
        exported = here("export", "-")
        assert exported.code == 0
        assert "exported 1 entries" in exported.errors
        assert node.stop() == 0
        # `GOSSIP_URL` is meant for clients, so the node must not warn that it is unknown.
        assert "GOSSIP_URL" not in node.tail()
    there = Script("", tmp_path, GOSSIP_DATA_DIR=str(tmp_path / "other"))
    imported = there("import", "-", given=exported.output)
    assert imported.code == 0
    assert "imported 1 entries" in imported.errors


@pytest.mark.slow
def test_subcommands_key_and_identity_and_simulate_print_results(script: Script) -> None:
    assert read_key(script("key").output.strip()) is not None
    assert len(script("identity").output.split()) == 2
    options = ("--nodes", "3", "--writes", "2", "--quiet-seconds", "1", "--kills", "0")
    simulated = script("simulate", *options)
    assert simulated.output.startswith("3 nodes, ")


@pytest.mark.parametrize("name", DJANGO_COMMANDS)
def test_management_command_help_shows_gossipnode_usage(
    name: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit) as end:
        main([name, "--help"])
    assert end.value.code == 0
    assert capsys.readouterr().out.startswith(f"usage: gossipnode {name} ")


@pytest.mark.parametrize(
    "arguments", [["run", "--nowhere"], ["export"], ["simulate", "--nodes", "x"]]
)
def test_invalid_option_prints_one_line_error(
    arguments: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(arguments) == 2
    output, errors = capsys.readouterr()
    assert output == ""
    assert len(errors.splitlines()) == 1


@pytest.mark.slow
def test_invalid_setting_prints_one_line_error(script: Script) -> None:
    wrong = Script("", script.directory, PORT="x")("run")
    assert (wrong.code, len(wrong.errors.splitlines())) == (1, 1)
