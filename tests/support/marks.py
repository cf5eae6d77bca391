"""Divides the tests between `make test` and `make test-full`."""

from collections.abc import Iterable
from functools import cache
from pathlib import Path

import pytest

from tests.support.child_process import ROOT

QUICK_BY_DEFAULT = [ROOT / "tests" / name for name in ("gossip", "gossipnode", "repository")]


@cache
def is_quick_by_default(file: Path) -> bool:
    """Return True if `make test` runs this file's tests unless they are marked `slow` or `full`."""
    return any(map(file.is_relative_to, QUICK_BY_DEFAULT))


def mostly_full(cases: Iterable[object], quick: int = 1) -> list[object]:
    """Return `parametrize` cases in which all but the first `quick` have the `full` marker."""
    return [
        case if number < quick else pytest.param(case, marks=pytest.mark.full)
        for number, case in enumerate(cases)
    ]
