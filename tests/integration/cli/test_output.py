"""How `gossipnode` prints a real node's long listings and control characters."""

import json
import socket
import sys

import pytest

from gossipnode.client import Client, Write
from gossipnode.client.endpoints import PAGE
from tests.support.child_process import checkout_environment, run_command
from tests.support.clients.cli_process import COMMAND, Script, on_terminal
from tests.support.nodes.node_process import NodeProcess
from tests.support.nodes.shared_node import url

pytestmark = pytest.mark.quick


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="needs Unix sockets of type SOCK_SEQPACKET")
@pytest.mark.parametrize("options", [[], ["--json"]])
def test_listing_needs_few_writes_even_with_pythonunbuffered(script, node, options):
    keys = [f"few-writes/{number:02}" for number in range(20)]
    with Client(url(node)) as client:
        client.batch([Write(key, 1) for key in keys])
    # This type of socket delivers each write separately.
    reader, writer = socket.socketpair(type=socket.SOCK_SEQPACKET)
    with reader, writer:
        environment = script.environment | {"PYTHONUNBUFFERED": "1"}
        run_command([*COMMAND, "list", "few-writes/", *options], env=environment, stdout=writer)
        assert reader.recv(65_536).count(b"\n") == len(keys)


@pytest.mark.slow
def test_listing_of_several_pages_has_every_line_in_order(script, node):
    keys = [f"pages/{number:04}" for number in range(PAGE + 2)]
    with Client(url(node)) as client:
        for part in keys[:PAGE], keys[PAGE:]:
            client.batch([Write(key, ["ü", 0.5]) for key in part])
    expected = "".join(f'{key}\t["ü",0.5]\n' for key in keys)
    assert script("list", "pages/") == (0, expected, "")
    assert on_terminal(script.environment, "list", "pages/").output.replace("\r", "") == expected
    lines = script("list", "pages/", "--json").output.splitlines()
    assert [json.loads(line)["key"] for line in lines] == keys
    environment = script.environment | {"PYTHONIOENCODING": "ascii"}
    in_ascii = run_command([*COMMAND, "list", "pages/"], env=environment).stdout
    assert in_ascii == expected.replace("ü", r"\xfc")


HOSTILE = "\x1b[31m\x1b]0;title\x07\u009b2J\x7f[bold]b[/bold] :smile: \u202etxt\u2028"

OBEYED = ("\x1b[31m", "\x1b]0;", "\x07", "\u009b", "\x7f", "\u202e")


@pytest.mark.slow
def test_commands_escape_control_characters_on_terminal(
    node: NodeProcess,
) -> None:
    key = f"hostile/{HOSTILE}"
    node.client.set(key, HOSTILE)
    asked = checkout_environment(GOSSIP_URL=url(node))
    for arguments in (
        ["list", "hostile/"],
        ["list", "hostile/", "--json"],
        ["get", key],
        ["get", key, "--json"],
        ["get", f"{key}?"],
        ["watch", "hostile/", "--current", "--once"],
        ["wait", key],
        ["wait", f"{key}?", "--timeout", "0.1"],
        ["watch", "--exec", HOSTILE],
        [HOSTILE],
    ):
        shown = on_terminal(asked, *arguments).output
        assert "[bold]b[/bold]" in shown.replace("\r\n", "").replace(" ", "")
        assert [control for control in OBEYED if control in shown] == []


@pytest.mark.slow
def test_exports_and_file_errors_are_escaped_on_terminal_but_not_in_pipe(node, tmp_path):
    node.client.set(f"exported/{HOSTILE}", HOSTILE)
    local = Script("", tmp_path, GOSSIP_DATA_DIR=str(node.data_dir))
    named = str(tmp_path / HOSTILE.replace("/", ""))
    for arguments in (
        ["export", "-"],
        ["export", "/dev/stdout", "--url", url(node)],
        ["import", named, "--dry-run"],
    ):
        shown = on_terminal(local.environment | {"DJANGO_COLORS": "nocolor"}, *arguments).output
        assert "\\u009b2J" in shown
        assert [control for control in OBEYED if control in shown] == []
    assert "\u009b2J" in local("export", "-").output


@pytest.mark.slow
@pytest.mark.parametrize("command", [["set"], ["send"], ["ask", "--wait", "0.1"]])
def test_parse_refuses_repeated_name(script: Script, command: list[str]) -> None:
    ended = script(*command, "changed", "--parse", '{"a": 1, "a": 2}')
    assert ended.code == 2
    assert "'a' twice" in ended.errors
