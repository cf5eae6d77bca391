"""Tests the errors for arguments that `rungossip` doesn't accept."""

import pytest

from gossip.management.commands.rungossip import Command


def error_for(arguments: str, capsys: pytest.CaptureFixture[str]) -> str:
    with pytest.raises(SystemExit) as ended:
        Command().run_from_argv(["manage.py", "rungossip", *arguments.split()])
    assert ended.value.code == 2
    return capsys.readouterr().err


@pytest.mark.parametrize(
    "arguments", ["3002", "0.0.0.0:3002", "--port 3002", "--port=3002", "-p 3002", "--host ::"]
)
def test_port_argument_error_says_to_set_port_variable(arguments, capsys):
    error = error_for(arguments, capsys)
    assert f"unrecognized arguments: {arguments}. " in error
    assert "set the environment variable PORT" in error


def test_other_unknown_argument_gets_no_advice_about_port(capsys):
    assert error_for("--noreload", capsys).endswith("unrecognized arguments: --noreload\n")
