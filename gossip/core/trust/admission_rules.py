"""The admission rules (mode, cluster keys, members file), and the authentication proofs.

A *proof* consists of a signature made with the node's private key and, if the two nodes share a
cluster key, an HMAC made with that key. Both cover:

- the node ID and the greeting in the first `join`;
- the challenge, exactly as it was sent;
- the dialer's share, which is its ephemeral public key;
- the sender's role, dialer or acceptor.

A proof therefore can't be replayed on another connection, or reflected back to its sender. Later
proofs on an encrypted connection cover the hash of the first exchange instead of a share, which
binds them to the encryption keys of that connection.
"""

from enum import StrEnum
from functools import lru_cache
from hashlib import sha256
from hmac import compare_digest, digest

import msgspec

from gossip.core.members.record import NodeKey, PeerRecord, is_signed
from gossip.core.trust import rejections
from gossip.core.wire.ciphers import Cipher, Ciphers, KeyPair
from gossip.core.wire.messages import Greeting, Proof

SECRET_BYTES = 32
"""The length of a cluster key, in bytes."""
DIALER, ACCEPTOR = b"dialer", b"acceptor"
_LABEL = b"gossipnode admission 1"


class Admission(StrEnum):
    """What a node requires of its peers (`GOSSIP_ADMISSION`)."""

    OFF = "off"
    """No authentication. Any node may join, unless it belongs to a cluster with another name."""
    ACCEPT = "accept"
    """Nodes authenticate if both are able to, but unauthenticated peers may also join."""
    REQUIRE = "require"
    """Every peer must authenticate before it can join or receive any data."""


class ClusterKey(msgspec.Struct, frozen=True):
    """A secret that members share. Its `repr` shows only the name, so it is safe to log."""

    secret: bytes

    @property
    def name(self) -> str:
        """An identifier of eight hexadecimal digits, which doesn't reveal the secret."""
        return digest(self.secret, b"gossipnode cluster key name", sha256).hex()[:8]

    def __repr__(self) -> str:
        return f"ClusterKey({self.name})"


class Rules(msgspec.Struct, frozen=True, kw_only=True):
    """The rules that decide which nodes may join.

    The rules can change while the node runs, if the operator edits the key file or the members
    file.
    """

    cluster: str = ""
    """The cluster's name. If it is empty, nodes with any cluster name are accepted."""
    mode: Admission = Admission.OFF
    local_only: bool = False
    """Whether only peers on a loopback connection may join. This is used with the mode `off`."""
    keys: tuple[ClusterKey, ...] = ()
    """The cluster keys that we accept. The dialer authenticates with the first of its keys that the
    acceptor has too, and the acceptor responds with the same key."""
    members: frozenset[tuple[str, str]] | None = None
    """The (node ID, hexadecimal public key) pairs in the members file, or None if there is no
    members file.
    """

    @property
    def key_names(self) -> tuple[str, ...]:
        """The names of the cluster keys, which are safe to show to other nodes."""
        return tuple(key.name for key in self.keys)

    def accepted(self, names: tuple[str, ...]) -> str | None:
        """Return the first of `names` that names one of our cluster keys, or None."""
        ours = self.key_names
        return next((name for name in names if name in ours), None)

    def lists(self, node_id: str, node_key: str) -> bool:
        """Return True if the members file lists this node, or if there is no members file."""
        return self.members is None or (node_id, node_key) in self.members

    def allows(self, node_id: str, node_key: str) -> bool:
        """Return False if authentication is required and the members file omits this node."""
        return self.mode is not Admission.REQUIRE or self.lists(node_id, node_key)

    def expels(self, node_id: str) -> bool:
        """Return True if authentication is required and the members file omits this node ID.

        Unlike `allows`, this doesn't compare public keys.
        """
        strict = self.mode is Admission.REQUIRE
        return strict and self.members is not None and node_id not in _ids(self.members)


@lru_cache(maxsize=1)
def _ids(members: frozenset[tuple[str, str]]) -> frozenset[str]:
    return frozenset(node_id for node_id, _ in members)


class Handshake(msgspec.Struct, kw_only=True):
    """The transcript of one authentication handshake, and the identity that the peer claims."""

    dialer: str
    """The ID of the node that opened the connection."""
    greeting: Greeting
    """The authentication fields of the dialer's first `join`."""
    challenge: bytes = b""
    """The challenge frame, exactly as it was sent. It is empty unless we are awaiting a proof."""
    node_id: str = ""
    node_key: str = ""
    offered: KeyPair | None = None
    """The acceptor's ephemeral key pair, kept from its first challenge until the dialer
    responds."""
    share: bytes = b""
    """The dialer's ephemeral public key. It is set only during the first exchange of proofs."""
    receive_cipher: Cipher | None = None
    """The dialer's cipher for incoming frames. It is kept here until the acceptor's authentication
    message (`Proof`) has arrived, because that message is still unencrypted."""
    exchange_hash: bytes = b""
    """The hash of the key exchange that encrypted the connection. It is set when that exchange
    ends."""
    record: PeerRecord | None = None
    """The dialer's unverified record. The acceptor uses it in log messages during the handshake."""

    @property
    def who(self) -> PeerRecord | str:
        """The peer's record for log messages, or its node ID if we have no record."""
        return self.record or self.node_id

    def _text(self, role: bytes) -> bytes:
        """Return the bytes that the node with this role (dialer or acceptor) must sign."""
        fields = self.dialer, self.greeting.node_key, self.greeting.cluster, self.greeting.nonce
        parts = [_LABEL, role, *(each.encode() for each in fields), self.challenge]
        if self.share or self.exchange_hash:
            parts += self.share, self.exchange_hash
        return b"".join(len(part).to_bytes(8) + part for part in parts)

    def prove(self, role: bytes, node_key: NodeKey, cluster_key: ClusterKey | None) -> Proof:
        """Create this node's proof. `role` is our role in the handshake, dialer or acceptor."""
        text = self._text(role)
        signature = node_key.sign(text)
        share = self.share if role == DIALER else b""
        if cluster_key is None:
            return Proof(signature, share=share)
        return Proof(signature, cluster_key.name, digest(cluster_key.secret, text, sha256), share)

    def _hash(self) -> bytes:
        return sha256(self._text(DIALER)).digest()

    def agree(self, ours: KeyPair, theirs: bytes, cluster_key: ClusterKey | None) -> Ciphers | None:
        """Derive the connection's ciphers, or return None if the peer's public key is invalid."""
        try:
            return ours.agree(theirs, cluster_key.secret if cluster_key else b"", self._hash())
        except ValueError:
            return None

    def finished(self) -> Handshake:
        """Return a copy without secrets, with only the fields needed to authenticate again."""
        return Handshake(
            dialer=self.dialer,
            greeting=self.greeting,
            node_id=self.node_id,
            node_key=self.node_key,
            exchange_hash=self._hash() if self.share else self.exchange_hash,
        )

    def find_fault(self, role: bytes, proof: Proof, cluster_key: ClusterKey | None) -> str | None:
        """Return the reason why the peer's proof is invalid, or None if it is valid."""
        text = self._text(role)
        if cluster_key and not compare_digest(digest(cluster_key.secret, text, sha256), proof.mac):
            return rejections.BAD_MAC
        if not is_signed(text, proof.signature, self.node_key):
            return rejections.BAD_SIGNATURE
        return None
