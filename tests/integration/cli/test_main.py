"""The command `gossipnode` as a whole: start, help, errors and completion."""

import re
import tomllib
from importlib import import_module
from pathlib import Path

import pytest

from gossip import __version__
from gossipnode.cli.django_commands import DJANGO_COMMANDS
from gossipnode.cli.main import COMMANDS, main
from tests.support.child_process import ROOT, checkout_environment, run_command, run_python
from tests.support.clients.cli_process import COMMAND, Ended, Script
from tests.support.nodes.node_process import NodeProcess

pytestmark = pytest.mark.quick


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
    assert {"argcomplete", "rich"} & loaded(script, "get", "quick") == set()


@pytest.mark.parametrize(
    ("words", "value"),
    [
        (["mixed", "--string", "a"], "a"),
        (["--ttl", "60", "mixed", "--parse", "--", "-1"], -1),
        (["--", "mixed", "--"], "--"),
        (["mixed", "--", "--json"], "--json"),
        (["mixed", "@file"], "@file"),
    ],
)
@pytest.mark.slow
def test_options_and_dashes_may_come_between_arguments(script, node, words, value):
    assert script("set", *words) == Ended(0, "")
    assert node.client.data("mixed") == {"mixed": value}


@pytest.mark.slow
def test_value_of_option_may_begin_with_dash(script):
    ended = script("members", "--tag", "-x")
    assert "name must consist of" in ended.errors
    assert ended == script("members", "--tag=-x")


@pytest.mark.parametrize(
    "arguments",
    [
        ["get", "a", "--tokn", "secret"],
        ["get", "a", "--tokn=secret"],
        ["--tokn", "secret", "get", "a"],
        ["get", "a", "-tsecret"],
        ["get", "--token", "-secret"],
    ],
)
def test_usage_error_does_not_show_token(capsys, arguments):
    assert main(arguments) == 2
    assert "secret" not in capsys.readouterr().err


def test_pyproject_script_entry_point_is_main() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    module, _, name = project["scripts"]["gossipnode"].partition(":")
    assert getattr(import_module(module), name) is main


@pytest.mark.slow
def test_help_and_version_are_printed(script: Script) -> None:
    assert script("--version") == Ended(0, f"{__version__}\n")
    assert script().output == script("--help").output
    assert script("get", "-h").output.startswith("usage: gossipnode get ")


@pytest.mark.parametrize("columns", ["60", "200"])
def test_help_shows_untruncated_summary_for_each_command(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, columns: str
) -> None:
    monkeypatch.setenv("COLUMNS", columns)
    assert main([]) == 0
    listed = capsys.readouterr().out.partition("  COMMAND\n")[2]
    summaries = [" ".join(each.split()) for each in re.split(r"(?m)^    \w+", listed)[1:]]
    assert len(summaries) == len(COMMANDS | DJANGO_COMMANDS)
    assert [each for each in summaries if not re.fullmatch(r"[A-Z][^.;:]+\.", each)] == []


@pytest.mark.parametrize(
    ("arguments", "line"),
    [
        (["nothing"], "argument COMMAND: invalid choice: 'nothing'"),
        (["get"], "the following arguments are required: KEY"),
        (["get", "a", "b"], "Too many arguments: b. "),
        (["health", "b"], "Too many arguments: b. "),
        (["get", "a", "--js"], "No such option: --js. Did you mean --json?"),
        (["set", "a", "-hello there"], "No such option: -h"),
        (["get", "a", "--url"], "argument --url: expected one argument"),
        (["wait", "a", "--timeout", "-1"], "--timeout must be at least 0"),
        (["get", "--nothing"], "No such option: --nothing"),
        (["set", "a", "b", "--ttl", "x"], "argument --ttl: "),
        (["set", "a", "b", "--if-version", "-1"], "argument --if-version: "),
        (["set", "a", "b", "--if-absent", "--if-version", "1"], "Use either --if-absent or "),
        (["members", "--status", "x"], "argument --status: invalid choice: 'x'"),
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
        ("gossipnode token --rea", ["--read"]),
        ("gossipnode grant --rea", ["--read"]),
        *(
            (f"gossipnode {name} --", ["--help"])
            for name in ("backup", "key", "keys", "revoke", "identity")
        ),
        *((f"gossipnode {name} ident", []) for name in ("token", "backup", "grant", "key")),
        ("gossipnode get complete/", ["complete/a", "complete/b"]),
        ("gossipnode get --url URL complete/", ["complete/a", "complete/b"]),
        ("gossipnode --url URL wait complete/", ["complete/a", "complete/b"]),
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
    url, output = script.environment["GOSSIP_URL"], script.directory / "offered"
    line = typed.replace("URL", url)
    asked = checkout_environment(
        GOSSIP_URL="" if "URL" in typed else url,
        _ARGCOMPLETE="1",
        _ARGCOMPLETE_STDOUT_FILENAME=str(output),
        COMP_LINE=line,
        COMP_POINT=str(len(line)),
    )
    run_python("-m", "gossipnode", env=asked)
    assert output.read_text().split() == offered
