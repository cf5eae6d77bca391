"""Defines a benchmark case: a function that measures, and the text that describes its results."""

import math
from collections.abc import Callable, Mapping, Sequence
from enum import Enum
from statistics import median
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


def with_range(name: str, samples: Sequence[float]) -> Values:
    """Return the median of the samples as the figure `name`, together with their range."""
    return {name: median(samples), f"{name} min": min(samples), f"{name} max": max(samples)}


class Figure(NamedTuple):
    """One row of a table."""

    what: str
    unit: Unit
    method: str

    def write(self, name: str, values: Values) -> str:
        """Format the value called `name`, followed by its range if `with_range` recorded one."""
        text = self.unit.write(values[name])
        if f"{name} min" not in values:
            return text
        lowest, highest = (self.unit.write(values[f"{name} {end}"]) for end in ("min", "max"))
        return f"{text} ({lowest} to {highest})"


class Case(NamedTuple):
    """Figures that are measured together, on the same nodes."""

    title: str
    setup: str
    """The paragraph above the table, which describes what all its figures have in common."""
    measure: Callable[[], Values]
    figures: Mapping[str, Figure]
