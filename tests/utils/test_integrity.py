import subprocess
import sys

import pytest

from tests.support.node_process import ROOT


@pytest.mark.parametrize("imported", ["gossipnode.client", "gossipnode.cli.main", "gossip.apps"])
def test_import_fails_if_another_package_overwrote_gossip(imported: str) -> None:
    overwritten = f"import gossip; del gossip.embed; import {imported}"
    command = [sys.executable, "-c", overwritten]
    ended = subprocess.run(command, check=False, cwd=ROOT, capture_output=True, text=True)
    assert ended.returncode == 1
    last = ended.stderr.strip().splitlines()[-1]
    assert last.startswith("ImportError: another package called gossip was installed over")
