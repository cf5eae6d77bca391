"""Canonical JSON: normalizes values to match how a JavaScript peer represents them.

A value is sent and stored as compact JSON. Every incoming value passes through `normalise`, whose
result keeps its meaning through `JSON.parse` and `JSON.stringify`. Every node therefore computes
the same RFC 8785 encoding, and the same hash.

JavaScript rounds an integer beyond 2^53, and keeps only the last of two equal keys in an object.
All nodes must hash the same value, so we do the same. `losses` finds these changes, so that the
writer can be warned.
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
"""JavaScript's `Number.MAX_SAFE_INTEGER`. Larger integers may be rounded to the nearest double."""
_EXPONENT_FROM = 1e21
"""JavaScript writes numbers of this size and above with an exponent, and smaller integers in
full.
"""

_STORED = Limits()

_decode = msgspec.json.Decoder().decode
_encode = msgspec.json.Encoder().encode
_encode_sorted = msgspec.json.Encoder(order="sorted").encode

_BACKSLASH = ord("\\")
# Matches the last character above U+FFFF in an object's key. Each attempt stops at the next such
# character, so that each byte is scanned only once.
_key_beyond_16_bits = re.compile(rb'[\xf0-\xf4](?:[^"\\\xf0-\xf4]++|\\.)*+"\s*+:').search
_DIGITS = bytes.maketrans(b"123456789", b"000000000")
_NUMBER_STARTS = bytes.maketrans(b"123456789[,:-\t\n\r", b"0" * 9 + b" " * 7)
"""Turns each digit into a zero, and each byte that can precede an integer's digits into a space."""
# Matches large numbers as older releases stored them, such as `9007199254740992.0` and `1e18`.
_maybe_shortened = re.compile(rb"\d(?:\.0|e1[6-9]|e20)(?!\d)").search
# Matches strings and brackets. An unterminated string matches up to the end of the input, so that
# each byte is scanned only once.
_brackets = re.compile(rb'"[^"\\]*+(?:\\.[^"\\]*+)*+(?:"|\\?\Z)|[\[\]{}]', re.DOTALL).finditer

Reason: TypeAlias = Literal["rounded", "repeated_name"]

_MAX_QUOTED_LENGTH: Final = 40
"""The maximum number of characters of a number or an object key to quote in a warning."""
_SAFE_DIGITS: Final = 15
"""A double can represent every integer with this many digits exactly."""

# Matches integers that may exceed 2^53. To avoid common false matches, it skips digits that
# directly follow a decimal point, and 16-digit numbers below 9e15, such as timestamps in
# microseconds.
_has_large_integer = re.compile(rb"(?<![\d.])(?:9\d{15}|\d{17})").search


def _canonical_float(text: str) -> _Written:
    """Parse a float, and prepare it so that msgspec encodes it as RFC 8785 requires."""
    number: float = _decode(text)
    # msgspec and JavaScript write the same digits, but differ in when and how they use an exponent.
    return _held(number) if 1e-4 <= abs(number) < 1e15 else msgspec.Raw(rfc8785.dumps(number))


_decode_to_store = msgspec.json.Decoder(float_hook=lambda text: _written(_decode(text))).decode
_decode_to_hash = msgspec.json.Decoder(float_hook=_canonical_float).decode


def normalise(text: bytes, limits: Limits) -> bytes:
    """Return a value as compact JSON, with the changes that a JavaScript peer would make.

    Raises `EntryFault` with reason `depth`, `value-json` (malformed, NaN, lone surrogate, number
    out of range) or `value-size`.
    """
    if _is_plain_string(text) and len(text) <= limits.value:
        parse(text)
        return _trimmed(text)
    if depth_exceeds(text, limits.depth):
        raise EntryFault("depth", f"the value is nested deeper than {limits.depth}")
    compact = _with_safe_integers(text, _decode_to_store, _encode)
    compact = compact or _encode(_with_numbers(parse(text), _written))
    if len(compact) > limits.value and _maybe_beyond_safe(compact):
        # Writing large numbers in full must not push a value such as `[1e20,1e20,…]` over the size
        # limit, so fall back to exponent notation.
        compact = _encode(_with_numbers(parse(text), _held))
    if len(compact) > limits.value:
        raise EntryFault("value-size", f"the value is larger than {limits.value} bytes")
    return _trimmed(compact)


def _trimmed(text: bytes) -> bytes:
    """Return a copy without spare capacity. msgspec may allocate 50% more memory than it needs."""
    return bytes(memoryview(text))


def _is_plain_string(text: bytes) -> bool:
    """Whether the JSON looks like a string without escapes, which needs no normalization."""
    return text[:1] == b'"' == text[-1:] and _BACKSLASH not in text


def _with_safe_integers(
    text: bytes, decode: Callable[[bytes], Any], encode: Callable[[Any], bytes]
) -> bytes | None:
    """Re-encode JSON if it is valid and none of its integers needs rounding, or else return None.

    This is a fast path. msgspec writes safe integers exactly as JavaScript does, and `decode`
    converts the floats, so there is no need to traverse the value in Python.
    """
    if _may_round(text):
        return None
    try:
        return encode(decode(text))
    except (msgspec.DecodeError, ValueError, RecursionError):
        return None


