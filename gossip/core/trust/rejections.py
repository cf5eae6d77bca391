"""The reasons for which this node rejects a peer, as the `not_admitted` warning gives them.

Each text completes the sentence "Rejected web-2 because ...", and then says what to do. The texts
are only logged. The peer isn't told why it was rejected.
"""

from typing import Final

_TAMPERING: Final = (
    "If this continues, check that node, and any proxy or other device between the two nodes."
)
NEW_ID: Final = "Give one node another NODE_ID or, if that isn't set, an empty data directory."
"""The remedy for two nodes that have the same ID."""

NO_KEY: Final = (
    "it has no cluster key. Set GOSSIP_CLUSTER_KEYS_FILE there to a copy of this node's key file."
)
NO_KEY_HERE: Final = (
    "this node has no cluster key. Without one, it admits only nodes that connect to `localhost`"
    " as its own user or root, and none if it has tokens or may be behind a proxy. If that peer is"
    " one of your nodes, set GOSSIP_CLUSTER_KEYS_FILE on both (see docs/operating/cluster-keys.md)."
    " If you are upgrading a cluster that has no key, set GOSSIP_ADMISSION=off instead."
)
WANTS_ANOTHER: Final = (
    "it is looking for another node, which used to have this node's address. If both nodes belong"
    " to one cluster, add that peer to GOSSIP_BOOTSTRAP_PEERS here."
)
OTHER_KEY: Final = (
    "it has no cluster key that this node accepts. Copy the same key file"
    " (GOSSIP_CLUSTER_KEYS_FILE) to both nodes."
)
UNAUTHENTICATED: Final = (
    "it didn't authenticate, which GOSSIP_ADMISSION=require demands. Give it the same cluster key"
    " or members file as this node. A legacy node can't authenticate, and must be upgraded."
)
WANTS_AUTHENTICATION: Final = (
    "it requires authentication, which is off on this node. Set GOSSIP_CLUSTER_KEYS_FILE here to a"
    " copy of that node's key file."
)
UNLISTED: Final = (
    "it is not in the members file. If it belongs to the cluster, add its ID and public key to"
    " GOSSIP_MEMBERS_FILE on every node."
)
NO_PUBLIC_URL: Final = (
    "it announces no URL that this node can connect to. Set GOSSIP_PUBLIC_URL there. If that node"
    " is behind a proxy, use a host name other than localhost."
)
ID_TAKEN: Final = (
    "its ID is derived from another member's private key. Unset NODE_ID there, or choose another"
    " ID."
)
ID_AUTHENTICATED: Final = (
    "it didn't authenticate, and has the ID of a connected member that did. Give it the cluster"
    " key, and make sure that each node has its own ID."
)
OTHER_IDENTITY: Final = f"it authenticated as one node and then joined as another. {_TAMPERING}"
OTHER_CHALLENGER: Final = (
    f"it asked this node to authenticate again, but not as the node that had joined. {_TAMPERING}"
)
EARLY_JOIN: Final = f"it joined before it had authenticated. {_TAMPERING}"
BAD_SHARE: Final = f"it sent an invalid key for encrypting the connection. {_TAMPERING}"
BAD_MAC: Final = f"its authentication message doesn't match the cluster key. {_TAMPERING}"
BAD_SIGNATURE: Final = f"its authentication message has an invalid signature. {_TAMPERING}"


def other_cluster(theirs: str, ours: str) -> str:
    """Return the reason to reject a node whose cluster name is `theirs`, which may be empty."""
    cluster = f"the cluster {theirs!r}" if theirs else "a cluster without a name"
    return (
        f"it belongs to {cluster}, and this node belongs to {ours!r}. If the nodes belong together,"
        " set GOSSIP_CLUSTER to the same name on both."
    )


def invalid_frame(fault: str) -> str:
    """Return the reason to reject a peer that sent an invalid frame before it authenticated."""
    return (
        f"it sent an invalid frame before authenticating ({fault}). If it isn't one of your nodes,"
        " find out what is connecting to this port."
    )
