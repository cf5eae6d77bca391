"""Shortens a list for a health reason: "a, b, c and 4 more"."""

from collections.abc import Callable, Collection
from itertools import islice
from typing import TypeVar

T = TypeVar("T")

MAX_NAMES = 3
"""Items that a reason names; the rest is counted."""


def abbreviate(things: Collection[T], name: Callable[[T], str] = repr) -> str:
    """The names of the first things, and how many more there are.

    By default names have quotes, because a key may have commas and control characters.
    """
    rest = f" and {len(things) - MAX_NAMES} more" if len(things) > MAX_NAMES else ""
    return ", ".join(map(name, islice(things, MAX_NAMES))) + rest
