"""What every pytest run loads where the package is installed."""

import subprocess
import sys
import tomllib
from importlib.metadata import EntryPoint

from gossip import testing_plugin
from tests.support.manual import ROOT

LOADED = """
import sys
import pytest
import gossip.testing_plugin
print(sorted(name for name in sys.modules if name.startswith(("gossip", "django", "structlog"))))
"""


def test_pytest_finds_the_plugin() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    [(name, value)] = project["entry-points"]["pytest11"].items()
    assert EntryPoint(name, value, "pytest11").load() is testing_plugin


def test_the_plugin_loads_no_other_module() -> None:
    loaded = subprocess.run(
        [sys.executable, "-c", LOADED], cwd=ROOT, capture_output=True, text=True, check=True
    )
    assert loaded.stdout == "['gossip', 'gossip.testing_plugin', 'gossip.version']\n"
