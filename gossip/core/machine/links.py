"""The open connections (links), and the tie-break between duplicate links to one peer."""

from collections.abc import Iterator
from math import inf

import msgspec

from gossip.core.machine.events import Instant, LinkId
from gossip.core.machine.link_timing import LinkTiming
from gossip.core.replica.digests import Root, Stage
from gossip.core.stats import Encryption
from gossip.core.wire.ciphers import Cipher

SETTLED_AGE = 10.0
"""The age in seconds at which a link counts as stable. For example, when `Overlay` trims surplus
connections in a large cluster, it chooses among the stable links."""


class PeerCredentials(msgspec.Struct, frozen=True):
    """The authenticated identity of the other end of a link."""

    node_id: str
    node_key: str
    cluster_key: str
    """The name of the cluster key that the peer used, or empty if it was admitted only because the
    members file lists it."""


class SyncState(msgspec.Struct, kw_only=True):
    """The progress of anti-entropy with one peer, for either the data or the member table.

    Points in time are seconds on the monotonic clock.
    """

    root: Root | None = None
    """The latest root hash that the peer sent."""
    differs_since: float | None = None
    """When the root hashes began to differ, or None if they matched at the last comparison."""
    compared_at: float = 0.0
    """When the root hashes were last compared."""
    compared: tuple[str, str] = "", ""
    """The peer's root hash and ours at the last comparison."""
    still_since: float | None = None
    """When a comparison last found that our root hash or the peer's had changed, or None if the two
    hashes match. An old value means that the sync is making no progress.
    """
    failing_since: float | None = None
    """When our downloads (pulls) from the peer began to fail, or None if they aren't failing.

    A pull counts as failed if we rejected some of its entries, or if it was interrupted before we
    had accepted any.
    """
    was_complete: bool = False
    """Whether the peer has ever reported on this link that its data is complete."""
    gained_at: float = -inf
    """When we last accepted entries from this peer during anti-entropy. Entries that we already had
    count too.
    """
    pull_due: float = -inf
    """The earliest time at which a differing root hash may start another pull from the peer."""
    pulled: bool = False
    """Whether a pull from the peer has ever run to completion on this link."""
    unanswered: dict[type, tuple[float, int]] = {}
    """The send time and size of our last unanswered anti-entropy request of each type.

    A request stays here even if we abandon the download, because its response may still arrive.
    """


