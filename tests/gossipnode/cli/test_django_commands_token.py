"""`gossipnode token`."""

import json
import tomllib
from hashlib import sha256

import pytest

from gossipnode.cli.exit_codes import ExitCode
from tests.support.child_process import checkout_environment, run_command
from tests.support.clients.cli_process import COMMAND, Script
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess
from tests.support.nodes.shared_node import url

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


def test_generated_token_scope_is_enforced_for_import_export_and_delete(tmp_path):
    file = tmp_path / "tokens.toml"
    settings = {"GOSSIP_TOKENS_FILE": str(file)}
    made = Script("", tmp_path, **settings)("token", "shop")
    assert made.code == 0, made.errors
    file.write_text(made.output.replace("write = []", 'write = ["shop/"]'))
    with NodeProcess(free_port(), tmp_path / "node", settings=settings) as node:
        shop = Script(url(node), tmp_path, GOSSIP_TOKEN=made.errors.splitlines()[-1])
        node.client.token = made.errors.splitlines()[-1]
        for dry in (["--dry-run"], []):
            asked = ("import", "-", "--url", url(node), *dry)
            assert shop(*asked, given='{"shop/a": 1}').code == 0
            for key in ("other", f"@0x{'ab' * 32}/status"):
                done = shop(*asked, given=json.dumps({key: 1}))
                assert done.code != 0
                assert "Token 'shop' lacks the right" in done.errors
            assert node.client.data() == ({} if dry else {"shop/a": 1})
        for line in "export -", "delete --prefix s", "delete --prefix s --dry-run":
            done = shop(*line.split(), "--url", url(node))
            assert (done.code, done.output) == (ExitCode.REFUSED, "")
            assert "Use --prefix shop/." in done.errors
        assert node.client.data() == {"shop/a": 1}
