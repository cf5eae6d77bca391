"""Converts cache keys to the keys of entries, and cache values to JSON."""

import re
from decimal import Decimal
from typing import Final

from gossip.core.replica.canonical_json import MAX_SAFE_INTEGER
from gossip.services import LIMITS, EntryFault
from gossip.services.validation import TOO_DEEP, value_text

SEPARATOR: Final = "/"
CONSTANCE_PREFIX: Final = "constance/"
"""The start of the cache key of each django-constance setting."""
_SUPPORTED = "GossipCache stores JSON (None, bool, int, float, str, list, dict with str keys)"

_looks_versioned = re.compile(":[^:]+:").match


def state_key(key: object, key_prefix: str, version: object) -> str:
    """Convert a cache key to the key that the node stores. This is the default `KEY_FUNCTION`.

    Cache version 1 gives `prefix/key`, and version 2 gives `prefix/:2:key`. Without a key prefix,
    `prefix/` is left out.

    A key that already looks versioned always gets a version. For example, version 1 of `:2:key`
    gives `prefix/:1::2:key`, so that it can't collide with version 2 of `key`.
    """
    name = str(key)
    if str(version) != "1" or _looks_versioned(name):
        name = f":{version}:{name}"
    return f"{key_prefix.removesuffix(SEPARATOR)}{SEPARATOR}{name}" if key_prefix else name


def namespace(key_prefix: str, made_key: str) -> str | None:
    """Return the prefix of the keys that `clear()` deletes: `key_prefix` plus a separator.

    Without the separator, clearing `shop` would also delete the keys of `shopping`.

    `made_key` is a sample result of the cache's key function, and shows which separator is used.
    Return None if `key_prefix` is empty, or if `made_key` has no such prefix.
    """
    if not key_prefix:
        return None
    # Also accept a colon, which is the separator in Django's default key function.
    for separator in (SEPARATOR, ":"):
        if made_key.startswith(found := key_prefix.removesuffix(separator) + separator):
            return found
    return None


def encode(value: object) -> bytes:
    """Return a value encoded as JSON.

    Raises:
        TypeError: The value contains something that JSON can't preserve, such as a tuple.
        EntryFault: The value is too large or too deeply nested.
    """
    _check_round_trip(value, LIMITS.depth)
    try:
        return value_text(value)
    except EntryFault as fault:
        if fault.reason == "value-json":
            raise TypeError(f"{_SUPPORTED}. {fault}") from None
        raise


def _check_round_trip(value: object, depth: int) -> None:
    value = dict(value) if type(value) is frozendict else value
    # Compare exact types, because a subclass such as an enum or a `SafeString` would be read back
    # as its base type.
    if type(value) is list or type(value) is dict:
        if depth == 0:
            raise EntryFault("depth", TOO_DEEP)
        if type(value) is dict and (others := [key for key in value if type(key) is not str]):
            raise TypeError(
                f"{_SUPPORTED}, but a dictionary has a key of type {type(others[0]).__name__}."
                " Convert the dictionary's keys to plain strings."
            )
        for item in value.values() if type(value) is dict else value:
            _check_round_trip(item, depth - 1)
    elif type(value) is int:
        if abs(value) > MAX_SAFE_INTEGER:
            raise TypeError(
                f"{_SUPPORTED}. An integer beyond ±(2**53 - 1) would lose precision, so store it"
                " as a string."
            )
    elif type(value) is float:
        # A node stores a float in this range as an integer, with zeros in place of its last digits.
        if MAX_SAFE_INTEGER < abs(value) < 1e21 and (read := int(Decimal(repr(value)))) != value:
            raise TypeError(
                f"{_SUPPORTED}. The float {value!r} would be read back as {read}, which isn't"
                " equal to it, so store it as a string."
            )
    elif value is not None and type(value) not in (bool, str):
        raise TypeError(
            f"{_SUPPORTED}, not {type(value).__name__}. Convert the value first, or use another"
            " cache backend for it."
        )
