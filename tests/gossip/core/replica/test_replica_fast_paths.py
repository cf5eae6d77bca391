"""Tests that the fast paths for encoding and hashing match the straightforward implementations."""

import struct
from collections.abc import Iterator
from hashlib import sha256
from random import Random

import pytest
import rfc8785

from gossip.core.errors import EntryFault
from gossip.core.limits import Limits
from gossip.core.replica import canonical_json
from gossip.core.replica.digests import element_of, ranges_of
from gossip.core.replica.entries import MAX_VERSION, Entry
from gossip.core.replica.state import StateMap

LIMITS = Limits(value=120, depth=3)
CHARACTERS = (
    *("a", "B", "e", "0", "-0", "1.5", "9" * 16, " ", "/", "[", "{", ":", ",", "\x7f"),
    *("ä", "\u2028", "\ue000", "\uffff", "😀", "\U0010ffff"),
    *(r"\"", r"\\", r"\/", r"\n", r"\b", r"\u0000", r"\u001F", r"\u0041", r"\ud83d\ude00"),
)
NUMBERS = (
    *("0", "-0", "1", "-17", "999999999999999", "1000000000000000", "9007199254740991"),
    *("9007199254740993", "-9007199254740992", "18446744073709551616", "1" + "0" * 21),
    *("0.0", "-0.0", "1.0", "1.5", "1e2", "1E+2", "-0e0", "1e-7", "1e20", "1e21", "1e400"),
)
DAMAGE = b'"', b"\\", b",", b"\n", b"\xff", b"\xed\xa0\x80", rb"\ud800", b" "


def number(rng):
    sign = rng.choice(("", "-"))
    match rng.randrange(7):
        case 0:
            return repr(struct.unpack("d", rng.randbytes(8))[0])
        case 1:
            return f"{sign}{rng.random() * 10 ** rng.randint(-9, 23)}"
        case 2:
            return (
                f"{sign}{rng.getrandbits(rng.randint(1, 70))}.{rng.getrandbits(rng.randint(1, 90))}"
            )
        case 3:
            # These can lie exactly between two shortest decimal representations.
            return f"{sign}{rng.getrandbits(53) / 2 ** rng.randrange(12)}"
        case 4:
            return f"{sign}{rng.getrandbits(rng.randint(48, 66))}"
        case _:
            return rng.choice(NUMBERS)


def json_text(rng: Random, depth: int = 0) -> str:
    def string() -> str:
        return f'"{"".join(rng.choices(CHARACTERS, k=rng.randrange(3)))}"'

    items = range(rng.randrange(4))
    comma = rng.choice((",", ", ", ",\n", ",\t", ",\r"))
    match rng.randrange(6 if depth <= LIMITS.depth else 3):
        case 0:
            return string()
        case 1:
            return number(rng)
        case 2:
            return rng.choice(("null", "true", "false", "7"))
        case 3:
            return f"[{comma.join(json_text(rng, depth + 1) for _ in items)}]"
        case _:
            return f"{{{comma.join(f'{string()}:{json_text(rng, depth + 1)}' for _ in items)}}}"


def texts(count=10_000) -> Iterator[bytes]:
    rng = Random(1)
    yield from (b'"', b'"a","b"', b'"%b"' % (b"x" * (LIMITS.value - 1)))
    for _ in range(count):
        text = json_text(rng).encode()
        at = rng.randrange(len(text) + 1)
        yield text if rng.random() < 0.8 else text[:at] + rng.choice(DAMAGE) + text[at:]


def results() -> list[tuple[bytes, ...] | str]:
    def result(text: bytes) -> tuple[bytes, ...] | str:
        try:
            normal = canonical_json.normalise(text, LIMITS)
        except EntryFault as fault:
            return f"{fault.reason}: {fault}"
        return text, normal, canonical_json.canonical(normal), canonical_json.canonical(text)

    return [result(text) for text in texts()]


@pytest.mark.slow
def test_json_fast_paths_give_same_output_and_errors_as_slow_path(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    fast = results()
    monkeypatch.setattr(canonical_json, "_is_plain_string", lambda _text: False)
    monkeypatch.setattr(canonical_json, "_with_safe_integers", lambda *_: None)
    for ours, plain in zip(fast, results(), strict=True):
        assert ours == plain
    assert {"depth", "value-json", "value-size"} == {
        each.partition(":")[0] for each in fast if isinstance(each, str)
    }


@pytest.mark.parametrize(
    "value",
    ["0.25", repr(1 / 3), "1e-9", '"Sale 🎉"', '"order 1234567890123456789"', "1798913777346000"],
)
def test_everyday_values_are_not_traversed_in_python(monkeypatch, value):
    text = f'{{"b":{value},"a":1}}'.encode()
    expected = rfc8785.dumps(canonical_json.parse(text))
    monkeypatch.delattr(canonical_json, "_with_numbers")
    for keep in canonical_json.normalise, canonical_json.exact:
        assert canonical_json.canonical(keep(text, LIMITS)) == expected


def entries(rng: Random, count: int) -> Iterator[Entry]:
    for _ in range(count):
        yield Entry(
            f"{rng.choice(CHARACTERS)}{rng.randrange(20)}",
            rng.randint(1, MAX_VERSION),
            rng.choice((None, b"null", b'"text"', b'{"b":1.5,"a":[]}')),
            rng.choice((None, rng.randint(1, MAX_VERSION))),
        )


def plain_hashes(entry: Entry) -> tuple[bytes, bytes, int, int]:
    """Compute the value hash, full entry hash, entry hash and element from the protocol's rules."""
    of_key = sha256(entry.key.encode()).digest()
    of_value = b"" if entry.deleted else sha256(rfc8785.dumps(entry.data)).digest()
    fields = of_key.hex(), entry.version, entry.deleted, of_value.hex() or None, entry.expires_at
    digest = sha256(rfc8785.dumps(fields)).digest()
    return of_value, digest, int.from_bytes(digest[:8]), int.from_bytes(of_key[:2] + digest[2:8])


def test_entry_hashes_match_protocol_definition() -> None:
    for first in entries(Random(2), 1_000):
        for entry in first, first.raised_to(first.version // 2 + 1):
            ours = entry.value_hash, entry.digest, entry.hash, element_of(entry)
            assert ours == plain_hashes(entry)


@pytest.mark.slow
def test_summary_matches_entries_after_random_merges_and_removals() -> None:
    rng, state = Random(3), StateMap()
    for _ in range(10):
        for entry in entries(rng, 700):
            if state.merge(entry) and rng.random() < 0.3:
                state.forget(entry)
        held = {entry.key: plain_hashes(entry)[2:] for entry in state.entries()}
        elements = sorted((element, key) for key, (_, element) in held.items())
        assert list(state.summary.elements(ranges_of(b""))) == elements
        assert state.summary.count == len(held)
        assert state.summary.total == sum(hashed for hashed, _ in held.values())
