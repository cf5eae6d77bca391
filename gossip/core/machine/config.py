"""The settings of a node, with their units and defaults.

All times are in seconds. `gossip.conf` builds a `Config` from the environment and reports invalid
values. The core itself never reads the environment.
"""

import msgspec

from gossip.core.limits import Limits
from gossip.core.members.record import NodeKey
from gossip.core.trust.admission_rules import Rules

SWEEP_INTERVAL = 1.0
"""The seconds between two of the periodic checks of members and connections (`HealthSweep`)."""
MIN_IDLE_TIMEOUT = 2 * SWEEP_INTERVAL
"""The lower limit, in seconds, on the timeout for closing a silent connection.

It allows for two periodic checks: one to ping the peer, and one to find that it didn't respond.
"""


class Config(msgspec.Struct, frozen=True, kw_only=True):
    """The settings of one node."""

    node_id: str
    public_key: str
    gossip_endpoint: str | None
    """The `ws(s)://host:port/ws` URL of this node, or None if it can't accept connections, for
    example because it is behind NAT."""
    api_endpoint: str
    region: str = "local"
    """The region that this node announces. The default is the value that TypeScript nodes send."""
    name: str = ""
    """`GOSSIP_NODE_NAME`: a human-readable name for this node."""
    tags: dict[str, str] = {}
    """`GOSSIP_TAGS`: the tags that this node has at startup."""
    software: str = ""
    """The gossipnode version that this node runs."""
    node_key: NodeKey | None = None
    """The private key that signs this node's record. If None, each process generates a new key."""
    bootstrap: tuple[str, ...] = ()
    """The URLs of the bootstrap peers. The node connects to them first, and retries
    indefinitely."""
    lists_only_itself: bool = False
    """Whether the operator's only bootstrap URL is this node's own, which `bootstrap` leaves out.

    A new node then checks who answers at that URL before it starts a cluster.
    """
    found_after: float = 60.0
    """`GOSSIP_FOUND_AFTER`: how long a new node waits for its bootstrap peers before it starts a
    new cluster. With `inf`, it waits forever."""
    found_after_is_set: bool = False
    """Whether the operator chose `found_after`. If not, the node keeps waiting for a bootstrap peer
    that it can't reach, and the limit applies only to a URL that may lead to several nodes."""
    admission: Rules = Rules()
    """The initial rules for which nodes may join. A `RulesChanged` event replaces them."""

    interval: float = 5.0
    """`GOSSIP_INTERVAL`: the time between two gossip rounds. A shorter interval repairs differences
    sooner, but causes more traffic."""
    fanout: int = 3
    """`GOSSIP_FANOUT`: the most peers that the node contacts in each gossip round."""
    max_ttl: int = 5
    """`GOSSIP_MAX_TTL`: how many hops a new entry may travel. If the operator didn't set this, the
    limit grows with the size of the cluster."""
    max_ttl_is_set: bool = False
    """Whether the operator set `max_ttl`. If so, `hops_left` enforces it as a strict maximum."""
    heartbeat_interval: float = 10.0
    """`GOSSIP_HEARTBEAT_INTERVAL`: the time between two heartbeats to each peer.

    It is also the normal timeout for the `join` message on a connection that we opened, although
    we wait at least three seconds.
    """
    suspicion_timeout: float = 30.0
    """`GOSSIP_SUSPICION_TIMEOUT`: a connection is closed if nothing arrives on it for this long.

    The effective minimum is two seconds. After half of the timeout, we ping the peer, unless it is
    a legacy node. The connection stays open if the silence has an explanation. For example, a large
    frame may be in transit, or a legacy peer may be sending on its other connection to us.
    """
    suspicion_timeout_is_set: bool = False
    """Whether the operator set `suspicion_timeout`. If so, a member must be silent for at least
    that long before this node suspects it, unless the member's process is known to be gone."""
    cleanup_timeout: float = 60.0
    """`GOSSIP_CLEANUP_TIMEOUT`: how long a suspected member has to show that it is alive before it
    is declared dead."""
    probe_interval: float = 1.0
    """`GOSSIP_PROBE_INTERVAL`: the time between two probes of the failure detector.

    A probe pings one peer that has sent nothing recently. The ping times out after half of this
    interval, or later if recent acks were slow. Other peers are then asked to ping that peer, with
    the same timeout.
    """
    max_message_history: int = 1_000
    """`GOSSIP_MAX_MESSAGE_HISTORY`: how many message IDs are remembered to detect duplicates."""
    max_clock_skew: float = 86_400.0
    """`GOSSIP_MAX_CLOCK_SKEW`: how far this node's clock may differ from most peers' clocks.

    Beyond this limit, the node rejects writes. That check needs the clocks of at least two peers.
    The health check also reports keys whose versions are more than this far in the future.
    """

    tombstone_grace: float = 86_400.0
    """`GOSSIP_TOMBSTONE_GRACE`: tombstones are kept at least this long, however many there are."""
    tombstone_look: float = 3_600.0
    """The usual time between two garbage collection scans for old tombstones. The interval is long
    because each scan reads all entries.
    """

    max_state_bytes: int = 2**31
    """`GOSSIP_MAX_STATE_BYTES`: the storage quota, in estimated bytes of memory. Above the quota,
    local writes that add data are rejected. Tombstones may use an additional 50%."""
    max_state_is_default: bool = True
    """True if the operator didn't set `GOSSIP_MAX_STATE_BYTES`.

    The node then raises the default quota if necessary, to fit data that was stored without a quota
    (see `SyncStatus.inherited`).
    """
    legacy_state_bytes: int = 2**25
    """`GOSSIP_LEGACY_MAX_STATE_BYTES`: if the data is larger than this, no new keys are sent to
    legacy nodes. A legacy node with the heap size of a single-board computer crashed at 110 MB."""

    dial_backoff: float = 0.25
    """The initial maximum delay before a failed connection attempt is retried. The maximum doubles
    after each failure, and the actual delay is random between zero and the maximum (full
    jitter)."""
    dial_backoff_max: float = 5.0
    """The normal limit of the exponential backoff between connection attempts.

    Every node retries an unreachable bootstrap URL. To keep the total rate steady, each node
    multiplies the limit for such a URL by the number of active members, up to
    `dial_scheduler.MAX_BACKOFF`. A node that is still looking for a cluster to join uses the limit
    unchanged.
    """
    dial_burst: int = 20
    """The number of connection attempts that may start together, before `dial_rate` applies.

    The limit covers addresses learned from peer lists or redirects. It applies separately to
    addresses that were saved before a restart.
    """
    dial_rate: float = 2.0
    """The number of connection attempts per second once `dial_burst` is used up."""
    dial_queue: int = 1_000
    """The maximum number of addresses from peer lists and redirects that wait for a connection
    attempt. Further addresses are ignored."""
    news_delay: float = 0.1
    """The longest time for which membership updates are collected before they are forwarded. They
    can then share frames, which saves traffic when many packets are lost."""
    lost_for: float = 3 * 86_400.0
    """How long the node keeps listing lost (presumed dead) members and trying to reconnect.

    The default covers a long weekend. If lost members were removed immediately, nodes that hadn't
    noticed the failure yet would add them again. Also, the two sides of a network partition would
    stop trying to reconnect to each other's members.
    """
    pull_timeout: float = 5.0
    """An anti-entropy pull is abandoned after this long without a response. The timeout is extended
    on slow links."""
    pull_longest: float = 300.0
    """An anti-entropy pull is interrupted after this long, so that a pull from another peer can
    run. The interrupted pull continues later."""

    limits: Limits = Limits()

    def hops_left(self, wanted: int, *, forwarded: bool = False) -> int:
        """Return how many times other nodes may forward a frame that we are about to send.

        The result is `wanted`, reduced if necessary to respect an explicit `GOSSIP_MAX_TTL`. Our
        own send counts as one hop. If `forwarded` is true, the trip to this node counts as another.
        A negative result means that we must not send the frame at all.
        """
        if not self.max_ttl_is_set:
            return wanted
        return min(wanted, self.max_ttl - (2 if forwarded else 1))
