"""`gossip.conf.cluster_key`: a written key can be read, and no other text is accepted."""

import re

import pytest

from gossip.conf.cluster_key import new_key, read_key, reveals_key, write_key
from gossip.core.trust.admission_rules import ClusterKey

ZEROS = "gossipkey_AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAZClWt"
"""The encoding of 32 zero bytes (CRC-32 190a55ad). Secret scanners rely on this exact format."""


def test_new_keys_are_different_and_can_be_read_back() -> None:
    keys = {new_key() for _ in range(100)}
    assert {read_key(write_key(key)) for key in keys} == keys
    assert {len(key.secret) for key in keys} == {32}
    assert len(keys) == 100


def test_key_text_format_is_stable() -> None:
    assert read_key(ZEROS) == ClusterKey(bytes(32))
    assert write_key(ClusterKey(bytes(32))) == ZEROS
    assert re.fullmatch(r"gossipkey_[A-Za-z0-9_-]{48}", write_key(new_key()))


@pytest.mark.parametrize("position", range(len(ZEROS)))
def test_key_with_one_wrong_character_is_rejected(position: int) -> None:
    other = "B" if ZEROS[position] != "B" else "C"
    assert read_key(ZEROS[:position] + other + ZEROS[position + 1 :]) is None


@pytest.mark.parametrize(
    "text",
    ["", "gossipkey_", "passphrase", ZEROS[:-1], ZEROS + "A", ZEROS[:-4] + "====", f" {ZEROS}"],
)
def test_malformed_key_is_rejected(text: str) -> None:
    assert read_key(text) is None


def test_whole_or_nearly_whole_cluster_key_is_detected_in_text() -> None:
    for text in (ZEROS, f"/etc/{ZEROS}", ZEROS[:50], f"{ZEROS}\n"):
        assert reveals_key(text)
    for text in ("", "/etc/gossipkey_production", "gossipkey_", "/etc/cluster.keys"):
        assert not reveals_key(text)
