"""What every pytest run loads where the package is installed."""

import os
import subprocess
import sys
import tomllib
from importlib.metadata import EntryPoint

import pytest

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


@pytest.mark.parametrize("package", ["gossip", "gossipnode"])
def test_pytest_does_not_warn_if_the_site_was_loaded_first(package: str) -> None:
    """It marks all packages of a plugin's distribution, as `-p` does with this one."""
    arguments = [
        "-p",
        package,
        "-c",
        os.devnull,
        "-W",
        "error",
        "--co",
        "--noconftest",
        "-p",
        "no:cacheprovider",
        "tests/vectors",
    ]
    ended = subprocess.run(
        [sys.executable, "-c", f"import {package}, pytest; pytest.main({arguments})"],
        cwd=ROOT,
        env={"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert "no tests collected" in ended.stdout, ended.stderr
    assert "cannot be rewritten" not in ended.stdout + ended.stderr