class Link(msgspec.Struct, kw_only=True):
    """One open WebSocket connection to another node."""

    id: LinkId
    dialed: str | None
    """The URL that we dialed; None for an accepted connection."""
    loopback: bool
    """Whether the peer is on a loopback address. Only such a peer may refer us to loopback URLs."""
    opened: float
    received: float
    """The monotonic time at which the last valid frame arrived, or the link opened if none has."""
    peer: str | None = None
    """Node id of the other end, once it is known."""
    native: bool = False
    """Whether the peer uses gossipnode's own protocol, rather than the legacy TypeScript one."""
    proven: PeerCredentials | None = None
    """The peer's authenticated identity, or None if it hasn't authenticated."""
    send_cipher: Cipher | None = None
    """Encrypts every frame that we send after our authentication proof."""
    receive_cipher: Cipher | None = None
    """Decrypts every frame that the peer sends after its authentication proof."""
    tls: bool = False
    join_id: str = ""
    """The message ID of the `join` from the node that opened this link.

    Both ends use this ID to choose between duplicate links.
    """
    introduced: bool = False
    """Whether we have sent our `join`. No data may be sent before it."""
    anew: bool = False
    """Whether this link was opened to replace the older links between the two nodes."""
    joined: bool = False
    """The peer's `join` was accepted on this link."""
    chosen: bool = False
    """Whether we chose this link for forwarding entries in both directions (see
    `roster.eager_links`)."""
    chosen_by_peer: bool = False
    leaves: bool = False
    """Whether the peer is shutting down, and has asked us to download the entries that we're
    missing."""
    closing: bool = False
    closed_with: int | None = None
    """The close code that this end sent; None if the other end closed, or nobody has yet. A closing
    duplicate takes the code of the preferred link if that link ends first."""
    blocked_since: float | None = None
    """The monotonic time at which the send buffer filled up, or None if the link isn't blocked. The
    time is reset when an ack shows that the peer is still reading."""
    behind: int = 0
    """The bytes of application messages that were queued since the link became blocked."""
    congested_at: float = inf
    """The monotonic time at which the link last became congested, meaning that its queued
    application messages exceeded `user_messages.router.SLACK` bytes.
    """
    slow_until: float = -inf
    """The monotonic time until which the link counts as slow.

    Senders of application messages normally wait for a congested link. They don't wait for a slow
    link, unless all the working links that the message would use are slow.
    """
    sole_way_at: float = -inf
    """The monotonic time at which this link was last the only route for an application message. The
    node avoids closing such links."""
    has_trailer: bool = False
    """Whether we have already sent the sequence numbers of our application messages, if any, on
    this link. They let the peer detect lost messages."""
    heartbeat_slot: int | None = None
    """The part of the heartbeat interval in which we send our heartbeat on this link."""
    heartbeat_pending: bool = False
    """Whether we sent a ping with our last heartbeat, and count the next ack as a heartbeat."""
    probe_failed_at: float = -inf
    """The monotonic time at which a probe of this peer last timed out. It is also set when a failed
    probe of another peer suggests that this node is cut off."""
    timing: LinkTiming = msgspec.field(default_factory=LinkTiming)
    faults: int = 0
    duplicate_of: LinkId | None = None
    """If this link is a duplicate, the ID of the preferred link to the same peer. The duplicate is
    closed once a frame arrives on the preferred link.
    """
    syncs: dict[str, SyncState] = msgspec.field(default_factory=dict)

    def sync(self, name: str) -> SyncState:
        """Return the anti-entropy state with this peer for the set `"data"` or `"members"`."""
        return self.syncs.setdefault(name, SyncState())

    @property
    def data_root(self) -> Root:
        """The peer's latest root hash for the data, or an empty one if it hasn't sent any yet."""
        return self.sync("data").root or Root(0, "0", stage=Stage.SEARCHING)

    @property
    def encryption(self) -> Encryption:
        """How this link is encrypted.

        The handshake's keys count only if the peer has authenticated. Otherwise, we may have agreed
        on them with an attacker.
        """
        if self.receive_cipher is not None and self.proven is not None:
            return "keys"
        return "tls" if self.tls else "none"

    @property
    def eager(self) -> bool:
        """Whether either end has chosen this link for forwarding entries."""
        return self.chosen or self.chosen_by_peer

    @property
    def silent(self) -> bool:
        """Whether a probe has timed out since the last frame arrived on this link."""
        return self.probe_failed_at >= self.received

    @property
    def usable(self) -> bool:
        """Whether we may send data on this link."""
        return self.introduced and not self.closing and self.duplicate_of is None


