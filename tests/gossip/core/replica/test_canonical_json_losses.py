"""`losses` reports exactly the values that `normalise` changes."""

import json
import random
from decimal import Decimal

import pytest

from gossip.core.limits import Limits
from gossip.core.replica.canonical_json import losses, normalise


def reasons(text: str) -> list[str]:
    given = text.encode()
    found = losses(given)
    assert losses(given, normalise(given, Limits())) == found
    assert all(len(loss.message) < 300 for loss in found)
    return [loss.reason for loss in found]


@pytest.mark.parametrize(
    "text",
    [
        "9007199254740992",
        "1000000000000000000",
        "10000000000000000000000",
        "1152921504606847000",
        "[0.12345678901234567891, 1e300, -0]",
        '[" 9007199254740993", "\\"a\\":1,\\"a\\":2"]',
        '{"a": {"a": 1}, "b": [{"a": 1}, {"a": 1}]}',
        '{"a": "\\u003a", "b": 1}',
    ],
)
def test_value_unchanged_by_normalisation_reports_no_loss(text: str) -> None:
    assert reasons(text) == []


@pytest.mark.parametrize(
    "text",
    [
        '{"a":1,"a":1}',
        '[{"x":{"a":1,"\\u0061":2}}]',
        '{"a":1,"a":"\\u003a"}',
        '{"a":1,"a":"\\u003A"}',
        '{"%s":1,"%s":2}' % ("n" * 1_000, "n" * 1_000),  # noqa: UP031
    ],
    ids=range(5),
)
def test_duplicate_object_key_is_reported(text: str) -> None:
    assert reasons(text) == ["repeated_name"]


@pytest.mark.slow
def test_integer_is_reported_only_if_rounding_changes_it() -> None:
    rng = random.Random(1)
    numbers = [2**53 + step for step in range(-3, 4)] + [2**60, 2**64, 10**300 + 1]
    numbers += [
        rng.randrange(10 ** rng.randint(14, 19)) * 10 ** rng.randrange(5) for _ in range(2_000)
    ]
    for number in numbers:
        signed = rng.choice((number, -number))
        read = json.loads(normalise(b"%d" % signed, Limits()), parse_float=Decimal)
        text = rng.choice(("%d", "[1,%d]", '{"a": %d}')) % signed
        assert reasons(text) == (["rounded"] if read != signed else []), text


def test_rounding_warning_shows_first_rounded_integer_and_how_many_more_were_rounded() -> None:
    (loss,) = losses(b"[1152921504606846976,9007199254740993,9007199254740995]")
    assert "1152921504606846976 was rounded to 1152921504606847000 (and 2 more)" in loss.message
