"""`gossipnode get`, `set`, `delete` and `list` in a script."""

import json
from pathlib import Path

import pytest

from tests.support.clients.cli_process import Ended, Script
from tests.support.network.closed_port import CLOSED
from tests.support.nodes.node_process import NodeProcess

pytestmark = [pytest.mark.quick, pytest.mark.slow]


@pytest.mark.parametrize("text", ["", '{"a": 1.10}', "$(id) `id` ü\n\x1b"])
def test_get_prints_string_exactly_as_set(script: Script, node: NodeProcess, text: str) -> None:
    assert script("set", "text", "--string", "--", text) == Ended(0, "")
    assert node.client.read("text").json["data"] == text
    assert script("get", "text") == Ended(0, f"{text}\n")


def test_set_reads_value_from_stdin(script: Script) -> None:
    assert script("set", "long", given="x" * 131_000).code == 0
    assert len(script("get", "long").output) == 131_001
    for text in ("{", "[" * 100_000):
        done = script("set", "long", "--parse", given=text)
        assert (done.code, done.output) == (2, "")
        assert done.errors.startswith("gossipnode: The value is not JSON: ")


@pytest.mark.parametrize("value", ["-1", "-0.5", "-----BEGIN KEY-----"])
def test_error_for_value_starting_with_dash_suggests_double_dash(
    script: Script, value: str
) -> None:
    done = script("set", "minus", value)
    assert done.code == 2
    assert "`gossipnode set KEY --parse -- -1`" in done.errors
    assert script("set", "minus", "--string", "--", value) == Ended(0, "")
    assert script("get", "minus").output == f"{value}\n"


def test_json_output_includes_all_entry_fields(script: Script) -> None:
    written = script("set", "entry", "--parse", '{"a": [1, null]}', "--ttl", "60", "--json")
    entry = json.loads(written.output)
    assert list(entry) == ["key", "value", "version", "expiresAt"]
    assert json.loads(script("list", "entry", "--json").output) == entry
    assert json.loads(script("get", "entry", "--json").output) == entry
    assert script("get", "entry", "--version").output == f"{entry['version']}\n"
    printed = json.loads(script("get", "entry", "--version", "--json").output)
    assert printed == entry["version"]
    assert script("get", "entry").output == '{"a":[1,null]}\n'


def test_list_prints_one_line_per_key(script: Script) -> None:
    for key, value in (("list/b", "two\nlines"), ("list/a", "1"), ("list/\t", "tab")):
        script("set", key, value, "--string")
    assert script("list", "list/").output.splitlines() == [
        "list/\\u0009\ttab",
        "list/a\t1",
        "list/b\ttwo\\u000alines",
    ]
    assert script("list", "nothing/") == Ended(0, "")


def test_url_option_is_accepted_before_subcommand(script: Script, tmp_path: Path) -> None:
    away = Script(f"http://127.0.0.1:{CLOSED}", tmp_path)
    script("set", "named", "here")
    assert away("--url", script.environment["GOSSIP_URL"], "get", "named") == Ended(0, "here\n")


def test_errors_print_one_line_with_specific_exit_code(script: Script, tmp_path: Path) -> None:
    version = json.loads(script("set", "codes", "1", "--parse", "--json").output)["version"]
    away = Script(f"http://127.0.0.1:{CLOSED}", tmp_path)
    for done, code, line in (
        (script("get", "missing"), 3, "Key 'missing' not found"),
        (script("delete", "missing"), 3, "Key 'missing' not found"),
        (script("set", "codes", "2", "--parse", "--if-absent"), 4, "'codes' has a value"),
        (
            script("set", "codes", "2", "--parse", "--if-version", "1"),
            4,
            "'codes' does not have the",
        ),
        (script("delete", "codes", "--if-version", "1"), 4, "'codes' does not have the"),
        (
            away("get", "codes"),
            5,
            f"The client cannot reach http://127.0.0.1:{CLOSED}: Connection refused.",
        ),
        (
            script("get", "codes", "--url", "localhost"),
            2,
            "'localhost' can't be used as a node's URL",
        ),
        (script("set", "k" * 513, "1", "--parse"), 2, "A key must have 1 to 512 bytes, not 513"),
    ):
        assert (done.code, done.output) == (code, "")
        [error] = done.errors.splitlines()
        assert error.startswith(f"gossipnode: {line}")
    assert script("set", "codes", "2", "--parse", "--if-version", str(version)) == Ended(0, "")
    assert script("delete", "codes") == Ended(0, "")


def test_unreachable_error_in_django_project_suggests_manage_py_shell(tmp_path):
    away = Script(f"http://127.0.0.1:{CLOSED}", tmp_path)
    assert "manage.py shell" not in away("get", "key").errors
    (tmp_path / "manage.py").touch()
    assert "manage.py shell" in away("get", "key").errors


def test_delete_prefix_supports_dry_run_and_rejects_empty_prefix(script: Script) -> None:
    for key in ("tree", "tree/a", "tree/b"):
        script("set", key, "1", "--parse")
    listed = script("delete", "--prefix", "tree/", "--dry-run")
    assert listed == (0, "tree/a\ntree/b\n", "gossipnode: would delete 2 keys\n")
    for options in (("--prefix", ""), ("tree", "--dry-run"), ("--prefix", "t", "--if-version=1")):
        assert script("delete", *options).code == 2
    assert script("delete", "--prefix", "tree/") == (0, "", "gossipnode: deleted 2 keys\n")
    assert script("list", "tree").output == "tree\t1\n"
