"""Shortens a list of names for a health or error message, as in "a, b, c and 4 more"."""

from collections.abc import Callable, Collection
from itertools import islice


def abbreviate[T](things: Collection[T], name: Callable[[T], str] = repr, most: int = 3) -> str:
    """Return the names of the first `most` items, followed by the number of remaining items.

    Names are quoted by default, because a key may contain commas and control characters.
    """
    rest = f" and {len(things) - most:,} more" if len(things) > most else ""
    return ", ".join(map(name, islice(things, most))) + rest
