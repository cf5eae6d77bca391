"""`JSON.parse` and `JSON.stringify`, which differ from Python's `json` in details."""

import json
import math
from typing import Any, Never

from tests.compatibility.interop.double.javascript import number

_ARRAY_INDEXES = 2**32 - 1
_DIGITS_OF_AN_EXACT_INTEGER = 15
_TOO_DEEP = "[" * 30_000
"""`parse` rejects this much nesting explicitly, because Python 3.14 could otherwise parse it."""


def parse(text: str) -> Any:
    """Parse JSON as JavaScript's `JSON.parse` does.

    Numbers are rounded to double precision, `1e999` becomes infinity, and an object's integer-like
    keys are moved to the front.

    Raises `ValueError` for invalid JSON, which includes `NaN`, and `RecursionError` if a value is
    nested too deeply.
    """
    if _TOO_DEEP in text:
        raise RecursionError
    return json.loads(
        text,
        parse_int=_integer,
        parse_float=lambda digits: number(float(digits)),
        parse_constant=_refuse,
        object_pairs_hook=_in_order,
    )


def _integer(digits: str) -> int | float:
    exact = len(digits) <= _DIGITS_OF_AN_EXACT_INTEGER
    return int(digits) if exact else number(float(digits))


def _refuse(name: str) -> Never:
    raise ValueError(f"{name} is not JSON")


def _in_order(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    members = dict(pairs)
    indexes = sorted((name for name in members if _is_index(name)), key=int)
    return {name: members[name] for name in indexes} | members if indexes else members


def _is_index(name: str) -> bool:
    if not (name.isascii() and name.isdigit()) or len(name) > 10:
        return False
    return str(int(name)) == name and int(name) < _ARRAY_INDEXES


def stringify(value: Any) -> str:
    """Serialize a value as `JSON.stringify` does: no spaces, and infinity becomes `null`.

    Small floats keep Python's notation (`1e-05` instead of `0.00001`), which parses to the same
    number. Raises `RecursionError` if a value is nested too deeply.
    """
    try:
        return _dump(value)
    except ValueError:
        return _dump(_finite(value))


def _dump(value: Any) -> str:
    text = json.dumps(
        value, allow_nan=False, check_circular=False, ensure_ascii=False, separators=(",", ":")
    )
    # A lone surrogate has no UTF-8 form; JavaScript writes it escaped, exactly like this.
    return text if text.isascii() else text.encode(errors="backslashreplace").decode()


def _finite(value: Any) -> Any:
    match value:
        case float():
            return value if math.isfinite(value) else None
        case list():
            return [_finite(item) for item in value]
        case dict():
            return {name: _finite(item) for name, item in value.items()}
        case _:
            return value
