"""Checks that the examples and numbers in docs/internals/protocol.md match the implementation."""

import json
import re
from hashlib import sha256

import pytest
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from gossip.core.context import CloseCode
from gossip.core.limits import Limits
from gossip.core.members.admission_rules import ACCEPTOR, DIALER, ClusterKey, Handshake
from gossip.core.members.member import Verdict, read_row
from gossip.core.members.record import NodeKey
from gossip.core.replica.digests import PARTS, element_of
from gossip.core.replica.entries import MAX_VERSION_LEAD, Entry
from gossip.core.wire.ciphers import KeyPair
from gossip.core.wire.decoding import decode
from gossip.core.wire.messages import Body, Exchange, Join, Unknown
from tests.support.core.frames import packed
from tests.support.docs.manual import code_blocks, text_of

DOCUMENT = text_of("docs/internals/protocol.md")
_TEXT = "".join(code_blocks(DOCUMENT, "json"))
# The document abbreviates the set digest in one example, so restore its full length.
EXAMPLES = _TEXT.replace("AAAAAAAAAAA…", packed([0] * PARTS)).encode().splitlines()
VALUE = {"b": 1.5, "a": [1, None, "€"]}


@pytest.mark.parametrize("frame", EXAMPLES)
def test_documented_example_frames_are_valid(frame: bytes) -> None:
    assert not isinstance(decode(frame, Limits()).body, Unknown)


def test_every_message_type_has_documented_example() -> None:
    shown = {type(decode(frame, Limits()).body) for frame in EXAMPLES}
    assert {*Body.__subclasses__(), *Exchange.__subclasses__()} - shown == {Exchange, Unknown}


def test_documented_join_example_has_valid_signed_membership_entry() -> None:
    joins = [decode(frame, Limits()).body for frame in EXAMPLES]
    [row] = [join.row for join in joins if isinstance(join, Join) and join.row]
    entry, record = read_row(row)
    assert (entry.key, entry.version) == (
        record.node_id,
        4 * record.incarnation + Verdict.ALIVE,
    )


_CHALLENGE = next(number for number, frame in enumerate(EXAMPLES) if b'"challenge"' in frame)
HANDSHAKE = EXAMPLES[_CHALLENGE - 1 : _CHALLENGE + 3]
SECRETS = [bytes([number]) * 32 for number in range(1, 6)]
PING = b'{"type":"sync","data":{"x":"ping"},"ttl":0}'


def vector(name: str) -> bytes:
    return bytes.fromhex(re.search(rf"\| {name} \| `(\w+)` \|", DOCUMENT)[1])


def test_handshake_implementation_matches_documented_test_vector() -> None:
    hello, challenge, first, second = (decode(frame, Limits()).body for frame in HANDSHAKE)
    key, ours = ClusterKey(SECRETS[0]), KeyPair(SECRETS[3])
    handshake = Handshake(
        dialer="node-b", greeting=hello.greeting, challenge=HANDSHAKE[1], share=ours.share
    )
    assert handshake.prove(DIALER, NodeKey(SECRETS[1]), key) == first
    assert handshake.prove(ACCEPTOR, NodeKey(SECRETS[2]), key) == second
    sends, receives = handshake.agree(ours, challenge.share, key)
    assert sends.encrypt(PING) == vector("First frame of the initiator")
    assert sends.encrypt(PING) == vector("Second frame of the initiator")
    assert receives.decrypt(vector("First frame of the acceptor")) == PING


def test_documented_handshake_steps_reproduce_test_vector() -> None:
    said, share = json.loads(HANDSHAKE[0])["data"], decode(HANDSHAKE[2], Limits()).body.share
    texts = [said[name].encode() for name in ("nodeId", "nodeKey", "cluster", "nonce")]
    parts = [b"gossipnode admission 1", b"dialer", *texts, HANDSHAKE[1], share, b""]
    digest = sha256(b"".join(len(part).to_bytes(8) + part for part in parts)).digest()
    assert digest == vector("Exchange hash")
    acceptor = X25519PrivateKey.from_private_bytes(SECRETS[4])
    secret = acceptor.exchange(X25519PublicKey.from_public_bytes(share))
    keys = HKDF(SHA256(), 64, SECRETS[0], b"gossipnode link 1" + digest).derive(secret)
    for key, name in (keys[:32], "initiator"), (keys[32:], "acceptor"):
        sealed = ChaCha20Poly1305(key).encrypt((1).to_bytes(12), PING, None)
        assert sealed == vector(f"First frame of the {name}")


def test_entry_hashes_match_documented_examples() -> None:
    value = json.dumps(VALUE, ensure_ascii=False).encode()
    entry, tombstone = Entry("a", 1, value), Entry("a", 2, None)
    assert f"entry hash `{entry.hash:016x}` and the element `{element_of(entry):016x}`" in DOCUMENT
    assert f'`{{n: 1, sum: "{entry.hash:x}"}}`' in DOCUMENT
    assert f"`expiresAt` of 3, the entry hash is `{Entry('a', 1, value, 3).hash:016x}`" in DOCUMENT
    assert (
        f"hash `{tombstone.hash:016x}` and the element `{element_of(tombstone):016x}`" in DOCUMENT
    )


def test_close_codes_match_documented_table() -> None:
    table = DOCUMENT.split("### Close codes\n")[1].split("\n## ")[0]
    rows = re.findall(r"^\| ([\d, ]+) \|", table, re.MULTILINE)
    ours = {code for name, code in vars(CloseCode).items() if name.isupper()}
    of_the_server = {1001, 1009, 1012, 1013, 4012, 4013}
    assert {int(code) for row in rows for code in row.split(", ")} == ours | of_the_server


def test_documented_limits_match_defaults() -> None:
    limits = Limits()
    mib = 1_048_576
    for text in (
        f"is invalid above {limits.frame_accepted // mib} MiB, ",
        f"nodes send at most {limits.frame_sent:,} bytes.",
        f"five seconds to authenticate, and limits it to {limits.frame_of_stranger:,} bytes",
        f"sent {limits.faults} invalid frames, ",
        f"{limits.outbox_entries:,} entries or {limits.outbox_bytes // mib} MiB are queued",
        f"more than {MAX_VERSION_LEAD // 86_400_000:,} days ahead",
    ):
        assert text in DOCUMENT
    assert f"up to {limits.tombstones:,} older tombstones" in text_of("docs/reference/limits.md")
