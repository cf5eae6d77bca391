"""`gossipnode` with a node that requires a token, and the commands that manage its tokens."""

import json
from pathlib import Path

import pytest

from gossipnode.cli.exit_codes import ExitCode
from tests.support.clients.cli_process import Script
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess
from tests.support.nodes.shared_node import url
from tests.support.waiting import eventually

pytestmark = pytest.mark.quick


@pytest.mark.slow
def test_token_is_read_from_option_or_environment(tmp_path: Path) -> None:
    with NodeProcess(
        free_port(), tmp_path / "node", settings={"GOSSIP_API_TOKENS": "secret"}
    ) as node:
        stranger = Script(url(node), tmp_path)
        refused = stranger("set", "key", "1", "--string")
        assert refused.code == 6
        assert refused.errors.startswith("gossipnode: Writing needs a bearer token")
        assert stranger("set", "key", "1", "--string", "--token", "secret").code == 0
        assert Script(url(node), tmp_path, GOSSIP_TOKEN="secret")("delete", "key").code == 0


@pytest.mark.slow
def test_running_node_follows_grant_and_revoke(tmp_path):
    (file := tmp_path / "tokens.toml").touch()
    settings = {"GOSSIP_TOKENS_FILE": str(file)}
    with NodeProcess(free_port(), tmp_path / "node", settings=settings) as node:
        root = Script("", tmp_path, **settings)
        token = root("grant", "shop", "--write", "shop/").output.strip()
        shop = Script(url(node), tmp_path, GOSSIP_TOKEN=token)
        eventually(lambda: shop("set", "shop/a", "b").code == 0)
        assert "lacks the right" in shop("set", "other", "b").errors
        root("revoke", "shop")
        eventually(lambda: "isn't one of them" in shop("get", "shop/a").errors)


@pytest.mark.slow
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
