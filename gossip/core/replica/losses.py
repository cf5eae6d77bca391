"""Finds what `values.normalise` loses of a value, so that its writer can be warned.

JavaScript rounds an integer beyond 2^53, and keeps only the last of two members with one name. All
nodes must hash the same value, so we do the same.
"""

import json
import re
from collections import Counter
from decimal import Decimal
from typing import Final, Literal, NamedTuple, TypeAlias

import msgspec

Reason: TypeAlias = Literal["rounded", "repeated_name"]

_SHOWN: Final = 40
"""Characters of a number or a name in a message."""
_SAFE_DIGITS: Final = 15
"""A double holds every integer of this length."""

_ZEROS: Final = bytes.maketrans(b"123456789", b"000000000")
_LONG: Final = b"0" * (_SAFE_DIGITS + 1)
# Skips fractions, ids that are texts, and times in microseconds.
_has_large_integer = re.compile(rb'(?<![\d."])(?:9\d{15}|\d{17})').search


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
    return _LONG in given.translate(_ZEROS) and _has_large_integer(given) is not None


def _may_repeat(given: bytes, normalised: bytes | None) -> bool:
    """A member that is dropped takes its colon along. An escaped colon could make up for it."""
    colons = given.count(b":")
    if colons <= 1:
        return False
    kept = normalised or msgspec.json.encode(msgspec.json.decode(given))
    return colons != kept.count(b":") or b"\\u003a" in given or b"\\u003A" in given


def _cut(text: str) -> str:
    return text if len(text) <= _SHOWN else f"{text[:_SHOWN]}..."


def _others(cases: list[str]) -> str:
    return f" (and {len(cases) - 1:,} more)" if len(cases) > 1 else ""
