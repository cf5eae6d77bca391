"""A `*` in a prefix is used literally, with a hint that it isn't a wildcard."""

import pytest

from gossipnode.cli.main import main
from tests.support.clients.cli_process import Script

pytestmark = pytest.mark.quick

HINT = "isn't a wildcard"


@pytest.mark.parametrize(
    ("command", "hints"),
    [
        ("list flags/*", 1),
        ("list flags/*/on", 1),
        ("list flags/", 0),
        ("watch flags/*", 1),
        ("watch flags/* --exact", 0),
        ("watch --exact flags/*", 0),
        ("listen flags/*", 1),
        ("delete flags/* --prefix", 1),
        ("delete flags/*", 0),
        ("export - --prefix flags/*", 1),
        ("import absent.json --prefix flags/*", 1),
    ],
)
def test_hint_is_printed_only_for_prefixes(command, hints, capfd):
    # The URL is invalid, so that each command ends without waiting for a node.
    assert main([*command.split(), "--url", "ftp://localhost"]) != 0
    assert capfd.readouterr().err.count(HINT) == hints


@pytest.mark.slow
def test_star_still_matches_literal_asterisk(script):
    assert script("set", "star/*a", "1", "--string").code == 0
    listed = script("list", "star/*")
    assert (listed.code, listed.output) == (0, "star/*a\t1\n")
    assert HINT in listed.errors


@pytest.mark.slow
def test_local_export_prints_hint_once(node, tmp_path):
    local = Script("", tmp_path, GOSSIP_DATA_DIR=str(node.data_dir))
    exported = local("export", "-", "--prefix", "flags/*")
    assert (exported.code, exported.errors.count(HINT)) == (1, 1)
