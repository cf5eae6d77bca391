"""Control characters from a node have no effect on a terminal."""

import json

import pytest

from gossipnode.cli.exit_codes import Failure
from gossipnode.cli.output import as_json, in_line, parsed
from tests.support.child_process import checkout_environment
from tests.support.clients.cli_process import Script, on_terminal
from tests.support.nodes.node_process import NodeProcess
from tests.support.nodes.shared_node import url

HOSTILE = "\x1b[31m\x1b]0;title\x07\u009b2J\x7f[bold]b[/bold] :smile: \u202etxt\u2028"

OBEYED = ("\x1b[31m", "\x1b]0;", "\x07", "\u009b", "\x7f", "\u202e")


@pytest.mark.parametrize("text", [HOSTILE, "\n\t\r", "\ud800", "\ufeff"])
def test_control_characters_are_printed_as_escapes(text: str) -> None:
    assert in_line(text).isprintable()
    assert as_json({text: text}).isprintable()
    assert json.loads(as_json(text)) == text


def test_printable_unicode_is_not_escaped() -> None:
    assert in_line("[red] ü 𝄞 שלום") == "[red] ü 𝄞 שלום"
    assert as_json(["ü"]) == '["ü"]'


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


def test_parse_keeps_exact_value() -> None:
    assert parsed('{"a": 1.5, "b": "9007199254740993"}') == {"a": 1.5, "b": "9007199254740993"}


@pytest.mark.parametrize(
    "text", ['{"a": NaN, "a": 1}', '"\udc80"', "1e999", "9" * 400, "1.000000000000000001"]
)
def test_parse_rejects_values_that_nodes_cannot_store(text: str) -> None:
    with pytest.raises(Failure):
        parsed(text)
