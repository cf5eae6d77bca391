"""Canonical JSON: values as a JavaScript peer would hold them.

A value is sent and stored as compact JSON text. Each value enters through `normalise`. Its result
survives JavaScript's parse and stringify unchanged, so that every node computes the same RFC 8785
bytes and therefore the same hash.

JavaScript rounds an integer beyond 2^53, and keeps only the last of two members with one name. All
nodes must hash the same value, so we do the same. `losses` finds these changes, so that the writer
can be warned.
"""

import json
import re
from collections import Counter
from collections.abc import Callable
from decimal import Decimal
from typing import Any, Final, Literal, NamedTuple, TypeAlias

import msgspec
import rfc8785

from gossip.core.errors import EntryFault
from gossip.core.limits import Limits

JSON: TypeAlias = "bool | int | float | str | list[JSON] | dict[str, JSON] | None"
_Held: TypeAlias = "int | float"
_Written: TypeAlias = "int | float | msgspec.Raw"

MAX_SAFE_INTEGER = 2**53 - 1
"""JavaScript's Number.MAX_SAFE_INTEGER: beyond it an integer is a double."""
_EXPONENT_FROM = 1e21
"""Below it JavaScript writes all digits of an integer, from it on an exponent."""

_STORED = Limits()

_decode = msgspec.json.Decoder().decode
_encode = msgspec.json.Encoder().encode
_encode_sorted = msgspec.json.Encoder(order="sorted").encode

_BACKSLASH = ord("\\")
_beyond_16_bits = re.compile(rb"[\xf0-\xf4]").search
_DIGITS = bytes.maketrans(b"123456789", b"000000000")
# Earlier versions wrote the shortest form, and stored `9007199254740992.0` and `1e18`.
_maybe_shortened = re.compile(rb"\d(?:\.0|e1[6-9]|e20)(?!\d)").search
# An unterminated string matches up to the end of the text, so that each byte is read once.
_brackets = re.compile(rb'"[^"\\]*+(?:\\.[^"\\]*+)*+(?:"|\\?\Z)|[\[\]{}]', re.DOTALL).finditer

Reason: TypeAlias = Literal["rounded", "repeated_name"]

_SHOWN: Final = 40
"""Characters of a number or a name in a message."""
_SAFE_DIGITS: Final = 15
"""A double holds every integer of this length."""

# Skips fractions, ids that are texts, and times in microseconds.
_has_large_integer = re.compile(rb'(?<![\d."])(?:9\d{15}|\d{17})').search


def _refuse_float(text: str) -> float:
    raise ValueError(text)


_decode_without_floats = msgspec.json.Decoder(float_hook=_refuse_float).decode


def normalise(text: bytes, limits: Limits) -> bytes:
    """Return the compact JSON text of the value that a JavaScript peer would hold.

    Raises `EntryFault` with reason `depth`, `value-json` (malformed, NaN, lone surrogate, number
    out of range) or `value-size`.
    """
    if _is_plain_string(text) and len(text) <= limits.value:
        parse(text)
        return _trimmed(text)
    if depth_exceeds(text, limits.depth):
        raise EntryFault("depth", f"the value is nested deeper than {limits.depth}")
    compact = _with_safe_integers(text, _encode) or _encode(_with_numbers(parse(text), _written))
    if len(compact) > limits.value and _maybe_beyond_safe(compact):
        # The zeros of numbers alone must not make a value too large: `[1e20,1e20,…]`.
        compact = _encode(_with_numbers(parse(text), _held))
    if len(compact) > limits.value:
        raise EntryFault("value-size", f"the value is larger than {limits.value} bytes")
    return _trimmed(compact)


def _trimmed(text: bytes) -> bytes:
    """Return a copy without spare room. The result of msgspec may hold half as much again."""
    return bytes(memoryview(text))


def _is_plain_string(text: bytes) -> bool:
    """Whether this text, if it is valid JSON, is a string without escapes, and so is normal."""
    return text[:1] == b'"' == text[-1:] and _BACKSLASH not in text


def _with_safe_integers(text: bytes, encode: Callable[[JSON], bytes]) -> bytes | None:
    """Encode a text anew if it is valid and all its numbers are safe integers; else return None.

    msgspec writes those as JavaScript does, and needs no walk over the value.
    """
    if _maybe_beyond_safe(text):
        return None
    try:
        return encode(_decode_without_floats(text))
    except (msgspec.DecodeError, ValueError, RecursionError):
        return None


def _maybe_beyond_safe(text: bytes) -> bool:
    """Whether there are 16 digits in a row. A regular expression is far slower on long texts."""
    return b"0000000000000000" in text.translate(_DIGITS)


def respelled(stored: bytes) -> bytes:
    """Return a stored value, perhaps of an earlier version, as `normalise` writes it today."""
    return normalise(stored, _STORED) if _maybe_shortened(stored) else stored


def parse(text: bytes) -> JSON:
    """Decode JSON text. Raises `EntryFault("value-json")`."""
    try:
        value: JSON = _decode(text)
    except (msgspec.DecodeError, ValueError, RecursionError) as error:
        raise EntryFault("value-json", f"the value is not valid JSON: {error}") from None
    return value


