"""The proofs of admission: what the two ends of a link sign.

A proof is an HMAC with a cluster key and a signature with the node key. Both cover the first
`join`, the challenge as it was sent, and the role of the prover. So a proof is worthless on another
link, and when it is sent back to its maker.
"""

from hashlib import sha256
from hmac import compare_digest, digest

import msgspec

from gossip.core.members.record import NodeKey, PeerRecord, is_signed
from gossip.core.members.rules import ClusterKey
from gossip.core.wire.messages import Greeting, Join, Message, Proof

DIALER, ACCEPTOR = b"dialer", b"acceptor"
_LABEL = b"gossipnode admission 1"


class Handshake(msgspec.Struct, kw_only=True):
    """What both ends of a link said, and the identity that the other end must prove."""

    dialer: str
    """Node id of the end that dialed."""
    greeting: Greeting
    """What that end said for admission in its first `join`."""
    challenge: bytes = b""
    """The frame as it was sent; empty unless we wait for a proof."""
    node_id: str = ""
    node_key: str = ""
    record: PeerRecord | None = None
    """What the dialer said of itself, for the log of the other end."""
    waiting: tuple[Message, Join] | None = None
    """The full `join` to accept once there is a proof."""

    @property
    def who(self) -> PeerRecord | str:
        """The record of the other end; its id, if that is all we have."""
        return self.record or self.node_id

    def _text(self, role: bytes) -> bytes:
        """The text that the end with this role signs."""
        said = self.dialer, self.greeting.node_key, self.greeting.cluster, self.greeting.nonce
        parts = [_LABEL, role, *(each.encode() for each in said), self.challenge]
        return b"".join(len(part).to_bytes(8) + part for part in parts)

    def prove(self, role: bytes, node_key: NodeKey, cluster_key: ClusterKey | None) -> Proof:
        """The proof of our end, which has this role."""
        text = self._text(role)
        signature = node_key.sign(text)
        if cluster_key is None:
            return Proof(signature)
        return Proof(signature, cluster_key.name, digest(cluster_key.secret, text, sha256))

    def find_fault(self, role: bytes, proof: Proof, cluster_key: ClusterKey | None) -> str | None:
        """Why the proof of the other end is wrong, or None."""
        text = self._text(role)
        if cluster_key and not compare_digest(digest(cluster_key.secret, text, sha256), proof.mac):
            return "its proof is wrong"
        if not is_signed(text, proof.signature, self.node_key):
            return "its signature is wrong"
        return None
