"""The admission rules (mode, cluster keys, members file), and the proofs of the handshake.

A proof is an HMAC with a cluster key and a signature with the node key. Both cover the id and the
greeting of the first `join`, the challenge as it was sent, the dialer's share, and the role of the
prover. So a proof is worthless on another link, and when it is sent back to its maker. Later proofs
on an encrypted link cover the hash of the first exchange in place of a share, which ties them to
the keys of that link.
"""

from enum import StrEnum
from functools import lru_cache
from hashlib import sha256
from hmac import compare_digest, digest

import msgspec

from gossip.core.members.record import NodeKey, PeerRecord, is_signed
from gossip.core.wire.ciphers import Cipher, Ciphers, KeyPair
from gossip.core.wire.messages import Greeting, Proof

SECRET = 32
"""Bytes of a cluster key."""
DIALER, ACCEPTOR = b"dialer", b"acceptor"
_LABEL = b"gossipnode admission 1"


class Admission(StrEnum):
    """What a node requires of its peers (`GOSSIP_ADMISSION`)."""

    OFF = "off"
    """Nothing: every node that reaches it takes part."""
    ACCEPT = "accept"
    """Proofs are exchanged if both ends can, but peers without one take part as well."""
    REQUIRE = "require"
    """A proof: without one a peer gets nothing."""


class ClusterKey(msgspec.Struct, frozen=True):
    """A secret that members share. Only its name is ever shown."""

    secret: bytes

    @property
    def name(self) -> str:
        """Its name for peers and operators: eight hexadecimal digits that do not reveal it."""
        return digest(self.secret, b"gossipnode cluster key name", sha256).hex()[:8]

    def __repr__(self) -> str:
        return f"ClusterKey({self.name})"


class Rules(msgspec.Struct, frozen=True, kw_only=True):
    """The rules about who may take part. The files may change while the node runs."""

    cluster: str = ""
    """The cluster's name; empty: any."""
    mode: Admission = Admission.OFF
    keys: tuple[ClusterKey, ...] = ()
    """All are accepted. We prove ourselves with the first that the peer accepts."""
    members: frozenset[tuple[str, str]] | None = None
    """Node ids with their node keys in hexadecimal digits; None: every node with a cluster key."""

    @property
    def key_names(self) -> tuple[str, ...]:
        """The names of the keys, which others may see."""
        return tuple(key.name for key in self.keys)

    def accepted(self, names: tuple[str, ...]) -> str | None:
        """The first of these key names that this node accepts."""
        ours = self.key_names
        return next((name for name in names if name in ours), None)

    def lists(self, node_id: str, node_key: str) -> bool:
        """Whether the members file names this node; without one it names everybody."""
        return self.members is None or (node_id, node_key) in self.members

    def allows(self, node_id: str, node_key: str) -> bool:
        """Whether this node may take part, as far as the members file says."""
        return self.mode is not Admission.REQUIRE or self.lists(node_id, node_key)

    def expels(self, node_id: str) -> bool:
        """Whether the members file lets in no node with this id, whatever its key."""
        strict = self.mode is Admission.REQUIRE
        return strict and self.members is not None and node_id not in _ids(self.members)


@lru_cache(maxsize=1)
def _ids(members: frozenset[tuple[str, str]]) -> frozenset[str]:
    return frozenset(node_id for node_id, _ in members)


class Handshake(msgspec.Struct, kw_only=True):
    """The transcript of one link's handshake, and the identity that the other end must prove."""

    dialer: str
    """Node id of the end that dialed."""
    greeting: Greeting
    """The admission fields of that end's first `join`."""
    challenge: bytes = b""
    """The frame as it was sent; empty unless we wait for a proof."""
    node_id: str = ""
    node_key: str = ""
    offered: KeyPair | None = None
    """The acceptor's key pair, from its first challenge until the response."""
    share: bytes = b""
    """The dialer's public key, during the first exchange."""
    receive_cipher: Cipher | None = None
    """The dialer keeps it here until the proof of the acceptor, which comes in the clear."""
    exchange_hash: bytes = b""
    """The hash of the exchange that encrypted the link, once that is over."""
    record: PeerRecord | None = None
    """The dialer's unverified record, for the acceptor's log until the proof."""
    row: bytes | None = None
    """The row in the first `join` of a dialer that sends no second one."""

    @property
    def who(self) -> PeerRecord | str:
        """The record of the other end; its id, if that is all we have."""
        return self.record or self.node_id

    def _text(self, role: bytes) -> bytes:
        """The text that the end with this role signs."""
        fields = self.dialer, self.greeting.node_key, self.greeting.cluster, self.greeting.nonce
        parts = [_LABEL, role, *(each.encode() for each in fields), self.challenge]
        if self.share or self.exchange_hash:
            parts += self.share, self.exchange_hash
        return b"".join(len(part).to_bytes(8) + part for part in parts)

    def prove(self, role: bytes, node_key: NodeKey, cluster_key: ClusterKey | None) -> Proof:
        """The proof of our end, which has this role."""
        text = self._text(role)
        signature = node_key.sign(text)
        share = self.share if role == DIALER else b""
        if cluster_key is None:
            return Proof(signature, share=share)
        return Proof(signature, cluster_key.name, digest(cluster_key.secret, text, sha256), share)

    def _hash(self) -> bytes:
        return sha256(self._text(DIALER)).digest()

    def agree(self, ours: KeyPair, theirs: bytes, cluster_key: ClusterKey | None) -> Ciphers | None:
        """The ciphers of the link; None if the share of the other end is invalid."""
        try:
            return ours.agree(theirs, cluster_key.secret if cluster_key else b"", self._hash())
        except ValueError:
            return None

    def finished(self) -> "Handshake":
        """What a later exchange on this link needs. It holds no secret."""
        return Handshake(
            dialer=self.dialer,
            greeting=self.greeting,
            node_id=self.node_id,
            node_key=self.node_key,
            exchange_hash=self._hash() if self.share else self.exchange_hash,
        )

    def find_fault(self, role: bytes, proof: Proof, cluster_key: ClusterKey | None) -> str | None:
        """Why the proof of the other end is wrong, or None."""
        text = self._text(role)
        if cluster_key and not compare_digest(digest(cluster_key.secret, text, sha256), proof.mac):
            return "its proof is wrong"
        if not is_signed(text, proof.signature, self.node_key):
            return "its signature is wrong"
        return None
