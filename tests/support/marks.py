"""Divides the tests between `make test` and `make test-full`."""

import tomllib
from collections.abc import Iterable
from functools import cache
from pathlib import Path

import pytest

from tests.support.child_process import ROOT


@cache
def quick_subjects() -> list[Path]:
    """The files and directories of `make test`."""
    options = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["pytest"]["ini_options"]
    return [ROOT / path for path in options["testpaths"]]


def mostly_full(cases: Iterable[object], quick: int = 1) -> list[object]:
    """Return `parametrize` cases in which all but the first `quick` have the `full` marker."""
    return [
        case if number < quick else pytest.param(case, marks=pytest.mark.full)
        for number, case in enumerate(cases)
    ]
