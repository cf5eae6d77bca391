"""The settings of a node: meaning, unit, default, and where the default comes from.

Times are seconds. `gossip.conf` builds a `Config` from the environment and explains invalid values;
the core never reads the environment.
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
    """Our `ws(s)://host:port/ws`; None if nobody can dial this node, as behind NAT."""
    api_endpoint: str
    region: str = "local"
    """The value that TypeScript nodes send."""
    name: str = ""
    """`GOSSIP_NODE_NAME`: the name of this node for people."""
    tags: dict[str, str] = {}
    """`GOSSIP_TAGS`: the tags that this node has from its start."""
    software: str = ""
    """The release of this node."""
    node_key: NodeKey | None = None
    """The key that signs our record. None: a new one for each process."""
    bootstrap: tuple[str, ...] = ()
    """URLs to dial first; retried for ever."""
    found_after: float = 60.0
    """`GOSSIP_FOUND_AFTER`: silence of a bootstrap peer after which a node without the state founds
    a cluster; `inf`: never. Scripts start new clusters node by node, so there is a time-out."""
    admission: Rules = Rules()
    """The admission rules, until `RulesChanged`."""

    interval: float = 5.0
    """`GOSSIP_INTERVAL`: time between rounds. A shorter one repairs sooner, but costs more
    traffic."""
    fanout: int = 3
    """`GOSSIP_FANOUT`: peers per round."""
    max_ttl: int = 5
    """`GOSSIP_MAX_TTL`: how many hops a new entry may travel. Unless it is set, the limit grows
    with the cluster."""
    max_ttl_is_set: bool = False
    """Whether the operator set it. It is then a maximum: see `hops_left`."""
    heartbeat_interval: float = 10.0
    """`GOSSIP_HEARTBEAT_INTERVAL`: the time between two heartbeats to each peer. It is also the
    longest wait for the `join` of a node that we dialed."""
    heartbeat_interval_is_set: bool = False
    """This has no effect, because nodes always send heartbeats. It is still accepted so that
    simulator scenarios that were written for release 0.8 keep working."""
    suspicion_timeout: float = 30.0
    """`GOSSIP_SUSPICION_TIMEOUT`: the silence after which a link is closed, but no sooner than
    after two seconds. A native peer is pinged after half of that time."""
    suspicion_timeout_is_set: bool = False
    """Whether the operator set it. A shorter silence then makes no member suspected."""
    cleanup_timeout: float = 60.0
    """`GOSSIP_CLEANUP_TIMEOUT`: time for a suspected member to refute; then it is dead."""
    probe_interval: float = 1.0
    """`GOSSIP_PROBE_INTERVAL`: time between probes, each of one silent member. The member has half
    of this to respond, or longer if acks are usually late. An indirect probe then has as long
    again."""
    max_message_history: int = 1_000
    """`GOSSIP_MAX_MESSAGE_HISTORY`: ids of messages remembered."""
    max_clock_skew: float = 86_400.0
    """`GOSSIP_MAX_CLOCK_SKEW`: a node further off from most peers refuses writes, and health names
    keys whose versions are further ahead."""

    tombstone_grace: float = 86_400.0
    """`GOSSIP_TOMBSTONE_GRACE`: tombstones are kept at least this long, however many there are."""
    tombstone_look: float = 3_600.0
    """Time between checks for too many old tombstones. Long, because a check reads all entries."""

    max_state_bytes: int = 2**31
    """`GOSSIP_MAX_STATE_BYTES`: the quota, in estimated bytes of memory. Beyond it, writes that
    grow the state are refused. Tombstones may take half as much again."""
    max_state_is_default: bool = True
    """True if the operator set no quota. The quota then grows to fit a state that an upgrade
    left."""
    legacy_state_bytes: int = 2**25
    """`GOSSIP_LEGACY_MAX_STATE_BYTES`: the size of the state beyond which legacy nodes get no new
    keys. With the heap of a small board, one died at 110 MB."""

    dial_backoff: float = 0.25
    """Upper bound of the wait before the first redial. It doubles each time, with full jitter."""
    dial_backoff_max: float = 5.0
    """Greatest upper bound. For bootstrap URLs it holds for the whole cluster: each of N nodes
    waits N times as long, up to `dial_scheduler.MAX_BACKOFF`. So the cluster finds a late bootstrap
    peer within this time."""
    dial_burst: int = 20
    """Dials at once to addresses that legacy nodes named, or that an earlier run stored."""
    dial_rate: float = 2.0
    """Such dials per second after that burst."""
    dial_queue: int = 1_000
    """Addresses of legacy nodes that wait to be dialed; beyond it new ones are ignored."""
    news_delay: float = 0.1
    """Longest wait before rows of members are forwarded. Rows that wait share a frame, which
    saves traffic when many packets are lost."""
    lost_for: float = 3 * 86_400.0
    """Time for which lost members are listed and dialed again: a long weekend. If a node forgot
    them at once, slower nodes would bring them back, and the halves of a split network would not
    find each other."""
    pull_timeout: float = 5.0
    """Time without a response after which a pull is given up; longer if its link is slow."""
    pull_longest: float = 300.0
    """Time after which a pull makes room for another; it continues later."""

    limits: Limits = Limits()

    def hops_left(self, wanted: int, *, forwarded: bool = False) -> int:
        """Return how often others may forward what we send now; negative if we may not send it.

        Our own frame counts as one hop. An entry that we forward has already made at least one,
        whatever count it carries.
        """
        if not self.max_ttl_is_set:
            return wanted
        return min(wanted, self.max_ttl - (2 if forwarded else 1))
