"""The counters of a node, and status snapshots of itself and of the other members."""

from collections import Counter
from collections.abc import Iterable
from typing import Annotated, NamedTuple, get_args, get_type_hints

import msgspec

from gossip.core.health import by_kind
from gossip.core.links import Encryption
from gossip.core.members.record import PeerRecord


class Label(NamedTuple):
    """What the status page, the metrics and the OpenAPI document call a counter."""

    group: str
    text: str


class Stats(msgspec.Struct, kw_only=True):
    """Counters since the start of the process. Only the node adds to them; anybody may read.

    A field with a `Label` appears in `/gossip/stats`, in `/metrics` and on the status page.
    """

    messages_sent: Annotated[int, Label("Gossip", "Frames sent, on all links")] = 0
    messages_received: Annotated[int, Label("Gossip", "Valid frames received")] = 0
    gossip_rounds: Annotated[int, Label("Anti-entropy", "Gossip rounds")] = 0
    last_gossip_time: int | None = None
    """Milliseconds of wall time of the last round; None before the first."""
    entries_applied: Annotated[int, Label("Data", "New updates from peers")] = 0
    entries_stale: Annotated[int, Label("Data", "Known or outdated updates from peers")] = 0
    duplicates: Annotated[int, Label("Gossip", "Duplicate messages")] = 0
    forwarded: Annotated[int, Label("Gossip", "Updates forwarded, on all links")] = 0
    writes: Annotated[int, Label("Data", "Local writes acknowledged")] = 0
    writes_refused: Annotated[int, Label("Data", "Local writes refused")] = 0
    pulls: Annotated[int, Label("Anti-entropy", "Syncs begun because states differed")] = 0
    pages_served: Annotated[int, Label("Anti-entropy", "Pages of entries sent to peers")] = 0
    tombstones_dropped: Annotated[int, Label("Anti-entropy", "Old tombstones dropped")] = 0
    refutations: Annotated[int, Label("Failure detection", "Suspicions of this node refuted")] = 0
    """Any other row about this node that it had to replace counts too."""
    probes_failed: Annotated[int, Label("Failure detection", "Failed probes")] = 0
    """They got neither a direct nor an indirect ack."""
    posts_sent: Annotated[int, Label("User messages", "Messages that local clients sent")] = 0
    """Queries and replies count too."""
    posts_delivered: Annotated[int, Label("User messages", "Messages delivered here")] = 0
    """Those of this node count too."""
    posts_forwarded: Annotated[int, Label("User messages", "Frames of messages forwarded")] = 0
    """Each counts once for each link."""
    gaps: Annotated[int, Label("User messages", "Possible losses of messages")] = 0
    links_opened: Annotated[int, Label("Connections", "Connections opened")] = 0
    links_closed: Annotated[int, Label("Connections", "Connections closed")] = 0
    dials: Annotated[int, Label("Connections", "Attempts to connect")] = 0
    dials_failed: Annotated[int, Label("Connections", "Failed attempts to connect")] = 0
    refused: Counter[str] = msgspec.field(default_factory=Counter)
    """Input refused, by reason: frames, entries, records, names and dials alike."""


COUNTERS = {
    name: label
    for name, hint in get_type_hints(Stats, include_extras=True).items()
    for label in get_args(hint)
    if isinstance(label, Label)
}
"""The labels, by the names of their fields."""


class MemberView(msgspec.Struct, frozen=True, kw_only=True):
    """A member of the cluster as the local node sees it. `members` returns these."""

    record: PeerRecord
    """The member's description of itself.

    Its attributes include `name`, `api_endpoint` (the URL of its HTTP API), `gossip_endpoint` (its
    WebSocket URL) and `last_seen` (Unix time in milliseconds).
    """
    status: str
    """One of `"active"`, `"suspected"`, `"inactive"` (shut down cleanly) and `"lost"`."""
    silent_since: int | None = None
    """When a suspected or lost member stopped responding, as Unix time in milliseconds."""
    heartbeat_count: int
    """The number of heartbeats received from the member. If it sends fewer heartbeats than this
    node does, its responses to the pings that accompany our heartbeats are counted too."""
    linked: bool
    """Whether the local node has a direct connection to the member."""
    neighbours: tuple[str, ...] = ()
    """The IDs of the nodes that the member is connected to, after a recent `ask_for_links`."""
    same_data: bool | None = None
    """Whether the member has the same data, ignoring writes in transit, or `None` if unknown."""
    proof: str | None = None
    """How the member authenticated, which is the name of a cluster key or `"node-key"`."""
    encryption: Encryption | None = None
    """How the connection is encrypted (`"keys"`, `"tls"` or `"none"`), or `None` if unconnected."""

    @property
    def node_id(self) -> str:
        """The member's node ID."""
        return self.record.node_id

    @property
    def tags(self) -> dict[str, str]:
        """The member's tags. Don't modify this dictionary, because it is shared."""
        return self.record.tags


