"""A signature doesn't count towards the quota, so only a well-formed one may be kept."""

import pytest

from gossip.core.fields import to_json
from gossip.core.limits import Limits
from gossip.core.replica.entries import SIGNATURE_LENGTH
from gossip.core.wire.decoding import decode_entry


def decoded(signature):
    text = to_json({"key": "k", "version": 1, "value": 1, "signature": signature})
    return decode_entry(text, Limits())


@pytest.mark.parametrize("count", [1, 2])
def test_entry_keeps_one_or_two_signatures(count):
    assert decoded("A" * SIGNATURE_LENGTH * count).signature == "A" * SIGNATURE_LENGTH * count


@pytest.mark.parametrize(
    "signature",
    [
        "A" * (SIGNATURE_LENGTH - 1),
        "A" * (SIGNATURE_LENGTH + 1),
        "A" * SIGNATURE_LENGTH * 3,
        "!" * SIGNATURE_LENGTH,
        5,
    ],
    ids=["short", "long", "three", "not base64", "number"],
)
def test_malformed_signature_is_dropped_from_entry(signature):
    entry = decoded(signature)
    assert entry.signature is None
    assert entry.raw == b"1"
