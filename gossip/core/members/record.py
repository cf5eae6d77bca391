"""A node's record: its description of itself, signed with its own key.

A record is sent and stored as a single string: an Ed25519 signature as 88 Base64 characters,
followed by the exact JSON that was signed. Other nodes never re-encode that JSON, so the signature
stays valid.
"""

from base64 import b64decode, b64encode
from functools import lru_cache
from hashlib import sha256

import msgspec
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey

from gossip.core import fields
from gossip.core.errors import EntryFault
from gossip.core.fields import MALFORMED, to_json
from gossip.core.limits import Limits
from gossip.core.members import addresses

NATIVE = "gx2"
"""The capability of nodes that sign their records. A node without it counts as a legacy node."""

CACHED_RECORDS = 4_096
"""How many decoded records, and how many decoded member rows, a process caches.

Every change of a tag adds a record, so the caches fill up with outdated ones. They must still hold
the members of a large cluster and the `Limits.gone` rows that `UnlistedRows.absent` reads in one
pass. Otherwise, each such pass would verify all their signatures again.
"""
SIGNATURE_LENGTH = 88
"""The length of the Base64 signature that precedes a record, in characters."""
LEGACY_DIGITS, MAX_LEGACY_PEERS = 8, 64
"""The size limits of `PeerRecord.legacy`, which lists a node's legacy peers as short hashes.

Each hash has `LEGACY_DIGITS` hexadecimal digits, and there are at most `MAX_LEGACY_PEERS` hashes.
"""
_LIMITS = Limits()


# `gc=False`: records can't form reference cycles, so the garbage collector needn't track thousands
# of them.
class PeerRecord(
    msgspec.Struct, frozen=True, kw_only=True, gc=False, rename="camel", omit_defaults=True
):
    """A node's description of itself. Legacy nodes omit `node_key` and `incarnation`."""

    node_id: str
    node_key: str = ""
    """64 hexadecimal digits: the Ed25519 key that signs this record."""
    public_key: str = ""
    """The key by which clients identify the node, such as a signer service's own public key. It
    isn't used to verify records."""
    gossip_endpoint: str | None = None
    """The node's `ws(s)://…/ws` URL, or None if the node accepts no connections."""
    api_endpoint: str | None = None
    region: str = ""
    capabilities: tuple[str, ...] = ()
    version: str = ""
    name: str = ""
    """The node's human-readable name (`GOSSIP_NODE_NAME`)."""
    software: str = ""
    """The node's software release.

    This is separate from `version`, which holds the value that legacy TypeScript nodes expect.
    """
    cluster_keys: tuple[str, ...] = ()
    """The names of the cluster keys that the node accepts.

    During a key rotation, they show whether every node has the new key, so that the old one can be
    removed.
    """
    tags: dict[str, str] = {}
    """Metadata set by the node's operator or a local program (see `tags`). The dict is shared, so
    never modify it."""
    legacy: str = ""
    """Short hashes of the IDs of the legacy nodes that this node is connected to, joined into one
    string. It lists at most `MAX_LEGACY_PEERS` (64) nodes (see `gossip.core.legacy.bridges`)."""
    witness: str = ""
    """For a node that accepts no connections, the ID of a peer that monitors it (see
    `witnesses`)."""
    founders: str = ""
    """The node's offer to start a new cluster, or an empty string if it makes no offer.

    The offer is a hash of the IDs of all active members, including the node itself. The node starts
    the cluster once all of those members have published the same hash. This lets nodes agree even
    if they can't all connect to each other (see `gossip.core.replication.bootstrap`).

    A node makes no offer if it is connected to every member, or if the cluster is too large for a
    full mesh.
    """
    heartbeat: int = 0
    """The node's heartbeat interval, in milliseconds.

    It is 0 for a legacy node. A peer with a shorter interval pings this node (see `heartbeats`).
    """
    incarnation: int = 0
    """A sequence number that increases each time that the node publishes its record."""
    started: int = 0
    """The incarnation with which the node started. It changes only on a restart."""
    left: int | None = None
    """If the node has left, the Unix time in milliseconds until which other nodes remember that.
    Otherwise None."""
    last_seen: int = 0
    """When the node was last seen, as Unix time in milliseconds. It is local and never signed.

    For a node that we consider alive, this is the time when we stored its record.
    """
    row: str | None = None
    """The node's encoded row in the member table. This field is only stored locally, and never
    signed."""

    @property
    def native(self) -> bool:
        """Whether this is a gossipnode node that signs its records, rather than a legacy node."""
        return NATIVE in self.capabilities

    @property
    def called(self) -> str:
        """The node's display name: its name if it has one, or else its host and port, or its ID."""
        return self.name or addresses.host_and_port(self.gossip_endpoint or "") or self.node_id


def bound_id(public_key: bytes) -> str:
    """Derive a node ID from a public key: `0x` followed by the key's SHA-256 hash in hex."""
    return f"0x{sha256(public_key).hexdigest()}"


class NodeKey:
    """A node's private signing key. It is never displayed or sent to other nodes."""

    def __init__(self, seed: bytes) -> None:
        """`seed`: the 32 bytes of an Ed25519 private key."""
        self._key = Ed25519PrivateKey.from_private_bytes(seed)
        self.public = self._key.public_key().public_bytes_raw().hex()

    def sign(self, text: bytes) -> bytes:
        """Return the 64-byte Ed25519 signature of `text`."""
        return self._key.sign(text)

    def seal(self, record: PeerRecord) -> str:
        """Sign our own record. Returns the text to send and store."""
        text = to_json(record)
        return b64encode(self.sign(text)).decode() + text.decode()


def is_signed(text: bytes, signature: bytes, node_key: str) -> bool:
    """Whether the owner of this node key signed this text."""
    try:
        Ed25519PublicKey.from_public_bytes(bytes.fromhex(node_key)).verify(signature, text)
    except ValueError, InvalidSignature:
        return False
    return True


@lru_cache(maxsize=CACHED_RECORDS)
def unseal(sealed: str) -> PeerRecord:
    """Verify and decode a signed record. Raises `EntryFault` if the signature or a field is bad.

    Verification is slow, so the result is cached. The same record arrives from many peers, and
    again with every verdict.
    """
    text = sealed[SIGNATURE_LENGTH:].encode()
    if len(text) > _LIMITS.record:
        raise EntryFault("record")
    try:
        record = msgspec.json.decode(text, type=PeerRecord)
        signature = b64decode(sealed[:SIGNATURE_LENGTH], validate=True)
    except MALFORMED:
        raise EntryFault("record") from None
    if not (is_signed(text, signature, record.node_key) and _is_valid(record)):
        raise EntryFault("record")
    return record


def _is_valid(record: PeerRecord) -> bool:
    endpoint, api = record.gossip_endpoint, record.api_endpoint
    lists = record.capabilities, record.cluster_keys
    described = record.public_key, record.region, record.version, record.name, record.software
    texts = (*described, *lists[0], *lists[1])
    return (
        record.native
        and not record.last_seen
        and record.row is None
        and fields.is_text(record.node_id, _LIMITS.node_id)
        and fields.integer(record.incarnation) is not None
        and all(len(text.encode()) <= _LIMITS.text for text in texts)
        and all(len(texts) <= _LIMITS.capabilities for texts in lists)
        and (endpoint is None or addresses.gossip_url(endpoint, _LIMITS) is not None)
        and (api is None or addresses.api_url(api, _LIMITS) is not None)
    )
