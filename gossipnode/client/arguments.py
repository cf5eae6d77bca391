"""Checks the types of arguments that httpx or `json` would misread, or reject with a vague error.

The node validates the values. These checks are lenient on purpose, because callers rely on types
that the annotations don't mention, such as a `UUID` as a prefix.
"""

import math
from collections.abc import Iterable, Iterator, Mapping
from collections.abc import Set as AbstractSet
from contextlib import suppress
from datetime import timedelta
from enum import Enum
from typing import Any, Final, TypeVar

from gossipnode.client.errors import BadRequest

MAX_TIMEOUT: Final = 2_000_000.0
"""The longest timeout that sockets support on every platform, in seconds. It is about 23 days."""
_NOT_TEXT: Final = (bool, bytes, bytearray, list, tuple, AbstractSet, Mapping, Iterator)
"""The types for which `str()` doesn't return the text that the caller means."""

T = TypeVar("T")


def checked_text(name: str, given: object) -> str:
    """Return the argument unchanged, or raise `BadRequest` if it isn't a string."""
    if not isinstance(given, str):
        raise _wrong_type(name, "a string", given)
    return given


def query_text(name: str, given: Any) -> str:
    """Convert a prefix or a filter to text for a query string, or raise `BadRequest`.

    httpx would call `str()`, which turns a `(str, Enum)` member into its name and `b"a"` into
    `"b'a'"`. The request would then match the wrong keys. `str()` is correct for other objects,
    such as a `UUID` or a lazy string.
    """
    # Test the real type, because a lazy object passes `isinstance()` without being a string.
    if issubclass(type(given), str):
        return str.__str__(given)
    # As in httpx, `None` and an empty list mean no text, and a list of one item means that item.
    match given:
        case None | []:
            return ""
        case [only]:
            return query_text(name, only)
    to_text: object = type(given).__str__
    if isinstance(given, _NOT_TEXT) or to_text is Enum.__str__:
        raise _wrong_type(name, "a string", given)
    return str(given)


def tag_filters(tag: Any) -> list[str]:
    """Convert the `tag` argument of `members()` to a list of filters, or raise `BadRequest`."""
    # Reject a mapping, because iterating over it would use the tag names and drop the values.
    if isinstance(tag, Mapping):
        raise BadRequest('tag can\'t be a mapping. Pass a list of strings, such as ["role=web"].')
    if not isinstance(tag or (), Iterable):
        raise _wrong_type("tag", 'a string such as "name=value", or a list of such strings', tag)
    # Look for a string method instead of the type, so that a lazy string or bytes isn't split into
    # one filter for each character.
    given = [tag] if hasattr(tag, "partition") else tag or ()
    return [query_text("tag", each) for each in given]


def json_number(name: str, given: T) -> T:
    """Return an optional number for a request body, or raise `BadRequest` for another type."""
    if not isinstance(given, int | float | None):
        version = "an integer, such as entry.version"
        raise _wrong_type(name, version if name == "if_version" else "an int or a float", given)
    return given


def as_float(name: str, given: Any) -> float:
    """Convert a number that the client itself uses to a float, or raise `BadRequest`."""
    if not isinstance(given, str | bytes):
        with suppress(TypeError, ValueError, OverflowError):
            # Adding zero unwraps a lazy object, which `float()` wouldn't accept.
            number = float(given + 0 if isinstance(given, int | float) else given)
            if not math.isnan(number):
                return number
    raise _wrong_type(name, "a number", given)


def checked_timeout(timeout: object) -> float:
    """Return a client's timeout in seconds, or raise `BadRequest`. `None` means no limit."""
    if isinstance(timeout, tuple) and timeout:
        # Accept the `(connect, read)` pair that the requests library uses. One limit covers both.
        return max(map(checked_timeout, timeout))
    seconds = math.inf if timeout is None else as_float("timeout", timeout)
    if seconds <= 0:
        raise BadRequest(
            f"timeout is {timeout!r}, so every request would time out immediately."
            " Pass a positive number of seconds."
        )
    return min(seconds, MAX_TIMEOUT)


def allows_retry(retries: Any, used: int) -> bool:
    """Return whether `retries` permits another retry after `used` of them.

    `None` and negative numbers mean no limit, and a string such as `"2"` means its number. Other
    types raise `BadRequest` here rather than in the client's constructor, because a client with an
    invalid `retries` works until a request fails.
    """
    try:
        limit = float(retries) if isinstance(retries, str) else retries
        return bool(limit is None or limit < 0 or limit > used)
    except (TypeError, ValueError, ArithmeticError):
        raise _wrong_type("retries", "a whole number", retries) from None


def _wrong_type(name: str, expected: str, given: object) -> BadRequest:
    message = f"{name} must be {expected}, but it is {given!r:.80} ({type(given).__name__})."
    if isinstance(given, timedelta):
        message += " To convert a timedelta to seconds, call its total_seconds() method."
    elif isinstance(given, Enum):
        message += " Pass the enum member's .value instead."
    return BadRequest(message)
