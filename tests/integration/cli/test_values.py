"""`set`, `send` and `ask` refuse a value or a URL that is probably a mistake in a script."""

import pytest

from gossipnode.client import BadRequest, Client
from tests.support.clients.cli_process import Ended, Script, on_terminal
from tests.support.nodes.shared_node import url

pytestmark = [pytest.mark.quick, pytest.mark.slow]


@pytest.mark.parametrize(
    ("arguments", "given", "advice"),
    [
        (["false"], "", "Add --parse"),
        (["False"], "", "Use lowercase"),
        (["50"], "", "--string"),
        (["9" * 5_000], "", "--string"),
        ([], '{"pool": 2}\n', "--parse"),
        ([""], "", "check that it is set"),
        (["--parse", ""], "", "check that it is set"),
        ([], "\n", "check that it is set"),
        ([], "", "standard input is empty"),
        (["--string"], "", "standard input is empty"),
        (["-"], "piped", "omit VALUE"),
        (["--parse", "-"], "1", "omit VALUE"),
        (["1", "--parse", "--string"], "", "not both"),
    ],
)
def test_ambiguous_or_missing_value_is_refused(script, node, arguments, given, advice):
    node.client.set("slip", "kept")
    for command in "set", "send", "ask":
        ended = script(command, "slip", *arguments, given=given)
        [line] = ended.errors.splitlines()
        assert ended.code == 2
        assert advice in line
    assert node.client.data("slip") == {"slip": "kept"}


@pytest.mark.parametrize("text", ["false alarm", "007", "1.2.3", '"quoted"', "{", "NaN"])
def test_plain_text_needs_no_option(script, node, text):
    assert script("set", "plain", text) == Ended(0, "")
    assert node.client.data("plain") == {"plain": text}


@pytest.mark.parametrize(
    ("arguments", "value"),
    [(["--parse", "false"], False), *((["--string", text], text) for text in ("1.10", "", "-"))],
)
def test_option_chooses_type_of_value(script, node, arguments, value):
    assert script("set", "chosen", *arguments) == Ended(0, "")
    assert node.client.data("chosen") == {"chosen": value}
    with Client(url(node)) as client, client.listen("chosen") as messages:
        assert script("send", "chosen", *arguments) == Ended(0, "")
        assert next(messages).value == value


def test_send_on_terminal_refuses_missing_value_without_waiting(script):
    ended = on_terminal(script.environment, "send", "topic")
    assert ended.code == 2
    assert "VALUE is missing" in ended.output


@pytest.mark.parametrize(
    "command",
    ["get k", "set k v", "delete k", "list", "watch", "wait k", "send t v", "ask t v", "listen",
     "members", "health", "tag", "forget m"],
)  # fmt: skip
def test_empty_url_is_refused(script, tmp_path, command):
    words = command.split()
    for ended, name in (
        (script(*words, "--url", ""), "--url"),
        (script("--url", "", *words), "--url"),
        (Script("", tmp_path)(*words), "GOSSIP_URL"),
    ):
        assert ended.code == 2
        assert f"{name} is empty" in ended.errors


@pytest.mark.parametrize("empty", ["", []])
def test_client_refuses_empty_url(empty):
    with pytest.raises(BadRequest, match="URL is empty"):
        Client(empty)
