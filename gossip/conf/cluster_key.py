"""A cluster key as text: `gossipkey_` and 48 characters of URL-safe Base64.

The characters encode 32 random bytes and their CRC-32. The checksum reveals copying mistakes, and
lets a secret scanner recognize a real key offline.
"""

import re
import secrets
from base64 import urlsafe_b64decode, urlsafe_b64encode
from typing import Final
from zlib import crc32

from gossip.core.trust.admission_rules import SECRET_BYTES, ClusterKey

PREFIX: Final = "gossipkey_"

_KEY = re.compile(rf"{PREFIX}([A-Za-z0-9_-]{{48}})")
_PARTIAL_KEY = re.compile(rf"{PREFIX}[A-Za-z0-9_-]{{40}}")


def new_key() -> ClusterKey:
    """Generate a random cluster key."""
    return ClusterKey(secrets.token_bytes(SECRET_BYTES))


def write_key(key: ClusterKey) -> str:
    """Return the key as text. Keep it secret, because nodes use it to join the cluster."""
    return PREFIX + urlsafe_b64encode(key.secret + _checksum(key.secret)).decode()


def read_key(text: str) -> ClusterKey | None:
    """Return the key that this text encodes; None if it is not a key, or is damaged."""
    found = _KEY.fullmatch(text)
    if found is None:
        return None
    data = urlsafe_b64decode(found[1])
    secret, checksum = data[:SECRET_BYTES], data[SECRET_BYTES:]
    return ClusterKey(secret) if checksum == _checksum(secret) else None


def reveals_key(text: str) -> bool:
    """Return whether the text contains a key, or most of one, and so must not be shown."""
    return _PARTIAL_KEY.search(text) is not None


def _checksum(secret: bytes) -> bytes:
    return crc32(secret).to_bytes(4)
