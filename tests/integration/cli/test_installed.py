"""The installed command, as root uses it with a real node."""

import os
import pwd
import sys

import pytest

from gossip.utils.socket_owner import can_identify_users
from gossipnode.cli.exit_codes import ExitCode
from tests.support.child_process import checkout_environment, run_command
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess

pytestmark = [
    pytest.mark.quick,
    pytest.mark.skipif(not can_identify_users(), reason="NOT TESTED: needs sock_diag"),
]

TOKEN = "the-token-of-root"
ME = pwd.getpwuid(os.geteuid()).pw_name
AS_INSTALLED = """
import pathlib, sys
from gossipnode.cli import connection, installed, main
from gossipnode.installer import node_env

connection.IS_INSTALLED, installed.USER, node_env.SETTINGS = True, sys.argv[1], pathlib.Path("env")
sys.exit(main.main(sys.argv[2:]))
"""


@pytest.mark.slow
def test_root_uses_real_node_and_exec_program_has_no_token(tmp_path):
    def command(*arguments, status=0):
        words = [sys.executable, "-c", AS_INSTALLED, ME, *arguments]
        return run_command(words, cwd=tmp_path, env=checkout_environment(), status=status)

    settings = {"GOSSIP_API_TOKENS": TOKEN}
    with NodeProcess(free_port(), tmp_path / "node", settings=settings) as node:
        (tmp_path / "env").write_text(f"PORT={node.port}\nGOSSIP_API_TOKENS={TOKEN}\n")
        command("set", "a", "b")
        assert f":{node.port}" in command("export", "keys.jsonl").stderr
        command("import", "keys.jsonl")
        variables = command("watch", "a", "--current", "--once", "--exec", "env").stdout
        assert "PATH=" in variables
        assert TOKEN not in variables
    assert "isn't listening" in command("get", "a", status=ExitCode.UNREACHABLE).stderr
