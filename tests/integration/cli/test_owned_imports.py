"""Tests that local, `--url` and dry-run imports all treat another node's keys the same way."""

import json

import pytest

from tests.support.clients.cli_process import Script
from tests.support.network.ports import free_port
from tests.support.nodes.cluster import with_key
from tests.support.nodes.node_process import NodeProcess
from tests.support.nodes.shared_node import url

pytestmark = [pytest.mark.quick, pytest.mark.slow]

KEY = f"@0x{'ab' * 32}/status"
UNSIGNED = json.dumps(
    [
        {"format": "gossipnode-state", "release": 1},
        {"key": KEY, "value": "edited", "version": 5},
        {"key": "plain", "value": 1, "version": 5},
        {"entries": 2},
    ]
)


@pytest.fixture(scope="module")
def strict(tmp_path_factory):
    directory = tmp_path_factory.mktemp("strict")
    settings = with_key(directory)
    with NodeProcess(free_port(), directory / "node", settings=settings) as node:
        yield node


@pytest.fixture
def local(strict, tmp_path):
    return Script("", tmp_path, GOSSIP_DATA_DIR=str(tmp_path / "local"), **strict.settings)


@pytest.mark.parametrize("dry", [[], ["--dry-run"]])
def test_import_rejects_node_owned_key_without_signature_of_owner(strict, local, dry):
    for way in ([], ["--url", url(strict)]):
        done = local("import", "-", *way, *dry, given=UNSIGNED)
        assert done.code != 0
        assert f"{KEY!r} lacks the signature of its owner" in done.errors
    assert strict.client.data(KEY) == {}
    assert "value" not in local("export", "-").output


def test_local_import_accepts_node_owned_key_signed_by_owner(strict, local):
    own = Script("", local.directory, GOSSIP_DATA_DIR=str(strict.data_dir))
    key = f"@{own('identity').output.split()[0]}/status"
    assert local("--url", url(strict), "set", key, "signed", "--ttl", "600").code == 0
    export = local("export", "-", "--url", url(strict)).output
    assert "1 were newer" in local("import", "-", "--prefix", key, given=export).errors


def test_restore_dry_run_skips_keys_owned_by_other_nodes(strict, local):
    for way in ([], ["--url", url(strict)]):
        done = local("import", "-", "--restore", "--dry-run", *way, given=UNSIGNED)
        assert done.output == "plain\n"
        assert "only their own node" in done.errors


def test_dry_run_sends_no_writes_and_includes_keys_owned_by_target_node(strict, local):
    own = f"@{strict.client.node_id()}/new"
    before = strict.client.stats()["writesRefused"]
    asked = ("import", "-", "--dry-run", "--url", url(strict))
    done = local(*asked, given=json.dumps({own: 1, KEY: 1, "plain": 1}))
    assert (done.code, done.output) == (0, f"{own}\nplain\n")
    assert local(*asked, given=UNSIGNED).code == 6
    assert strict.client.stats()["writesRefused"] == before


@pytest.mark.parametrize("how", [[], ["--restore"]])
def test_dry_run_accepts_unsigned_key_if_signatures_are_not_required(node, script, how):
    asked = ("import", "-", "--dry-run", *how, "--url", url(node))
    done = script(*asked, given=UNSIGNED)
    assert (done.code, done.output) == (0, f"{KEY}\nplain\n")
    assert "2 copies were asked for" in script(*asked, "--copies", "2", given=UNSIGNED).errors
    assert node.client.data() == {}
