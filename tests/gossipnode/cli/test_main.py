"""The command `gossipnode` as a whole: start, help, errors and completion."""

import re
import tomllib
from importlib import import_module
from pathlib import Path

import pytest

from gossip import __version__
from gossipnode.cli.main import application, main
from tests.support.child_process import ROOT, checkout_environment, run_command, run_python
from tests.support.clients.cli_process import COMMAND, Ended, Script, on_terminal
from tests.support.nodes.node_process import NodeProcess


def loaded(script: Script, *arguments: str) -> set[str]:
    """Return the packages that a command loads."""
    program = (
        "import sys; from gossipnode.cli.main import main; main(sys.argv[1:])\n"
        "sys.stderr.write(' '.join({name.partition('.')[0] for name in sys.modules}))"
    )
    done = run_python("-c", program, *arguments, cwd=script.directory, env=script.environment)
    return set(done.stderr.split())


@pytest.mark.slow
def test_commands_do_not_import_unneeded_packages(script: Script, node: NodeProcess) -> None:
    node.client.set("quick", 1)
    assert {"django", "httpx2"} & loaded(script, "--version") == set()
    assert {"django", "httpx2"} & loaded(script, "get", "quick", "--json") == {"httpx2"}
    assert "httpx2" not in loaded(script, "key")
    assert {"typer", "pydantic", "click", "rich"} & loaded(script, "get", "quick") == set()


@pytest.mark.slow
@pytest.mark.parametrize("key", ["plain/a", "plain/none", "", "plain/\x1b ü", "k" * 5000])
def test_get_fast_path_gives_same_result_as_full_parser(
    script: Script, node: NodeProcess, key: str
) -> None:
    node.client.set("plain/a", {"a": [1]})
    node.client.set("plain/\x1b ü", "text")
    assert script("get", key) == script("get", "--", key)
    for url in (script.environment["GOSSIP_URL"], "", "--json"):
        assert script("get", key, "--url", url) == script("get", "--url", url, "--", key)
        assert script("get", key, f"--url={url}") == script("get", f"--url={url}", "--", key)


def test_pyproject_script_entry_point_is_main() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    module, _, name = project["scripts"]["gossipnode"].partition(":")
    assert getattr(import_module(module), name) is main


@pytest.mark.slow
def test_help_and_version_are_printed(script: Script) -> None:
    assert script("--version") == Ended(0, f"{__version__}\n")
    assert script().output == script("--help").output
    assert script("get", "-h").output.startswith("Usage: gossipnode get ")
    for command in ((), ("set",)):
        shown = on_terminal(script.environment, *command, "--help").output
        assert "─" in shown
        assert "bool" not in shown


@pytest.mark.parametrize("columns", ["60", "200"])
def test_help_shows_untruncated_summary_for_each_command(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, columns: str
) -> None:
    monkeypatch.setenv("COLUMNS", columns)
    assert main(["--help"]) == 0
    listed = capsys.readouterr().out.partition("Commands:")[2]
    summaries = [" ".join(each.split()) for each in re.split(r"\n  \w+", listed)[1:]]
    assert len(summaries) == len(application().registered_commands)
    assert [each for each in summaries if not re.fullmatch(r"[A-Z][^.;:]+\.", each)] == []


@pytest.mark.parametrize(
    ("arguments", "line"),
    [
        (["nothing"], "No such command 'nothing'."),
        (["get"], "Missing argument 'KEY'."),
        (["get", "a", "b"], "Got unexpected extra argument(s) (b)"),
        (["get", "--nothing"], "No such option: --nothing"),
        (["set", "a", "b", "--ttl", "x"], "Invalid value for '--ttl': "),
        (["set", "a", "b", "--if-version", "-1"], "Invalid value for '--if-version': "),
        (["set", "a", "b", "--if-absent", "--if-version", "1"], "Use either --if-absent or "),
        (["members", "--status", "x"], "Invalid value for '--status': 'x' is not one of "),
    ],
)
def test_invalid_arguments_print_one_line_error(
    capsys: pytest.CaptureFixture[str], arguments: list[str], line: str
) -> None:
    assert main(arguments) == 2
    output, errors = capsys.readouterr()
    assert output == ""
    assert errors.startswith(f"gossipnode: {line}")
    assert errors.count("\n") == 1


@pytest.mark.slow
def test_full_disk_on_stdout_prints_one_line_error(script: Script, node: NodeProcess) -> None:
    node.client.set("full", 1)
    with Path("/dev/full").open("w") as full:
        done = run_command([*COMMAND, "get", "full"], env=script.environment, stdout=full, status=1)
    assert done.stderr == "gossipnode: No space left on device\n"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("typed", "offered"),
    [
        ("gossipnode me", ["members"]),
        ("gossipnode get --js", ["--json"]),
        ("gossipnode run --no-w", ["--no-web"]),
        ("gossipnode get complete/", ["complete/a", "complete/b"]),
    ],
)
def test_shell_completion_offers_commands_options_and_keys(
    script: Script, node: NodeProcess, typed: str, offered: list[str]
) -> None:
    # The completion leaves out keys that a shell would not read as one word.
    for key in (
        "complete/a",
        "complete/b",
        "complete/;date",
        "complete/* x",
        "complete/\x1b",
        "other",
    ):
        node.client.set(key, 1)
    asked = checkout_environment(
        GOSSIP_URL=script.environment["GOSSIP_URL"],
        _GOSSIPNODE_COMPLETE="complete_bash",
        COMP_WORDS=typed,
        COMP_CWORD=str(len(typed.split()) - 1),
    )
    done = run_python("-m", "gossipnode", env=asked, status=None)
    assert done.stdout.split() == offered
