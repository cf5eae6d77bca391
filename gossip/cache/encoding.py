"""Maps cache keys to keys of the state, and encodes values that survive a JSON round trip."""

import re
from typing import Final

from gossip.core.replica.canonical_json import MAX_SAFE_INTEGER
from gossip.services import LIMITS, EntryFault
from gossip.services.validation import value_text

SEPARATOR: Final = "/"
_SUPPORTED = "GossipCache stores JSON (None, bool, int, float, str, list, dict with str keys)"

_looks_versioned = re.compile(":[^:]+:").match


def state_key(key: object, key_prefix: str, version: object) -> str:
    """The default `KEY_FUNCTION`: `key`, `prefix/key`, and `prefix/:2:key` for version 2.

    A key that begins like a version gets its own in front, so that no two keys collide.
    """
    name = str(key)
    if str(version) != "1" or _looks_versioned(name):
        name = f":{version}:{name}"
    return f"{key_prefix.removesuffix(SEPARATOR)}{SEPARATOR}{name}" if key_prefix else name


def namespace(key_prefix: str, made_key: str) -> str | None:
    """Return the prefix and separator with which `made_key` begins; None if it has none.

    Without the separator, `shop` would include the keys of `shopping`.
    """
    if not key_prefix:
        return None
    # Django's own key function separates by a colon.
    for separator in (SEPARATOR, ":"):
        if made_key.startswith(found := key_prefix.removesuffix(separator) + separator):
            return found
    return None


def encode(value: object) -> bytes:
    """Return the JSON text of a value.

    Raises `TypeError` if JSON would change it, and `EntryFault` if it is too large or too deep.
    """
    _check_round_trip(value, LIMITS.depth)
    try:
        return value_text(value)
    except EntryFault as fault:
        if fault.reason == "value-json":
            raise TypeError(f"{_SUPPORTED}: {fault}") from None
        raise


def _check_round_trip(value: object, depth: int) -> None:
    # Exact types: a subclass, such as an enum or a `SafeString`, would lose its behaviour.
    if type(value) is list or type(value) is dict:
        if depth == 0:
            raise EntryFault("depth", f"the value is nested deeper than {LIMITS.depth}")
        if type(value) is dict and (others := [key for key in value if type(key) is not str]):
            raise TypeError(f"{_SUPPORTED}, not a key of type {type(others[0]).__name__}")
        for item in value.values() if type(value) is dict else value:
            _check_round_trip(item, depth - 1)
    elif type(value) is int:
        if abs(value) > MAX_SAFE_INTEGER:
            raise TypeError(f"{_SUPPORTED}, not an int beyond ±(2**53 - 1), which would be rounded")
    elif value is not None and type(value) not in (bool, float, str):
        raise TypeError(f"{_SUPPORTED}, not {type(value).__name__}")
