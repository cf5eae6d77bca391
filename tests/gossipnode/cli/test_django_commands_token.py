"""`gossipnode token`."""

import tomllib
from hashlib import sha256

import pytest

from tests.support.child_process import checkout_environment, run_command
from tests.support.clients.cli_process import COMMAND, Script

pytestmark = pytest.mark.slow


@pytest.fixture
def command(tmp_path):
    return Script("", tmp_path)


def test_appended_token_tables_are_valid_toml_and_contain_only_hashes(command):
    made = {name: command("token", name) for name in ("shop", "web-2")}
    tokens = {name: done.errors.splitlines()[-1] for name, done in made.items()}
    text = "# a last line without its end" + "".join(done.output for done in made.values())
    rights = {right: [] for right in ("read", "write", "send", "listen", "tags")}
    assert tomllib.loads(text) == {
        name: {"sha256": sha256(token.encode()).hexdigest(), **rights}
        for name, token in tokens.items()
    }
    assert len({token for token in tokens.values() if token not in text}) == 2


def test_token_command_prints_reminder_to_save_token(command):
    notice, _token = command("token", "shop").errors.splitlines()
    assert notice.startswith("Save this token for 'shop'.")


@pytest.mark.parametrize("name", ["", "a.b]", "a\n", "x" * 65])
def test_invalid_token_name_is_rejected(command, name):
    done = command("token", name)
    assert done.code == 2
    assert done.output == ""
    assert "ASCII letters" in done.errors


def test_token_is_not_created_if_stdout_and_stderr_go_to_same_file(tmp_path):
    file = tmp_path / "tokens.toml"
    with file.open("a") as both:
        options = {"cwd": tmp_path, "env": checkout_environment(), "stdout": both, "stderr": both}
        run_command([*COMMAND, "token", "shop"], status=1, **options)
    [line] = file.read_text().splitlines()
    assert "Redirect only standard output" in line
