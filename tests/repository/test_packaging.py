"""Checks the pinned dependencies and the package's files."""

import pytest
from packaging.utils import canonicalize_name

from tests.repository.declared_versions import PYPROJECT, ROOT, pinned, read, supported


def test_pinned_constraints_satisfy_requirements() -> None:
    versions = pinned()
    unmet = [
        str(wanted)
        for directory in (".", "docs", "devtools")
        for wanted in read(f"{directory}/requirements*.txt")
        if (version := versions.get(canonicalize_name(wanted.name))) is None
        or version not in wanted.specifier
    ]
    assert unmet == [], "run `make constraints`"


def test_constraints_pin_newest_supported_django() -> None:
    django = supported("Framework :: Django")[-1]
    assert pinned()["django"].startswith(f"{django}.")


@pytest.mark.parametrize("package", ["gossip", "gossipnode"])
def test_package_data_includes_every_non_python_file(package: str) -> None:
    """Other tests run in the checkout, so they wouldn't notice a file missing from the wheel."""
    top = ROOT / package
    patterns = PYPROJECT["tool"]["setuptools"]["package-data"][package]
    contained = {file for pattern in patterns for file in top.glob(pattern)}
    files = {file for file in top.rglob("[!.]*") if file.is_file()}
    assert {file for file in files - contained if file.suffix not in {".py", ".pyc"}} == set()


def test_all_pytest_testpaths_exist() -> None:
    """`make test` would silently skip the quick tests of a directory that isn't listed."""
    tests = ROOT / "tests"
    found = {f"tests/{file.relative_to(tests).parts[0]}" for file in tests.rglob("test_*.py")}
    assert set(PYPROJECT["tool"]["pytest"]["ini_options"]["testpaths"]) == found
