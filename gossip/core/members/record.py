"""The record of a node: how it describes itself, signed with its own key.

A record is sent and stored as one text: the 88 characters of an Ed25519 signature in Base64, then
the very JSON that was signed. No node encodes that JSON again, so the signature stays valid
everywhere.
"""

from base64 import b64decode, b64encode
from functools import lru_cache
from hashlib import sha256

import msgspec
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey

from gossip.core.errors import EntryFault
from gossip.core.limits import Limits
from gossip.core.wire import addresses, fields
from gossip.core.wire.fields import MALFORMED, to_json

NATIVE = "gx2"
"""The capability of nodes that sign their records. `gx1` marks nodes of version 0.1, which do not,
and count as legacy nodes."""
CONFIRMS = "keep1"
"""The capability of nodes that confirm what they have stored: copies, and hand-overs."""
MESH = "mesh64"
"""The capability of nodes that keep links to all members in a cluster of up to 64. Earlier releases
do so up to 31."""
EAGER = "eager1"
"""The capability of nodes that choose the links on which they get forwarded entries."""

SIGNATURE = 88
"""Characters of the signature before a record."""
LEGACY_DIGITS, MOST_LEGACY = 8, 64
"""Hexadecimal digits for one legacy peer in a record, and the most peers that it lists."""
_LIMITS = Limits()


# Records cannot be part of a cycle, so the garbage collector need not walk thousands of them.
class PeerRecord(
    msgspec.Struct, frozen=True, kw_only=True, gc=False, rename="camel", omit_defaults=True
):
    """One node, as it describes itself; legacy nodes leave out `node_key` and `incarnation`."""

    node_id: str
    node_key: str = ""
    """64 hexadecimal digits: the Ed25519 key that signs this record."""
    public_key: str = ""
    """The key by which clients know the node; a signer's own, for instance."""
    gossip_endpoint: str | None = None
    """`ws(s)://…/ws`, checked by `addresses.gossip_url`; None: it cannot be dialed."""
    api_endpoint: str | None = None
    region: str = ""
    capabilities: tuple[str, ...] = ()
    version: str = ""
    name: str = ""
    """The name of the node for people (`GOSSIP_NODE_NAME`)."""
    software: str = ""
    """The release of the node; `version` is the one that TypeScript nodes expect."""
    cluster_keys: tuple[str, ...] = ()
    """Names of the cluster keys that it accepts. They show when a key may be removed."""
    tags: dict[str, str] = {}
    """Metadata that its operator or a local program has set (see `tags`). Shared: never change
    it."""
    legacy: str = ""
    """The legacy nodes that it is linked to (see `gossip.core.legacy.bridges`)."""
    witness: str = ""
    """If nobody can dial it: the id of one of its peers (see `witnesses`)."""
    founders: str = ""
    """While it offers to found a cluster: a hash of the members that it knows (see `bootstrap`)."""
    heartbeat: int = 0
    """The node's heartbeat interval, in milliseconds. It is 0 for release 0.8 and earlier, which by
    default send no heartbeats to native peers, and don't understand a signed `leave`."""
    incarnation: int = 0
    """Of two records of a node, the one with the greater number is the later."""
    started: int = 0
    """The first incarnation of this process: it distinguishes a restart from a renewal."""
    left: int | None = None
    """Milliseconds of wall time until which others remember that it left; None: it did not."""
    last_seen: int = 0
    """Milliseconds of our clock when it last sent something. Never signed."""
    row: str | None = None
    """Its row as members send it. Never signed: only our store has it."""

    @property
    def native(self) -> bool:
        """Whether this node speaks the protocol of signed records."""
        return NATIVE in self.capabilities

    @property
    def called(self) -> str:
        """How to name the node to people: by its name, else by its host and port."""
        return self.name or addresses.host_and_port(self.gossip_endpoint or "") or self.node_id


def bound_id(public_key: bytes) -> str:
    """The node id that belongs to a key and to no other: `0x` and its SHA-256 in hex."""
    return f"0x{sha256(public_key).hexdigest()}"


class NodeKey:
    """The private key of one node. Never shown."""

    def __init__(self, seed: bytes) -> None:
        """`seed`: the 32 bytes of an Ed25519 private key."""
        self._key = Ed25519PrivateKey.from_private_bytes(seed)
        self.public = self._key.public_key().public_bytes_raw().hex()

    def sign(self, text: bytes) -> bytes:
        """The signature, 64 bytes."""
        return self._key.sign(text)

    def seal(self, record: PeerRecord) -> str:
        """Sign our own record. Returns the text to send and store."""
        text = to_json(record)
        return b64encode(self.sign(text)).decode() + text.decode()


def is_signed(text: bytes, signature: bytes, node_key: str) -> bool:
    """Whether the owner of this node key signed this text."""
    try:
        Ed25519PublicKey.from_public_bytes(bytes.fromhex(node_key)).verify(signature, text)
    except (ValueError, InvalidSignature):
        return False
    return True


@lru_cache(maxsize=32_768)
def unseal(sealed: str) -> PeerRecord:
    """Check the signature and every field. Raises `EntryFault`.

    Cached, since a row comes from many peers and with every verdict; a check is slow.
    """
    text = sealed[SIGNATURE:].encode()
    if len(text) > _LIMITS.record:
        raise EntryFault("record")
    try:
        record = msgspec.json.decode(text, type=PeerRecord)
        signature = b64decode(sealed[:SIGNATURE], validate=True)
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
