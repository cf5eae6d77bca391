"""JavaScript's rules for JSON values, where Python's rules differ.

Legacy nodes check no types: they compare and calculate with whatever a message contains.
"""

import math
import re
from collections.abc import Hashable
from decimal import Decimal
from enum import Enum
from typing import Any, Final, Literal


class _Undefined(Enum):
    UNDEFINED = "undefined"


Undefined = Literal[_Undefined.UNDEFINED]
UNDEFINED: Final[Undefined] = _Undefined.UNDEFINED
"""The value of a missing field."""

EXACT = 2**53
"""Above this, JavaScript numbers cannot represent every integer."""

_DECIMAL = re.compile(r"[+-]?(\d+\.?\d*|\.\d+)([eE][+-]?\d+)?", re.ASCII)
_RADIX = re.compile(r"0[xX][0-9a-fA-F]+|0[oO][0-7]+|0[bB][01]+")


def number(value: float) -> int | float:
    """Round a number as JavaScript would. Return an `int` if JavaScript would print an integer."""
    if isinstance(value, int) and abs(value) <= EXACT:
        return value
    double = _double(value)
    if double.is_integer() and abs(double) < 1e21:
        return int(Decimal(repr(double)))  # repr() gives the shortest digits that round-trip
    return double


def _double(value: float) -> float:
    try:
        return float(value)
    except OverflowError:
        return math.inf if value > 0 else -math.inf


def to_number(value: Any) -> int | float:
    """Imitate JavaScript's `Number(value)`. Return NaN if the value isn't numeric."""
    match value:
        case None:
            return 0
        case bool():
            return int(value)
        case int() | float():
            return value
        case str():
            return _number_in(value.strip())
        case list() | dict():
            return to_number(to_string(value))
        case _:
            return math.nan


def _number_in(text: str) -> int | float:
    if not text:
        return 0
    if _RADIX.fullmatch(text):
        return number(int(text, 0))
    if _DECIMAL.fullmatch(text):
        return number(float(text))
    infinite = {"Infinity": math.inf, "+Infinity": math.inf, "-Infinity": -math.inf}
    return infinite.get(text, math.nan)


def to_string(value: Any) -> str:
    """Imitate JavaScript's `String(value)` for arrays, objects and their elements."""
    match value:
        case str():
            return value
        case bool():
            return "true" if value else "false"
        case int() | float():
            return repr(value)
        case list():
            return ",".join("" if item is None else to_string(item) for item in value)
        case dict():
            return "[object Object]"
        case _:
            return "null" if value is None else "undefined"


def greater(left: Any, right: Any) -> bool:
    """Imitate JavaScript's `left > right`.

    Two strings are compared by their UTF-16 code units. Other values are compared as numbers.
    """
    if isinstance(left, list | dict):
        left = to_string(left)
    if isinstance(right, list | dict):
        right = to_string(right)
    if isinstance(left, str) and isinstance(right, str):
        return _units(left) > _units(right)
    return to_number(left) > to_number(right)


def _units(text: str) -> bytes:
    return text.encode("utf-16-be", "surrogatepass")


def one_less(value: Any) -> int | float:
    """Imitate JavaScript's `value - 1`, which first converts the value to a number."""
    return number(to_number(value) - 1)


def truthy(value: Any) -> bool:
    """Imitate JavaScript's `Boolean(value)`. Unlike in Python, `[]` and `{}` are true."""
    if isinstance(value, list | dict):
        return True
    return value is not UNDEFINED and value == value and bool(value)  # noqa: PLR0124 NaN


def map_key(value: Any) -> Hashable:
    """A key that distinguishes values as a JavaScript `Map` does: `5`, `"5"` and `true` differ.

    Two arrays or objects always differ.
    """
    if isinstance(value, list | dict):
        return object()
    return isinstance(value, bool), value
