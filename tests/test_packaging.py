"""What `pip install` and the make targets install, on every Python that we support."""

import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tests.support.marks import quick_subjects

ROOT = Path(__file__).parent.parent
PYPROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())
CLASSIFIERS = PYPROJECT["project"]["classifiers"]


def supported(kind: str) -> list[str]:
    """Return the versions that the classifiers of this kind name."""
    endings = [line.removeprefix(f"{kind} :: ") for line in CLASSIFIERS if line.startswith(kind)]
    return [ending for ending in endings if "." in ending]


PYTHONS = supported("Programming Language :: Python")


def read(pattern: str, python: str) -> list[Requirement]:
    """Return the lines of these files that apply to this Python."""
    lines = [line for file in ROOT.glob(pattern) for line in file.read_text().splitlines()]
    found = [Requirement(line) for line in lines if line[:1].isalnum()]
    environment = {"python_version": python, "python_full_version": f"{python}.0"}
    return [one for one in found if one.marker is None or one.marker.evaluate(environment)]


def pinned(python: str) -> dict[str, str]:
    """Return the version of each package for this Python."""
    return {
        pin.name: str(pin.specifier).removeprefix("==") for pin in read("constraints.txt", python)
    }


@pytest.mark.parametrize("python", PYTHONS)
def test_the_constraints_satisfy_the_requirements(python: str) -> None:
    versions = pinned(python)
    unmet = [
        str(wanted)
        for wanted in read("requirements*.txt", python)
        if (version := versions.get(canonicalize_name(wanted.name))) is None
        or version not in wanted.specifier
    ]
    assert unmet == [], "run `make constraints`"


@pytest.mark.parametrize("end", [0, -1], ids=["oldest", "newest"])
def test_the_oldest_and_the_newest_python_get_the_django_of_their_pair(end: int) -> None:
    django = supported("Framework :: Django")[end]
    assert pinned(PYTHONS[end])["django"].startswith(f"{django}.")


@pytest.mark.parametrize("package", ["gossip", "gossipnode"])
def test_the_package_contains_every_file_that_is_no_module(package: str) -> None:
    """All other tests run in the checkout, where a file that pip leaves out is still found."""
    top = ROOT / package
    patterns = PYPROJECT["tool"]["setuptools"]["package-data"][package]
    contained = {file for pattern in patterns for file in top.glob(pattern)}
    files = {file for file in top.rglob("[!.]*") if file.is_file()}
    assert {file for file in files - contained if file.suffix not in {".py", ".pyc"}} == set()


def test_all_subjects_of_the_quick_tests_exist() -> None:
    """A missing one would be left out in silence."""
    assert [subject for subject in quick_subjects() if not subject.exists()] == []
