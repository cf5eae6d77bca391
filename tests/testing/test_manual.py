"""The examples of docs/django/testing.md and state.md, run as a reader would run them."""

import doctest
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from gossip.testing import memory_node
from tests.support.manual import ROOT

FILES = re.compile(r"^```python\n# (\S+\.py)\n(.*?)^```$", re.MULTILINE | re.DOTALL)


@pytest.mark.parametrize(
    ("options", "count"),
    [("-p pytest_django.plugin --ds shop", 4), ("test_tills.py", 2)],
    ids=["in a site", "without pytest-django"],
)
def test_examples_in_testing_guide_pass(tmp_path: Path, options: str, count: int) -> None:
    for name, text in FILES.findall((ROOT / "docs/django/testing.md").read_text()):
        (tmp_path / name).write_text(text)
    # Create an empty config, so that pytest doesn't use this project's from a parent directory.
    (tmp_path / "pytest.ini").touch()
    (tmp_path / "shop.py").write_text('SECRET_KEY, INSTALLED_APPS = "x", ["gossip"]')
    # Load these plugins and no others, whether the package is installed or not.
    environment = {**os.environ, "PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [sys.executable, "-m", "pytest", "-p", "gossip.testing_plugin", *options.split()]
    run = subprocess.run(
        command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False
    )
    assert f"{count} passed" in run.stdout, run.stdout + run.stderr


def test_console_examples_in_state_guide_print_documented_output() -> None:
    page = (ROOT / "docs/django/state.md").read_text()
    session = "".join(re.findall(r"^```pycon\n(.*?)^```$", page, re.MULTILINE | re.DOTALL))
    # Versions are timestamps, so they differ in each run.
    session = re.sub(r"^\d{13}$", "1...", session, flags=re.MULTILINE)
    examples = doctest.DocTestParser().get_doctest(session, {}, "page", None, 0)
    with memory_node():
        result = doctest.DocTestRunner(optionflags=doctest.ELLIPSIS).run(examples)
    assert result.attempted
    assert not result.failed
