"""Divides the tests between `make test` and `make test-full`."""

from collections.abc import Iterable
from functools import cache
from pathlib import Path

import pytest

from tests.support.revision import ROOT


@cache
def quick_subjects() -> list[Path]:
    """The files and directories of `make test`."""
    lines = (ROOT / "tests/quick.txt").read_text().splitlines()
    return [ROOT / line for line in lines if line.startswith("tests/")]


def mostly_full(cases: Iterable[object], quick: int = 1) -> list[object]:
    """The cases for one parameter, with the mark `full` on all but the first `quick`."""
    return [
        case if number < quick else pytest.param(case, marks=pytest.mark.full)
        for number, case in enumerate(cases)
    ]
