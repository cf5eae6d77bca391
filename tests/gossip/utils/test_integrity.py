import pytest

from tests.support.child_process import run_python


@pytest.mark.parametrize("imported", ["gossipnode.client", "gossipnode.cli.main", "gossip.apps"])
def test_import_fails_if_another_package_overwrote_gossip(imported: str) -> None:
    overwritten = f"import gossip; del gossip.embed; import {imported}"
    ended = run_python("-c", overwritten, status=1)
    last = ended.stderr.strip().splitlines()[-1]
    assert last.startswith("ImportError: An unrelated package called gossip has overwritten")
