"""Checks that the examples and numbers in docs/internals/protocol.md match the implementation."""

import json
import re
from hashlib import sha256

import pytest
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from gossip.core.limits import Limits
from gossip.core.machine.context import CloseCode
from gossip.core.members.record import NodeKey
from gossip.core.replica.digests import PARTS, element_of
from gossip.core.replica.entries import MAX_VERSION_LEAD, Entry
from gossip.core.roster.member import Verdict, read_row
from gossip.core.trust.admission_rules import ACCEPTOR, DIALER, ClusterKey, Handshake
from gossip.core.wire.ciphers import KeyPair
from gossip.core.wire.decoding import decode
from gossip.core.wire.messages import Body, Exchange, Join, Unknown
from tests.support.core.frames import packed
from tests.support.docs.manual import code_blocks, numbers, section, text_of

pytestmark = pytest.mark.quick

PAGE = "docs/internals/protocol.md"
DOCUMENT = text_of(PAGE)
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
EXCHANGE_HASH, FIRST_SENT, SECOND_SENT, FIRST_RECEIVED = map(
    bytes.fromhex, re.findall(r"\| `(\w{64,})` \|", section(PAGE, "Test vector"))
)


def test_handshake_implementation_matches_documented_test_vector() -> None:
    hello, challenge, first, second = (decode(frame, Limits()).body for frame in HANDSHAKE)
    key, ours = ClusterKey(SECRETS[0]), KeyPair(SECRETS[3])
    handshake = Handshake(
        dialer="node-b", greeting=hello.greeting, challenge=HANDSHAKE[1], share=ours.share
    )
    assert handshake.prove(DIALER, NodeKey(SECRETS[1]), key) == first
    assert handshake.prove(ACCEPTOR, NodeKey(SECRETS[2]), key) == second
    sends, receives = handshake.agree(ours, challenge.share, key)
    assert sends.encrypt(PING) == FIRST_SENT
    assert sends.encrypt(PING) == SECOND_SENT
    assert receives.decrypt(FIRST_RECEIVED) == PING


def test_documented_handshake_steps_reproduce_test_vector() -> None:
    said, share = json.loads(HANDSHAKE[0])["data"], decode(HANDSHAKE[2], Limits()).body.share
    texts = [said[name].encode() for name in ("nodeId", "nodeKey", "cluster", "nonce")]
    parts = [b"gossipnode admission 1", b"dialer", *texts, HANDSHAKE[1], share, b""]
    digest = sha256(b"".join(len(part).to_bytes(8) + part for part in parts)).digest()
    assert digest == EXCHANGE_HASH
    acceptor = X25519PrivateKey.from_private_bytes(SECRETS[4])
    secret = acceptor.exchange(X25519PublicKey.from_public_bytes(share))
    keys = HKDF(SHA256(), 64, SECRETS[0], b"gossipnode link 1" + digest).derive(secret)
    for key, frame in (keys[:32], FIRST_SENT), (keys[32:], FIRST_RECEIVED):
        assert ChaCha20Poly1305(key).encrypt((1).to_bytes(12), PING, None) == frame


def test_entry_hashes_match_documented_examples() -> None:
    value = json.dumps(VALUE, ensure_ascii=False).encode()
    entry, tombstone = Entry("a", 1, value), Entry("a", 2, None)
    expiring = Entry("a", 1, value, 3)
    hashes = entry.hash, element_of(entry), expiring.hash, tombstone.hash, element_of(tombstone)
    assert set(re.findall(r"`([0-9a-f]{16})`", DOCUMENT)) == {f"{each:016x}" for each in hashes}
    assert f'`{{n: 1, sum: "{entry.hash:x}"}}`' in DOCUMENT


def test_close_codes_match_documented_table() -> None:
    rows = re.findall(r"^\| ([\d, ]+) \|", section(PAGE, "Close codes"), re.MULTILINE)
    ours = {code for name, code in vars(CloseCode).items() if name.isupper()}
    of_the_server = {1001, 1009, 1012, 1013, 4012, 4013}
    assert {int(code) for row in rows for code in row.split(", ")} == ours | of_the_server


def test_documented_limits_match_defaults() -> None:
    limits = Limits()
    for page, heading, number in (
        (PAGE, "Frames", f"{limits.frame_accepted // 2**20} MiB"),
        (PAGE, "Frames", f"{limits.frame_sent:,}"),
        (PAGE, "Authentication", f"{limits.frame_of_stranger:,}"),
        (PAGE, "Close codes", f"{limits.faults}"),
        (PAGE, "Close codes", f"{limits.outbox_entries:,}"),
        (PAGE, "Close codes", f"{limits.outbox_bytes // 2**20} MiB"),
        (PAGE, "Choose a version", f"{MAX_VERSION_LEAD // 86_400_000:,}"),
        ("docs/reference/limits.md", "Remembered deletes", f"{limits.tombstones:,}"),
    ):
        assert number in numbers(section(page, heading)), heading
