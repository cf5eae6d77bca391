"""Shortens a list of names for a health or error message, as in "a, b, c and 4 more"."""

from collections.abc import Callable, Collection
from itertools import islice
from typing import TypeVar

T = TypeVar("T")

MAX_NAMES = 3
"""The number of items that are listed by name. The rest are only counted."""


def abbreviate(things: Collection[T], name: Callable[[T], str] = repr) -> str:
    """Return the names of the first few items, followed by the number of remaining items.

    Names are quoted by default, because a key may contain commas and control characters.
    """
    rest = f" and {len(things) - MAX_NAMES} more" if len(things) > MAX_NAMES else ""
    return ", ".join(map(name, islice(things, MAX_NAMES))) + rest