class Links:
    """All open links, indexed by link ID and by peer."""

    def __init__(self) -> None:
        self._links: dict[LinkId, Link] = {}
        self._by_peer: dict[str, list[Link]] = {}
        self._best: list[Link] | None = None
        self._legacy: list[Link] | None = None
        self._linked: set[str] | None = None

    def __len__(self) -> int:
        return len(self._links)

    def __iter__(self) -> Iterator[Link]:
        """The links that are not closing, oldest first."""
        return iter([link for link in self._links.values() if not link.closing])

    def get(self, link: LinkId) -> Link | None:
        """Return the link with this ID, or None if it is closed or closing."""
        found = self._links.get(link)
        return None if found is None or found.closing else found

    def open(self, link: LinkId, dialed: str | None, loopback: bool, now: Instant) -> Link:
        """Create and register a link for a new connection."""
        opened = Link(
            id=link, dialed=dialed, loopback=loopback, opened=now.monotonic, received=now.monotonic
        )
        self._links[link] = opened
        return opened

    def changed(self) -> None:
        """Clear the cached lookups. Call this when a link joins, starts closing or is replaced."""
        self._best = self._legacy = self._linked = None

    def close(self, link: LinkId, code: int | None = None) -> Link | None:
        """Remove and return the link of a closed connection."""
        self.changed()
        closed = self._links.pop(link, None)
        if closed is not None:
            closed.closing = True
        if closed is not None and closed.peer is not None:
            rest = [other for other in self._by_peer[closed.peer] if other is not closed]
            self._by_peer[closed.peer] = rest
            for other in rest:
                if other.duplicate_of == link:
                    # The preferred link has closed, so use this duplicate again.
                    other.duplicate_of = None
                    if other.closing:
                        # The duplicate can't be used again. Give it the preferred link's close
                        # code, so that a deliberate disconnection doesn't look like a failure.
                        other.closed_with = closed.closed_with or code
            if not rest:
                del self._by_peer[closed.peer]
        return closed

    def identify(self, link: Link, peer: str) -> None:
        """Record the node ID of the link's peer. Call this at most once for each link."""
        self.changed()
        link.peer = peer
        self._by_peer.setdefault(peer, []).append(link)

    def to(self, peer: str) -> list[Link]:
        """The links to this peer that are not closing, oldest first."""
        return [link for link in self._by_peer.get(peer, ()) if not link.closing]

    def linked(self, peer: str) -> bool:
        """Whether a link to this peer is open and not closing; it may not be `usable` yet."""
        if self._linked is None:
            self._linked = {each for each in self._by_peer if self.to(each)}
        return peer in self._linked

    def last_received_at(self, peer: str) -> float:
        """Return the monotonic time of this peer's last frame, or `-inf` if it has no link."""
        return max((link.received for link in self.to(peer)), default=-inf)

    def known(self, peer: str) -> bool:
        """Whether there is a link to this peer, even a closing one."""
        return peer in self._by_peer

    def proven(self, peer: str) -> PeerCredentials | None:
        """The credentials with which this peer authenticated on one of its links, if any."""
        return next((link.proven for link in self.to(peer) if link.proven is not None), None)

    def encryption(self, peer: str) -> Encryption | None:
        """The weakest encryption among the links to this peer; None without a link."""
        found = {link.encryption for link in self.to(peer)}
        return min(found, key=("none", "tls", "keys").index, default=None)

    def native(self) -> list[Link]:
        """Return one link to send on for each joined peer, excluding legacy (TypeScript) peers."""
        return [link for link in self.best() if link.native]

    def legacy(self) -> list[Link]:
        """Return one link to send on for each legacy (TypeScript) peer that has joined."""
        if self._legacy is None:
            self._legacy = [link for link in self.best() if not link.native]
        return self._legacy

    def best(self) -> list[Link]:
        """Return the link to send on for each peer that has joined, ordered by link ID.

        If a native peer has several links, this is the one that `settle_duplicates` chose. For a
        legacy peer it is the newest link, because that is where legacy nodes expect frames.
        """
        if self._best is None:
            newest = (
                max(usable, key=lambda link: link.id)
                for links in self._by_peer.values()
                if (usable := [link for link in links if link.usable and link.joined])
            )
            self._best = sorted(newest, key=lambda link: link.id)
        return self._best

    def settle_duplicates(self, peer: str, me: str) -> Link | None:
        """Choose which link to keep when there are several to the same native peer.

        Both nodes make this choice independently and must reach the same result, so it depends only
        on information that both have. In order of priority, prefer a link that:

        1. is authenticated;
        2. was opened to replace the older links;
        3. was opened by the node with the smaller ID;
        4. has the greater `join_id`.

        This sets `duplicate_of` on the other links.

        Returns:
            The link to keep, or None if there are fewer than two.
        """
        candidates = [
            link for link in self.to(peer) if link.joined and link.introduced and link.native
        ]
        if len(candidates) < 2:
            return None
        smaller_dials = me < peer

        def strength(link: Link) -> tuple[bool, bool, bool, str]:
            by_smaller = (link.dialed is not None) == smaller_dials
            return link.proven is not None, link.anew, by_smaller, link.join_id

        self.changed()
        survivor = max(candidates, key=strength)
        for link in candidates:
            link.duplicate_of = None if link is survivor else survivor.id
        return survivor
