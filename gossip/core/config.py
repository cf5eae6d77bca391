"""The settings of a node, with their units and defaults.

All times are in seconds. `gossip.conf` builds a `Config` from the environment and reports invalid
values. The core itself never reads the environment.
"""

import msgspec

from gossip.core.limits import Limits
from gossip.core.members.admission_rules import Rules
from gossip.core.members.record import NodeKey

SWEEP_INTERVAL = 1.0
"""The time between two health sweeps."""
SHORTEST_IDLE_TIMEOUT = 2 * SWEEP_INTERVAL
"""The minimum silence after which a link is closed. One sweep pings a silent peer, and only the
next sweep can find that the peer didn't respond."""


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
    found_after: float = 60.0
    """`GOSSIP_FOUND_AFTER`: how long a new node waits for a bootstrap peer that doesn't respond
    before it starts a new cluster. With `inf`, it waits forever. The default is finite because
    scripts often start the nodes of a new cluster one at a time."""
    admission: Rules = Rules()
    """The initial rules for which nodes may join. A `RulesChanged` event replaces them."""

    interval: float = 5.0
    """`GOSSIP_INTERVAL`: the time between two gossip rounds. A shorter interval repairs differences
    sooner, but causes more traffic."""
    fanout: int = 3
    """`GOSSIP_FANOUT`: the number of peers that the node contacts in each gossip round."""
    max_ttl: int = 5
    """`GOSSIP_MAX_TTL`: how many hops a new entry may travel. If the operator didn't set this, the
    limit grows with the size of the cluster."""
    max_ttl_is_set: bool = False
    """Whether the operator set `max_ttl`. If so, `hops_left` enforces it as a strict maximum."""
    heartbeat_interval: float = 10.0
    """`GOSSIP_HEARTBEAT_INTERVAL`: the time between two heartbeats to each peer.

    It also limits how long we wait for a `join` message on a connection that we opened. That wait
    is at least three seconds.
    """
    heartbeat_interval_is_set: bool = False
    """This has no effect, because nodes always send heartbeats. It is still accepted so that
    simulator scenarios that were written for release 0.8 keep working."""
    suspicion_timeout: float = 30.0
    """`GOSSIP_SUSPICION_TIMEOUT`: a link is closed if nothing arrives on it for this long.

    The effective minimum is two seconds. After half of the timeout, we ping the peer, unless it is
    a legacy node. The link stays open while a large frame may be in transit. It also stays open if
    the peer is a legacy node that is expected to be silent on this link.
    """
    suspicion_timeout_is_set: bool = False
    """Whether the operator set `suspicion_timeout`. If so, a member must be silent for at least
    that long before this node suspects it, unless the member's process is known to be gone."""
    cleanup_timeout: float = 60.0
    """`GOSSIP_CLEANUP_TIMEOUT`: how long a suspected member has to show that it is alive before it
    is declared dead."""
    probe_interval: float = 1.0
    """`GOSSIP_PROBE_INTERVAL`: the time between two probes. Each probe pings one silent member,
    which has half of this interval to respond, or longer if acks are usually late. If it doesn't
    respond, other peers are asked to ping it, and have the same amount of time."""
    max_message_history: int = 1_000
    """`GOSSIP_MAX_MESSAGE_HISTORY`: how many message IDs are remembered to detect duplicates."""
    max_clock_skew: float = 86_400.0
    """`GOSSIP_MAX_CLOCK_SKEW`: a node rejects writes if its clock differs from most of its peers'
    clocks by more than this, provided that it knows the clocks of at least two peers. The health
    check also reports keys whose versions are more than this far in the future."""

    tombstone_grace: float = 86_400.0
    """`GOSSIP_TOMBSTONE_GRACE`: tombstones are kept at least this long, however many there are."""
    tombstone_look: float = 3_600.0
    """The time between two checks for excess old tombstones. The interval is long because each
    check reads all entries."""

    max_state_bytes: int = 2**31
    """`GOSSIP_MAX_STATE_BYTES`: the storage quota, in estimated bytes of memory. Above the quota,
    writes that add data are rejected. Tombstones may use an additional 50%."""
    max_state_is_default: bool = True
    """True if the operator didn't set a quota. The default quota is then raised if necessary, to
    fit the data that was stored by an earlier release without a quota."""
    legacy_state_bytes: int = 2**25
    """`GOSSIP_LEGACY_MAX_STATE_BYTES`: if the data is larger than this, no new keys are sent to
    legacy nodes. A legacy node with the heap size of a single-board computer crashed at 110 MB."""

    dial_backoff: float = 0.25
    """The initial maximum delay before a failed connection attempt is retried. The maximum doubles
    after each failure, and the actual delay is random between zero and the maximum (full
    jitter)."""
    dial_backoff_max: float = 5.0
    """The limit up to which `dial_backoff` doubles.

    For bootstrap URLs, the limit applies to the cluster as a whole: each of N nodes waits N times
    as long, up to `dial_scheduler.MAX_BACKOFF`. Some node therefore still finds a bootstrap peer
    that starts late within about this time. While a node is still searching for a cluster, it
    doesn't multiply the limit by N.
    """
    dial_burst: int = 20
    """The number of connection attempts that may start together, before `dial_rate` applies. This
    limits addresses that came from legacy nodes or redirects, or were stored before a restart."""
    dial_rate: float = 2.0
    """The number of connection attempts per second once `dial_burst` is used up."""
    dial_queue: int = 1_000
    """The maximum number of addresses from legacy nodes and redirects that wait for a connection
    attempt. Further addresses are ignored."""
    news_delay: float = 0.1
    """The maximum delay before membership updates are forwarded. Updates that arrive during the
    delay are sent in one frame, which saves traffic when many packets are lost."""
    lost_for: float = 3 * 86_400.0
    """How long the node keeps listing lost members and trying to reconnect to them.

    The default covers a long weekend. If lost members were removed immediately, slower nodes would
    add them again, and the two sides of a network partition would never reconnect.
    """
    pull_timeout: float = 5.0
    """An anti-entropy pull is abandoned after this long without a response. The timeout is extended
    on slow links."""
    pull_longest: float = 300.0
    """An anti-entropy pull is interrupted after this long, so that a pull from another peer can
    run. The interrupted pull continues later."""

    limits: Limits = Limits()

    def hops_left(self, wanted: int, *, forwarded: bool = False) -> int:
        """Return how many more times a frame that we send may be forwarded.

        A negative result means that we must not send the frame at all. Sending the frame uses one
        hop. If we are forwarding an entry, it has already used at least one more, whatever hop
        count it arrived with.
        """
        if not self.max_ttl_is_set:
            return wanted
        return min(wanted, self.max_ttl - (2 if forwarded else 1))
