"""Divides the tests between `make test` and `make test-full`."""

from collections.abc import Iterable

import pytest


def mostly_full(cases: Iterable[object], quick: int = 1) -> list[object]:
    """Return `parametrize` cases in which all but the first `quick` have the `full` marker."""
    return [
        case if number < quick else pytest.param(case, marks=pytest.mark.full)
        for number, case in enumerate(cases)
    ]
