"""The output that an operator sees when `manage.py check` runs with incorrect settings."""

import subprocess
from pathlib import Path

import pytest

from tests.support.child_process import ROOT, clean_environment, run_python

pytestmark = pytest.mark.slow


def check(cwd: Path, **environ: str) -> subprocess.CompletedProcess[str]:
    env = clean_environment(**environ)
    return run_python(ROOT / "manage.py", "check", cwd=cwd, env=env, status=None)


def test_invalid_setting_exits_with_one_line_error(tmp_path: Path) -> None:
    ended = check(tmp_path, GOSSIP_FANOUT="many")
    assert ended.returncode == 1
    assert ended.stdout == ""
    assert (
        ended.stderr
        == "gossipnode: GOSSIP_FANOUT='many' is invalid. It must be an integer from 1 to 64.\n"
    )


def test_misspelled_variable_prints_warning(tmp_path: Path) -> None:
    ended = check(tmp_path, GOSSIP_FANUOT="4")
    assert ended.returncode == 0
    assert "(gossip.W001) GOSSIP_FANUOT is not a variable of this node" in ended.stderr
