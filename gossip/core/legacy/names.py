"""Placeholder ids for legacy nodes that have no identity yet, and so all use the same id.

Several may do so at once. We tell them apart by their endpoints, and give them names of our own.
"""

from urllib.parse import urlsplit

import msgspec

from gossip.core.members.record import PeerRecord

UNNAMED = "unknown-node"


def named(record: PeerRecord) -> PeerRecord:
    """Return the record, with an id made from its endpoint if the node has no id of its own."""
    if record.node_id != UNNAMED or record.gossip_endpoint is None:
        return record
    return msgspec.structs.replace(record, node_id=name_at(record.gossip_endpoint))


def name_at(endpoint: str) -> str:
    """Our name for a node without an identity that has this endpoint."""
    return f"{UNNAMED} {urlsplit(endpoint).netloc}"


def is_unnamed(node_id: str | None) -> bool:
    """Whether this is our name for a peer without an identity."""
    return node_id is not None and node_id.startswith(UNNAMED)
