"""The pytest plugin, which every pytest run loads if gossipnode is installed."""

import os
import tomllib
from importlib.metadata import EntryPoint

import pytest

from gossip import testing_plugin
from tests.support.child_process import ROOT, run_python

LOADED = """
import sys
import pytest
import gossip.testing_plugin
print(sorted(name for name in sys.modules if name.startswith(("gossip", "django", "structlog"))))
"""


def test_pytest11_entry_point_loads_plugin() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    [(name, value)] = project["entry-points"]["pytest11"].items()
    assert EntryPoint(name, value, "pytest11").load() is testing_plugin


@pytest.mark.slow
def test_importing_plugin_does_not_import_django_or_node_modules() -> None:
    loaded = run_python("-c", LOADED)
    assert loaded.stdout == "['gossip', 'gossip.testing_plugin', 'gossip.version']\n"


@pytest.mark.slow
@pytest.mark.parametrize("package", ["gossip", "gossipnode"])
def test_no_assert_rewrite_warning_if_package_is_imported_before_pytest(package: str) -> None:
    """Every package in a pytest plugin's distribution is marked for assertion rewriting.

    This test uses `-p` to mark the package in the same way.
    """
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
        "tests/compatibility/vectors",
    ]
    program = f"import {package}, pytest; pytest.main({arguments})"
    ended = run_python("-c", program, env={"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"})
    assert "no tests collected" in ended.stdout, ended.stderr
    assert "cannot be rewritten" not in ended.stdout + ended.stderr
