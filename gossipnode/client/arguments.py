"""Checks the types of arguments that httpx2 or `json` would misread, or reject with a vague error.

The node validates the values.
"""

import math
from collections.abc import Iterable, Mapping
from contextlib import suppress
from datetime import timedelta
from enum import Enum
from typing import Any, Final

from gossipnode.client.errors import BadRequest

MAX_TIMEOUT: Final = 2_000_000.0
"""The longest timeout that sockets support on every platform, in seconds. It is about 23 days."""


def checked_text(name: str, given: Any) -> str:
    """Return the argument as a plain string, or raise `BadRequest` if it isn't a string.

    httpx2 would call `str()`, which turns a `(str, Enum)` member into its name and `b"a"` into
    `"b'a'"`. The request would then match the wrong keys.
    """
    # Test the real type, because a lazy object passes `isinstance()` without being a string.
    if not issubclass(type(given), str):
        raise _wrong_type(name, "a string", given)
    return str.__str__(given)


def tag_filters(tag: Any) -> list[str]:
    """Convert the `tag` argument of `members()` to a list of filters, or raise `BadRequest`."""
    # Reject a mapping, because iterating over it would use the tag names and drop the values.
    if isinstance(tag, Mapping):
        raise BadRequest('tag can\'t be a mapping. Pass a list of strings, such as ["role=web"].')
    given = [tag] if isinstance(tag, str) else tag or ()
    if not isinstance(given, Iterable):
        raise _wrong_type("tag", 'a string such as "name=value", or a list of such strings', tag)
    return [checked_text("tag", each) for each in given]


def json_number[T](name: str, given: T) -> T:
    """Return an optional number for a request body, or raise `BadRequest` for another type."""
    if given is not None and not isinstance(given, (int, float)):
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
    seconds = math.inf if timeout is None else as_float("timeout", timeout)
    if seconds <= 0:
        raise BadRequest(
            f"timeout is {timeout!r}, so every request would time out immediately."
            " Pass a positive number of seconds."
        )
    return min(seconds, MAX_TIMEOUT)


def checked_retries(retries: object) -> int:
    """Return a client's number of retries, or raise `BadRequest`."""
    if not isinstance(retries, int) or retries < 0:
        raise _wrong_type("retries", "an integer of at least 0", retries)
    return retries


def _wrong_type(name: str, expected: str, given: object) -> BadRequest:
    message = f"{name} must be {expected}, but it is {given!r:.80} ({type(given).__name__})."
    if isinstance(given, timedelta):
        message += " To convert a timedelta to seconds, call its total_seconds() method."
    elif isinstance(given, Enum):
        message += " Pass the enum member's .value instead."
    return BadRequest(message)
