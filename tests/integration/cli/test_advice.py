"""The command's errors say what to do, and `health` shows remedies on a terminal."""

import os
import pty
import re
import select
from subprocess import PIPE

import pytest

from gossip.texts.health_advice import explain_reason, explain_status
from gossip.texts.http_errors import REASONS
from gossipnode.cli.main import main
from tests.support.child_process import running_process
from tests.support.clients.cli_process import COMMAND, WITHIN, Ended, Script, on_terminal
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess, started
from tests.support.nodes.shared_node import url
from tests.support.waiting import eventually

pytestmark = [pytest.mark.quick, pytest.mark.slow]


def unwrapped(text):
    return " ".join(text.split())


def type_after_prompt(script, text, *arguments):
    """Run the command with a terminal as its input, and type once it has printed something."""
    keyboard, side = pty.openpty()
    command = [*COMMAND, *arguments]
    with running_process(command, env=script.environment, stdin=side, stderr=PIPE) as process:
        try:
            assert select.select([process.stderr], [], [], WITHIN)[0], "The command is silent."
            os.write(keyboard, f"{text}\n\x04".encode())
            errors = process.communicate(timeout=WITHIN)[1]
        finally:
            os.close(keyboard)
            os.close(side)
    return Ended(process.returncode, "", errors)


@pytest.mark.parametrize("key", ["typed", "typed=hello"])
def test_set_says_that_it_reads_from_terminal(script, node, key):
    ended = type_after_prompt(script, "text", "set", key)
    assert (ended.code, node.client.data(key)[key]) == (0, "text\n")
    assert "Reading the value from the terminal" in ended.errors
    assert ("set KEY VALUE" in ended.errors) == ("=" in key)


def test_import_says_that_it_reads_from_terminal(script, node):
    ended = type_after_prompt(script, '{"pasted": 1}', "import", "-", "--url", url(node))
    assert (ended.code, node.client.data("pasted")) == (0, {"pasted": 1})
    assert "from the terminal" in ended.errors


def test_set_shows_usage_for_key_with_equals_sign_only_without_value(script, node):
    ended = script("set", "equals/a=b")
    assert (ended.code, ended.output) == (2, "")
    assert "set KEY VALUE" in ended.errors
    assert script("set", "equals/c=d", given="piped") == Ended(0, "")
    assert script("set", "equals/e=f", "", "--string") == Ended(0, "")
    assert node.client.data("equals/") == {
        "equals/c=d": "piped",
        "equals/e=f": "",
    }


def test_error_line_ends_with_hint_from_node(script):
    ended = script("set", "hinted", "x", "--copies", "9")
    assert ended.code == 5
    assert re.fullmatch(
        rf"gossipnode: .*[^.]\. {re.escape(REASONS['copies'].hint)}\n", ended.errors
    )


@pytest.mark.parametrize(
    ("arguments", "advice"),
    [
        (["put", "a", "b"], "Run `gossipnode --help`"),
        (["set", "a", "Back", "soon"], "Put quotes around"),
        (["get"], "Run `gossipnode get --help`"),
        (["set", "a", "--parse", "{on: true}"], "double quotes"),
        (["set", "a", "b", "--ttl", "5m"], "seconds without a unit, such as 300"),
        (["tag", "a", "b", "--ttl", "5m"], "seconds without a unit, such as 300"),
        (["wait", "a", "--timeout", "5m"], "seconds without a unit, such as 300"),
        (["watch", "a", "--debounce", "1s"], "seconds without a unit, such as 300"),
        (["ask", "a", "b", "--wait", "5s"], "seconds without a unit, such as 300"),
        (["set", "a", "b", "--if-version", "5m"], "Run `gossipnode set --help`"),
        (["set", "a", "b", "--if-version", "5m"], "'5m'"),
        (["set", "a", "b", "--if-version", ""], "''"),
        (["delete", "a", "--if-version", ""], "''"),
        (["get", "a", "--url", "ws://localhost:3001/ws"], "Use the node's HTTP address"),
    ],
)
def test_usage_error_says_what_to_do(capsys, arguments, advice):
    assert main(arguments) == 2
    assert advice in capsys.readouterr().err


@pytest.mark.parametrize(
    ("arguments", "code"), [(["get", "a"], 3), (["set", "a", "b"], 1), (["list"], 2)]
)
def test_error_says_to_remove_api_path_from_url(node, tmp_path, arguments, code):
    ended = Script(f"{url(node)}/gossip/data", tmp_path)(*arguments)
    assert ended.code == code
    assert "URL ends with /gossip/data, which" in ended.errors
    assert "remove that part from the URL" in ended.errors


def test_health_explains_isolation_only_on_terminal(script):
    assert script("health") == Ended(4, "isolated: 0 of 0 other members active\n")
    shown = on_terminal(script.environment, "health")
    assert shown.code == 4
    assert explain_status("isolated").advice in unwrapped(shown.output)
    assert len(on_terminal(script.environment, "health", "--json").output.splitlines()) == 1


def test_health_shows_remedy_for_each_reason_only_on_terminal(tmp_path):
    settings = {"GOSSIP_BOOTSTRAP_PEERS": f"ws://127.0.0.1:{free_port()}/ws"}
    node = NodeProcess(free_port(), tmp_path / "node", settings=settings)
    script = Script(url(node), tmp_path)
    with started(node):
        eventually(lambda: "\nbootstrap: " in script("health").output)
        piped, shown = script("health").output, on_terminal(script.environment, "health").output
    advice = explain_reason("bootstrap").advice
    assert advice in unwrapped(shown)
    assert advice not in unwrapped(piped)
