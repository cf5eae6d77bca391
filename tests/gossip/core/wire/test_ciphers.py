"""The encryption of frames, and the derivation of a connection's keys."""

import pytest
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from gossip.core.trust.admission_rules import Handshake
from gossip.core.wire.ciphers import Cipher, KeyPair
from gossip.core.wire.messages import Greeting
from tests.support.core.core_handshake import KEY, OTHER_KEY

# The private keys and their shared secret are from RFC 7748, section 6.1.
ALICE = KeyPair(bytes.fromhex("77076d0a7318a57d3c16c17251b26645df4c2f87ebc0992ab177fba51db92c2a"))
BOB = KeyPair(bytes.fromhex("5dab087e624a8a4b79e17f8b83800ee66f3bb1292618b6fd1c2f8b27ff88e0eb"))
SHARED = bytes.fromhex("4a5d9d5ba4ce2de1728e3bf480350f25e07e21c947d19e3376f09b3c1e161742")
SECRET = b"s" * 32


def test_keys_and_nonces_follow_documented_protocol():
    """Other tests run the same code at both ends, so they would miss an incompatible change."""
    keys = HKDF(SHA256(), 64, salt=SECRET, info=b"gossipnode link 1hash").derive(SHARED)
    ciphers = ALICE.agree(BOB.share, SECRET, b"hash")
    for cipher, key in (ciphers.from_dialer, keys[:32]), (ciphers.to_dialer, keys[32:]):
        for nonce in bytes(11) + b"\x01", bytes(11) + b"\x02":
            assert ChaCha20Poly1305(key).decrypt(nonce, cipher.encrypt(b"frame"), None) == b"frame"


def test_equal_frames_have_different_ciphertexts():
    cipher = Cipher(SECRET)
    assert len({cipher.encrypt(b"frame") for _ in range(300)}) == 300


@pytest.mark.parametrize(
    ("order", "expected"),
    [([0, 1], [b"a", b"b"]), ([0, 0], [b"a", None]), ([1, 0], [None, None]), ([1], [None])],
    ids=["in order", "replayed", "reordered", "dropped"],
)
def test_frames_decrypt_only_once_and_in_order(order, expected):
    sender, receiver = Cipher(SECRET), Cipher(SECRET)
    frames = [sender.encrypt(b"a"), sender.encrypt(b"b")]
    assert [receiver.decrypt(frames[index]) for index in order] == expected


def test_frame_with_any_changed_byte_fails_decryption():
    frame = Cipher(SECRET).encrypt(b"frame")
    for index in range(len(frame)):
        changed = frame[:index] + bytes([frame[index] ^ 1]) + frame[index + 1 :]
        assert Cipher(SECRET).decrypt(changed) is None


@pytest.mark.parametrize(
    ("cluster_key", "challenge", "expected"),
    [(KEY, b"a", b"frame"), (OTHER_KEY, b"a", None), (None, b"a", None), (KEY, b"b", None)],
    ids=["same", "other key", "no key", "other handshake"],
)
def test_decryption_needs_same_cluster_key_and_handshake(cluster_key, challenge, expected):
    def handshake(challenge):
        return Handshake(dialer="a", greeting=Greeting(""), challenge=challenge, share=ALICE.share)

    frame = handshake(b"a").agree(ALICE, BOB.share, KEY).from_dialer.encrypt(b"frame")
    receiver = handshake(challenge).agree(BOB, ALICE.share, cluster_key).from_dialer
    assert receiver.decrypt(frame) == expected