class MemberFilter(msgspec.Struct, frozen=True, kw_only=True):
    """The members that a reader wants. All conditions must hold."""

    node_id: str | None = None
    statuses: tuple[str, ...] | None = None
    tags: tuple[tuple[str, str | None], ...] = ()
    """Names with their values; None stands for any value."""
    linked: bool = False
    """Only those that we have a link to."""
    limit: int | None = None
    """Only so many: the first by id."""

    def has_tags(self, tags: dict[str, str]) -> bool:
        """Whether these tags include the wanted ones."""
        return all(name in tags and value in (None, tags[name]) for name, value in self.tags)

    def covers(self, record: PeerRecord, status: str, *, linked: bool) -> bool:
        """Whether all conditions hold for this member."""
        return (
            self.node_id in (None, record.node_id)
            and (self.statuses is None or status in self.statuses)
            and (linked or not self.linked)
            and self.has_tags(record.tags)
        )

    def select(self, views: Iterable[MemberView]) -> list[MemberView]:
        """Return the wanted ones of these members, which are ordered by id."""
        found = [
            view for view in views if self.covers(view.record, view.status, linked=view.linked)
        ]
        return found[: self.limit]


class Overview(msgspec.Struct, frozen=True, kw_only=True):
    """This node at one instant."""

    me: PeerRecord
    started: int = 0
    """Milliseconds: when this process began to run the node."""
    version: int
    """Updates applied, local and remote."""
    last_updated: int
    """Milliseconds of wall time of the last update applied; 0 before the first."""
    live: int
    """Keys with a value."""
    total: int
    """Keys, tombstones included."""
    links: int
    active: int = 0
    """Other members that seem to be alive."""
    suspected: int = 0
    listed: int = 0
    """Other members that are not lost."""
    lost: int = 0
    absent: int = 0
    """Members that left gracefully and are no longer listed: they may return."""
    members_root: str = ""
    """Changes with the row of any member, and so with its tags."""
    aside: int = 0
    """Deprecated, and always 0: no entry is set aside."""
    heartbeats_sent: int
    stats: Stats
    self_doubt: int = 0
    """Local health: 0 is good, 8 is worst. Probes wait `self_doubt + 1` times as long for acks."""
    answer_timeout: float = 0.0
    """Seconds that a probed member has to respond now, with self-doubt included."""
    state_bytes: int = 0
    """Estimated memory of the entries, tombstones included."""
    max_state_bytes: int = 0
    """The quota in force. Tombstones have room of their own beside it."""
    quota_used: float = 0.0
    """The share of the quota in use. From 1 on, writes that grow the state are refused."""
    complete: bool = True
    """Whether this node has caught up with its cluster, and has had room for all entries."""
    damaged: int = 0
    """Keys whose stored rows were damaged, and that have no valid entry yet."""
    withheld: int = 0
    """Deprecated, and always 0: no key is withheld."""
    stale: str | None = None
    """Why this node's view may be partial: see `Node.stale`."""
    reasons: tuple[str, ...]
    """Problems of this node as texts, each beginning with its kind; empty without any."""

    @property
    def problems(self) -> dict[str, str]:
        """A reason of each kind, by its `gossip.core.health.Problem`."""
        return by_kind(self.reasons)

    @property
    def by_status(self) -> dict[str, int]:
        """The number of other members of each status."""
        inactive = self.listed - self.active - self.suspected
        return {
            "active": self.active,
            "suspected": self.suspected,
            "inactive": inactive,
            "lost": self.lost,
        }

    @property
    def tags(self) -> dict[str, str]:
        """The tags in our record."""
        return self.me.tags