def canonical(text: bytes) -> bytes:
    """The RFC 8785 bytes of a normalised value."""
    if _is_plain_string(text):
        return text
    # msgspec sorts names by code points and RFC 8785 by UTF-16, which differs beyond U+FFFF.
    same_order = b"\\u" not in text and (text.isascii() or not _beyond_16_bits(text))
    if same_order and (written := _with_safe_integers(text, _encode_sorted)):
        return written
    value = parse(text)
    return rfc8785.dumps(_with_numbers(value, _held) if _maybe_beyond_safe(text) else value)


def depth_exceeds(text: bytes, limit: int) -> bool:
    """Whether arrays and objects in this text are nested deeper than `limit`.

    Scans without recursion, and only a text with more than `limit` opening brackets.
    """
    if text.count(b"[") + text.count(b"{") <= limit:
        return False
    depth = 0
    for token in _brackets(text):
        match token[0]:
            case b"[" | b"{":
                depth += 1
                if depth > limit:
                    return True
            case b"]" | b"}":
                depth -= 1
    return False


def _with_numbers(value: JSON, number: Callable[[_Held], _Written]) -> Any:
    """The value with `number` applied to each of its numbers."""
    match value:
        case bool() | None | str():
            return value
        case int() | float():
            return number(value)
        case list():
            return [_with_numbers(item, number) for item in value]
        case dict():
            return {key: _with_numbers(item, number) for key, item in value.items()}


def _held(number: _Held) -> _Held:
    """Return the number as JavaScript would hold it: beyond the safe integers, as a float."""
    if isinstance(number, float):
        return int(number) if number.is_integer() and abs(number) <= MAX_SAFE_INTEGER else number
    if abs(number) <= MAX_SAFE_INTEGER:
        return number
    try:
        return float(number)
    except OverflowError:
        # JavaScript reads this as Infinity, which JSON cannot express.
        raise EntryFault("value-json", "a number is out of range") from None


def _written(number: _Held) -> _Written:
    """The same number, written as JavaScript does: `1000000000000000000`, not `1e18`."""
    held = _held(number)
    if isinstance(held, float) and held.is_integer() and abs(held) < _EXPONENT_FROM:
        return msgspec.Raw(rfc8785.dumps(held))
    return held


class Loss(NamedTuple):
    """One kind of change to a value. The message names its first case."""

    reason: Reason
    message: str


def losses(given: bytes, normalised: bytes | None = None) -> list[Loss]:
    """Return what a valid value loses, at most one item for each reason.

    A caller that has the result of `normalise` spares us from parsing the text.
    """
    if given == normalised or not (_may_round(given) or _may_repeat(given, normalised)):
        return []
    rounded: list[str] = []
    repeated: list[str] = []

    def integer(digits: str) -> None:
        if is_rounded(digits):
            rounded.append(digits)

    def members(pairs: list[tuple[str, object]]) -> None:
        if len(dict(pairs)) < len(pairs):
            counts = Counter(name for name, _ in pairs)
            repeated.extend(name for name, count in counts.items() if count > 1)

    json.loads(given, parse_int=integer, object_pairs_hook=members)
    found = []
    if rounded:
        stored = f"{_stored(rounded[0]):f}"
        what = f"The integer {_cut(rounded[0])} was rounded to {_cut(stored)}{_others(rounded)}"
        found.append(Loss("rounded", f"{what}: write integers beyond 2^53 as text"))
    if repeated:
        what = f"The name {_cut(repeated[0])!r} is repeated in an object{_others(repeated)}"
        found.append(Loss("repeated_name", f"{what}: only its last value was kept"))
    return found


def is_rounded(digits: str) -> bool:
    """Whether a reader gets another integer back. Some beyond 2^53 survive, such as 10^18."""
    return len(digits) > _SAFE_DIGITS and _stored(digits) != Decimal(digits)


def _stored(digits: str) -> Decimal:
    # Like JavaScript, `repr` writes the shortest digits that identify the double.
    return Decimal(repr(float(digits)).removesuffix(".0"))


def _may_round(given: bytes) -> bool:
    # The regular expression alone would be slow on long texts.
    return _maybe_beyond_safe(given) and _has_large_integer(given) is not None


def _may_repeat(given: bytes, normalised: bytes | None) -> bool:
    """Whether an object may have a name twice.

    Parsing then drops a member, so the result has fewer colons. An escaped colon may hide that.
    """
    colons = given.count(b":")
    if colons <= 1:
        return False
    kept = normalised or msgspec.json.encode(msgspec.json.decode(given))
    return colons != kept.count(b":") or b"\\u003a" in given or b"\\u003A" in given


def _cut(text: str) -> str:
    return text if len(text) <= _SHOWN else f"{text[:_SHOWN]}..."


def _others(cases: list[str]) -> str:
    return f" (and {len(cases) - 1:,} more)" if len(cases) > 1 else ""
