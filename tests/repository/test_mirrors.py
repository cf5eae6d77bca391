"""`tests/gossip/` and `tests/gossipnode/` never shadow the packages that they mirror."""

from importlib import import_module
from pathlib import Path

import pytest

from tests.support.child_process import ROOT, clean_environment, run_python


@pytest.mark.parametrize("package", ["gossip", "gossipnode"])
def test_real_package_is_imported_even_if_tests_directory_comes_first(package):
    # Python prefers a package with an `__init__.py` to a directory without one, in any order.
    real = ROOT / package / "__init__.py"
    assert Path(import_module(package).__file__).resolve() == real
    env = clean_environment(PYTHONPATH=f"{ROOT / 'tests'}:{ROOT}")
    code = f"import {package}; print({package}.__file__)"
    assert run_python("-c", code, cwd=ROOT / "tests", env=env).stdout.strip() == str(real)
