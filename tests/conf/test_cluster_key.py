"""`gossip.conf.cluster_key`: a written key can be read, and no other text is accepted."""

import re

import pytest

from gossip.conf.cluster_key import new_key, read_key, reveals_key, write_key
from gossip.core.members.admission_rules import ClusterKey

ZEROS = "gossipkey_AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAZClWt"
"""The key of 32 zero bytes, as a scanner for secrets has to know it: CRC-32 190a55ad."""


def test_new_keys_are_different_and_can_be_read_back() -> None:
    keys = {new_key() for _ in range(100)}
    assert {read_key(write_key(key)) for key in keys} == keys
    assert {len(key.secret) for key in keys} == {32}
    assert len(keys) == 100


def test_the_format_of_a_key_is_fixed() -> None:
    assert read_key(ZEROS) == ClusterKey(bytes(32))
    assert write_key(ClusterKey(bytes(32))) == ZEROS
    assert re.fullmatch(r"gossipkey_[A-Za-z0-9_-]{48}", write_key(new_key()))


@pytest.mark.parametrize("position", range(len(ZEROS)))
def test_a_wrong_character_anywhere_in_a_key_is_noticed(position: int) -> None:
    other = "B" if ZEROS[position] != "B" else "C"
    assert read_key(ZEROS[:position] + other + ZEROS[position + 1 :]) is None


@pytest.mark.parametrize(
    "text",
    ["", "gossipkey_", "passphrase", ZEROS[:-1], ZEROS + "A", ZEROS[:-4] + "====", f" {ZEROS}"],
)
def test_a_text_that_is_no_whole_key_is_rejected(text: str) -> None:
    assert read_key(text) is None


def test_a_text_with_most_of_a_key_counts_as_revealing_it() -> None:
    for text in (ZEROS, f"/etc/{ZEROS}", ZEROS[:50], f"{ZEROS}\n"):
        assert reveals_key(text)
    for text in ("", "/etc/gossipkey_production", "gossipkey_", "/etc/cluster.keys"):
        assert not reveals_key(text)
