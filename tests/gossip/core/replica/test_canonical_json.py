"""Tests that values are normalized to match how a JavaScript peer represents them."""

import json
from hashlib import sha256
from typing import Any

import pytest

from gossip.core.errors import EntryFault
from gossip.core.limits import Limits
from gossip.core.replica.canonical_json import canonical, depth_exceeds, normalise, parse, respelled
from gossip.core.replica.entries import Entry
from gossip.stores.entry_row import entry_to_row
from gossip.stores.integrity import entry_from_row
from tests.support.child_process import ROOT

LIMITS = Limits()
VECTORS: list[dict[str, str]] = json.loads(
    (ROOT / "tests/compatibility/vectors/values.json").read_text()
)["values"]
"""Test vectors that a JavaScript engine generated. See `tests/compatibility/vectors/make.mjs`."""


def reason(text: bytes) -> str:
    """Return the reason with which `normalise` rejects this value."""
    with pytest.raises(EntryFault) as fault:
        normalise(text, LIMITS)
    return fault.value.reason


@pytest.mark.parametrize("vector", VECTORS, ids=lambda vector: ascii(vector["text"])[:40])
def test_normalised_value_matches_javascript_vectors(vector: dict[str, str]) -> None:
    ours = normalise(vector["text"].encode(), LIMITS)
    theirs = normalise(vector["javascript"].encode(), LIMITS)
    assert canonical(ours) == canonical(theirs) == vector["canonical"].encode()
    assert sha256(canonical(ours)).hexdigest() == vector["sha256"]
    assert normalise(ours, LIMITS) == ours
    assert typed(parse(ours)) == typed(parse(theirs))


INTEGERS = [vector for vector in VECTORS if vector["javascript"].removeprefix("-").isdecimal()]


@pytest.mark.parametrize("vector", INTEGERS, ids=lambda vector: ascii(vector["text"])[:40])
def test_integer_is_formatted_like_javascript(vector: dict[str, str]) -> None:
    assert normalise(vector["text"].encode(), LIMITS) == vector["javascript"].encode()
    in_object = normalise(b'{"n":[%b]}' % vector["text"].encode(), LIMITS)
    assert in_object == b'{"n":[%b]}' % vector["javascript"].encode()


@pytest.mark.parametrize(
    ("stored", "today"),
    [
        (b"1e18", b"1000000000000000000"),
        (b"-9007199254740992.0", b"-9007199254740992"),
        (b'{"a":[1.2345678901234568e20]}', b'{"a":[123456789012345680000]}'),
        (b'["1e18",1e21,1.5,1e-7,"v1.0"]', b'["1e18",1e21,1.5,1e-7,"v1.0"]'),
    ],
)
def test_reformatting_numbers_stored_by_older_release_does_not_change_entry_hash(
    stored: bytes, today: bytes
) -> None:
    assert respelled(stored) == today
    assert entry_from_row(entry_to_row(Entry("k", 5, stored))).raw == today
    # Both spellings must compare equal, so that old and new releases find nothing to repair.
    earlier, later = Entry("k", 5, stored), Entry("k", 5, today)
    assert (earlier, earlier.hash, earlier.tag) == (later, later.hash, later.tag)
    assert not earlier.ties(later)


@pytest.mark.slow
def test_large_numbers_keep_exponent_if_full_digits_exceed_size_limit() -> None:
    short = b"[" + b",".join([b"1e20"] * (LIMITS.value // 5)) + b"]"
    assert normalise(short, LIMITS) == short
    assert reason(short[:-1] + b",1e20]") == "value-size"


def typed(value: Any) -> Any:
    """Make a value comparable including the types of its numbers, and ignoring object key order."""
    if isinstance(value, dict):
        return sorted((key, typed(item)) for key, item in value.items())
    if isinstance(value, list):
        return [typed(item) for item in value]
    return type(value).__name__, repr(value)


@pytest.mark.parametrize(
    "text",
    [
        *(b"", b" ", b"nul", b"NaN", b"Infinity", b"-Infinity", b"[1,]", b"{1:2}", b"{'a':1}"),
        *(b"01", b"+1", b".5", b"1.", b"1 2", b"[1", b'"a', b"\xef\xbb\xbf1", b'"\x00"', b'"\n"'),
        *(b'"\xff"', b'"\xc0\x80"', b'"\xed\xa0\x80"', b'"\\x41"', b"// 1", b"\x00"),
        *(rb'"\ud800"', rb'"\udc00\ud800"', rb'"\ud800 and more text"', rb'{"\udfff":1}'),
        *(b"1e400", b"-1e400", b"1" + b"0" * 400, b"[" + b"9" * 5_000 + b"]"),
    ],
    ids=lambda text: ascii(text)[:30],
)
def test_invalid_json_lone_surrogates_and_infinite_numbers_are_refused(text: bytes) -> None:
    assert reason(text) == "value-json"


def nested(depth: int) -> bytes:
    return b'{"a":[' * (depth // 2) + b"[" * (depth % 2) + b"]" * (depth % 2) + b"]}" * (depth // 2)


def test_value_nested_beyond_depth_limit_is_rejected() -> None:
    assert normalise(nested(LIMITS.depth), LIMITS) == nested(LIMITS.depth)
    assert reason(nested(LIMITS.depth + 1)) == "depth"
    assert reason(nested(200_000)) == "depth"


def test_brackets_in_strings_do_not_count_as_depth() -> None:
    text = b'["' + rb"[\"{\\" * 100 + b'"]'
    assert not depth_exceeds(text, 1)
    assert normalise(text, LIMITS) == text


def test_sibling_arrays_do_not_increase_depth() -> None:
    assert not depth_exceeds(b"[" + b"[]," * 100 + b"[]]", 2)
    assert depth_exceeds(b"[" + b"[]," * 100 + b"[[]]]", 2)


def test_white_space_does_not_count_in_the_size_limit_of_a_value() -> None:
    largest = b'"' + b"x" * (LIMITS.value - 2) + b'"'
    assert normalise(b" " * 1_000 + largest, LIMITS) == largest
    assert reason(b'"x' + largest[1:]) == "value-size"


def test_depth_check_of_unterminated_string_takes_linear_time() -> None:
    # A regex that required the closing quote would take quadratic time on this input: half a minute
    # instead of milliseconds.
    hostile = b"[]" * 40 + b'"' + b'\\"' * 65_536
    assert not depth_exceeds(hostile, 32)
