"""Error messages show ordinary mistyped values, but hide those that look like generated secrets."""

import base64
from random import Random
from uuid import UUID

import pytest

from gossip.texts.redaction import named_file, without_secrets


@pytest.mark.parametrize(
    "slip",
    [
        *("192.168.100.0/33", "fd00:abcd:ef01:abcd::/129", "gossip-0.gossip-peers"),
        *("${GOSSIP_PUBLIC_URL}", "$GOSSIP_PUBLIC_URL", "production/eu-west-1"),
    ],
)
def test_mistyped_value_that_does_not_look_like_a_secret_is_not_redacted(slip):
    assert without_secrets(slip) == slip


@pytest.mark.parametrize("missing", ["secrets/cluster_keys", "gossip_cluster_keys"])
def test_ordinary_path_of_missing_file_is_not_redacted(tmp_path, missing):
    assert named_file("FILE", tmp_path / missing) == f"FILE={tmp_path / missing}"


@pytest.mark.slow
def test_random_tokens_are_redacted(tmp_path):
    rng = Random(1)
    for _ in range(2_000):
        raw = rng.randbytes(24)
        encoded = (encode(raw).decode() for encode in (base64.b64encode, base64.urlsafe_b64encode))
        for token in (raw.hex(), str(UUID(bytes=raw[:16])), *encoded):
            assert without_secrets(token) == "***"
            assert named_file("FILE", tmp_path / token).endswith("/***")
