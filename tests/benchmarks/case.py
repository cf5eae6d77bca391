"""Defines a benchmark case: a function that measures, and the text of its manual section."""

import math
from collections.abc import Callable, Mapping
from enum import Enum
from typing import NamedTuple

Values = dict[str, float]
"""The value of each figure by its name, in seconds, bytes or counts."""


class Unit(Enum):
    """The symbol of a unit, and the factor that converts a value to it."""

    SECONDS = ("s", 1.0)
    MILLISECONDS = ("ms", 1e3)
    MICROSECONDS = ("µs", 1e6)
    PER_SECOND = ("per second", 1.0)
    COUNT = ("", 1.0)
    MEGABYTES = ("MB", 1e-6)
    PERCENT = ("%", 100.0)

    def write(self, value: float) -> str:
        """Format a value with two significant digits, because runs vary too much for more.

        A percentage is rounded down to one decimal place, so that a small loss isn't shown as 100%.
        """
        symbol, factor = self.value
        if self is Unit.PERCENT:
            return f"{math.floor(round(value * factor * 10, 6)) / 10:g}{symbol}"
        return f"{float(f'{value * factor:.2g}'):,.12g} {symbol}".rstrip()


class Figure(NamedTuple):
    """One row of a table."""

    what: str
    unit: Unit
    method: str


class Case(NamedTuple):
    """Figures that are measured together, on the same nodes."""

    title: str
    setup: str
    """The paragraph above the table, which describes what all its figures have in common."""
    measure: Callable[[], Values]
    figures: Mapping[str, Figure]
