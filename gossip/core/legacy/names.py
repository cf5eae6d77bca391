"""Placeholder IDs for legacy nodes that don't have an ID of their own yet.

All such nodes call themselves `unknown-node`. To tell them apart, we add each node's host and port
to that name.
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
    """Return the placeholder ID for an unnamed legacy node at this endpoint."""
    return f"{UNNAMED} {urlsplit(endpoint).netloc}"


def is_unnamed(node_id: str | None) -> bool:
    """Whether this is the placeholder ID of a legacy node that has no ID of its own."""
    return node_id is not None and node_id.startswith(UNNAMED)
