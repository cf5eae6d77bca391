"""Reads the supported and pinned versions from `pyproject.toml` and the requirements files."""

import tomllib
from pathlib import Path

from packaging.requirements import Requirement

ROOT = Path(__file__).parents[2]
PYPROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())
CLASSIFIERS = PYPROJECT["project"]["classifiers"]


def supported(kind: str) -> list[str]:
    """Return the version numbers in the classifiers that start with `kind`."""
    endings = [line.removeprefix(f"{kind} :: ") for line in CLASSIFIERS if line.startswith(kind)]
    return [ending for ending in endings if "." in ending]


def read(pattern: str) -> list[Requirement]:
    """Return the requirements in the matching files that apply to this interpreter."""
    lines = [line for file in ROOT.glob(pattern) for line in file.read_text().splitlines()]
    found = [Requirement(line) for line in lines if line[:1].isalnum()]
    return [one for one in found if one.marker is None or one.marker.evaluate()]


def pinned() -> dict[str, str]:
    """Return the pinned version of each package."""
    return {pin.name: str(pin.specifier).removeprefix("==") for pin in read("constraints.txt")}
