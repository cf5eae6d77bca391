"""Divides the cases of one test between `make test` and `make test-full`."""

from collections.abc import Iterable

import pytest


def mostly_full(cases: Iterable[object], quick: int = 1) -> list[object]:
    """The cases for one parameter, with the mark `full` on all but the first `quick`."""
    return [
        case if number < quick else pytest.param(case, marks=pytest.mark.full)
        for number, case in enumerate(cases)
    ]
