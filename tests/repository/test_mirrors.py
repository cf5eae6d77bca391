"""`tests/gossip/` and `tests/gossipnode/` mirror their packages, and never shadow them."""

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


def is_named_after_source(test: Path) -> bool:
    folder = ROOT / test.parent.relative_to(ROOT / "tests")
    modules = [module.stem for module in folder.glob("*.py")]
    packages = [file.parent.name for file in folder.glob("*/__init__.py")]
    names = [folder.name, *modules, *packages] if modules else []
    return any(f"{test.stem}_".startswith(f"test_{name}_") for name in names)


@pytest.mark.parametrize("package", ["gossip", "gossipnode"])
def test_each_test_file_is_named_after_module_or_package(package):
    tests = sorted((ROOT / "tests" / package).rglob("test_*.py"))
    misnamed = [str(test.relative_to(ROOT)) for test in tests if not is_named_after_source(test)]
    assert misnamed == [], "Name the file test_<module>.py or test_<module>_<subject>.py."
