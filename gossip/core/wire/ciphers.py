"""Encrypts the frames of one link, with keys that its handshake agreed on.

Each end sends a fresh X25519 key, its share, and both proofs cover both shares. So nobody in
between can replace or remove one, and a cluster key that leaks later opens no recorded traffic.

    RFC 7748 (X25519), RFC 5869 (HKDF), RFC 8439 (ChaCha20-Poly1305).
"""

from typing import NamedTuple

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

KEY_SIZE = 32
"""Bytes of a share, of its secret, and of the key for one direction."""
TAG_SIZE = 16
"""Bytes by which encryption makes a frame longer."""
_NONCE_SIZE = 12
_LABEL = b"gossipnode link 1"


class Cipher:
    """One direction of a link. The nonce counts frames: none can be dropped, repeated or moved."""

    def __init__(self, key: bytes) -> None:
        self._aead = ChaCha20Poly1305(key)
        self._count = 0

    def _nonce(self) -> bytes:
        self._count += 1
        return self._count.to_bytes(_NONCE_SIZE)

    def encrypt(self, frame: bytes) -> bytes:
        """Encrypt the next frame. The caller must send it, or close the link."""
        return self._aead.encrypt(self._nonce(), frame, None)

    def decrypt(self, data: bytes) -> bytes | None:
        """Decrypt the next frame. None if this is not it: the caller must close the link."""
        try:
            return self._aead.decrypt(self._nonce(), data, None)
        except InvalidTag:
            return None


class Ciphers(NamedTuple):
    """Both directions of a link."""

    from_dialer: Cipher
    to_dialer: Cipher


class KeyPair:
    """Our half of one key exchange. Never use it for a second link."""

    def __init__(self, secret: bytes) -> None:
        self._key = X25519PrivateKey.from_private_bytes(secret)
        self.share = self._key.public_key().public_bytes_raw()

    def agree(self, theirs: bytes, cluster_secret: bytes, exchange_hash: bytes) -> Ciphers:
        """Derive the keys of the link. Raises `ValueError` if `theirs` is no valid share."""
        shared = self._key.exchange(X25519PublicKey.from_public_bytes(theirs))
        keys = HKDF(SHA256(), 2 * KEY_SIZE, cluster_secret, _LABEL + exchange_hash).derive(shared)
        return Ciphers(Cipher(keys[:KEY_SIZE]), Cipher(keys[KEY_SIZE:]))