def _maybe_beyond_safe(text: bytes) -> bool:
    """Whether there are 16 digits in a row. A regular expression is far slower on long texts."""
    return b"0000000000000000" in text.translate(_DIGITS)


def respelled(stored: bytes) -> bytes:
    """Rewrite large numbers that an older release stored, in the form that `normalise` uses now."""
    return normalise(stored, _STORED) if _maybe_shortened(stored) else stored


def parse(text: bytes) -> JSON:
    """Decode JSON text. Raises `EntryFault("value-json")` if the text is invalid."""
    try:
        value: JSON = _decode(text)
    except (msgspec.DecodeError, ValueError, RecursionError) as error:
        raise EntryFault("value-json", f"the value is not valid JSON: {error}") from None
    return value


def canonical(text: bytes) -> bytes:
    """The RFC 8785 bytes of a normalised value."""
    if _is_plain_string(text):
        return text
    # msgspec sorts object keys by code point, and RFC 8785 sorts them by UTF-16 code unit. The two
    # orders can differ if a key has a character above U+FFFF.
    same_order = b"\\u" not in text and (text.isascii() or not _key_beyond_16_bits(text))
    if same_order and (written := _with_safe_integers(text, _decode_to_hash, _encode_sorted)):
        return written
    value = parse(text)
    return rfc8785.dumps(_with_numbers(value, _held) if _maybe_beyond_safe(text) else value)


def depth_exceeds(text: bytes, limit: int) -> bool:
    """Whether arrays and objects in this text are nested deeper than `limit`.

    The scan doesn't use recursion, and is skipped if there are at most `limit` opening brackets.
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
    """Return a copy of a JSON value in which each number `n` is replaced by `number(n)`."""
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
    """Return a number with JavaScript's precision: an int if it is a safe integer, else a float."""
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
    """Prepare a number for JSON encoding, rounded to JavaScript's precision.

    As in JavaScript, a whole number below 1e21 is written with all its digits and no exponent.
    """
    held = _held(number)
    if isinstance(held, float) and held.is_integer() and abs(held) < _EXPONENT_FROM:
        return msgspec.Raw(rfc8785.dumps(held))
    return held


class Loss(NamedTuple):
    """A way in which `normalise` loses information: rounding, or dropping a duplicate object key.

    The message describes the first occurrence in the value.
    """

    reason: Reason
    message: str


def losses(given: bytes, normalised: bytes | None = None) -> list[Loss]:
    """Report whether `normalise` rounds an integer or drops a duplicate key in a valid value.

    The result has at most one `Loss` for each of these two reasons. Other changes, such as the
    rounding of a long decimal fraction, aren't reported.

    Pass the result of `normalise` as `normalised` if you have it, because that can avoid parsing
    the value again.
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
        what = f"The integer {_cut(rounded[0])} was rounded to {_cut(stored)}{_and_more(rounded)}"
        found.append(Loss("rounded", f"{what}: write integers beyond 2^53 as text"))
    if repeated:
        what = f"The name {_cut(repeated[0])!r} is repeated in an object{_and_more(repeated)}"
        found.append(Loss("repeated_name", f"{what}: only its last value was kept"))
    return found


def is_rounded(digits: str) -> bool:
    """Whether storing this integer changes it. Some integers above 2^53, such as 10^18, survive."""
    return len(digits) > _SAFE_DIGITS and _stored(digits) != Decimal(digits)


def _stored(digits: str) -> Decimal:
    # Like JavaScript, `repr` writes the shortest digits that identify the double.
    return Decimal(repr(float(digits)).removesuffix(".0"))


def _may_round(given: bytes) -> bool:
    """Return whether valid JSON may contain an integer beyond 2^53, outside of its strings."""
    # First look for 16 digits at a place where a number can start, which is much cheaper.
    if b" 0000000000000000" not in b" " + given.translate(_NUMBER_STARTS):
        return False
    # Once the escaped quotes are gone, every second part between quotes is a string.
    parts = given.replace(b"\\\\", b"").replace(b'\\"', b"").split(b'"')
    return _has_large_integer(b"".join(parts[::2])) is not None


def _may_repeat(given: bytes, normalised: bytes | None) -> bool:
    """Return whether an object in this value may contain a duplicate key.

    Parsing drops duplicates, so the re-encoded value has fewer colons. An escaped colon could hide
    that difference, so it also counts as a possible duplicate.
    """
    colons = given.count(b":")
    if colons <= 1:
        return False
    kept = normalised or msgspec.json.encode(msgspec.json.decode(given))
    return colons != kept.count(b":") or b"\\u003a" in given or b"\\u003A" in given


def _cut(text: str) -> str:
    return text if len(text) <= _MAX_QUOTED_LENGTH else f"{text[:_MAX_QUOTED_LENGTH]}..."


def _and_more(cases: list[str]) -> str:
    return f" (and {len(cases) - 1:,} more)" if len(cases) > 1 else ""
