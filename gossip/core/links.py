"""The open connections (links), and the tie-break between duplicate links to one peer."""

from collections.abc import Iterator
from math import inf
from typing import Literal, TypeAlias

import msgspec

from gossip.core.events import Instant, LinkId
from gossip.core.link_timing import LinkTiming
from gossip.core.replica.digests import Root, Stage
from gossip.core.wire.ciphers import Cipher

SETTLED = 10.0
"""Seconds after which a link counts as stable: it may be closed if there are too many."""

Encryption: TypeAlias = Literal["keys", "tls", "none"]
"""What encrypts a link: the keys of its handshake, only TLS, or nothing."""


class PeerCredentials(msgspec.Struct, frozen=True):
    """The authenticated identity of the other end of a link."""

    node_id: str
    node_key: str
    cluster_key: str
    """The name of the key; empty if the members file alone decides who takes part."""


class SyncState(msgspec.Struct, kw_only=True):
    """The anti-entropy state of one set with one peer."""

    root: Root | None = None
    """The root that the peer sent last."""
    differs_since: float | None = None
    """Monotonic seconds since when every comparison has found a difference."""
    compared_at: float = 0.0
    """Monotonic seconds of the last comparison."""
    compared: tuple[str, str] = "", ""
    """The sums of both roots then."""
    still_since: float | None = None
    """Monotonic seconds since when the sets differ, and neither has changed."""
    failing_since: float | None = None
    """Monotonic seconds since when no pull has fetched all that the peer has."""
    was_complete: bool = False
    """Whether one of its roots said that it has the whole state."""
    gained_at: float = -inf
    """When a page last had entries that we merged."""
    pull_due: float = -inf
    """When the next pull from it may begin."""
    pulled: bool = False
    """Whether a pull from it has ever been complete."""
    unanswered: dict[type, tuple[float, int]] = {}
    """When we sent our last request of each kind, and its bytes. It may outlast its pull."""


class Link(msgspec.Struct, kw_only=True):
    """One open connection."""

    id: LinkId
    dialed: str | None
    """The URL that we dialed; None for an accepted connection."""
    loopback: bool
    """The other end has a loopback address: it may name loopback endpoints."""
    opened: float
    received: float
    """Monotonic seconds of the last frame."""
    peer: str | None = None
    """Node id of the other end, once it is known."""
    native: bool = False
    """The peer signs its record."""
    proven: PeerCredentials | None = None
    send_cipher: Cipher | None = None
    """Encrypts all that follows our proof."""
    receive_cipher: Cipher | None = None
    """Decrypts all that follows the proof of the other end."""
    tls: bool = False
    join_id: str = ""
    """Message id of the dialer's `join`, which both ends know; empty if no proof covered it."""
    introduced: bool = False
    """We sent our own `join`; no data may go out before it."""
    anew: bool = False
    """One end dialed this link to replace the older ones."""
    joined: bool = False
    """The peer's `join` was accepted on this link."""
    chosen: bool = False
    """We want new entries forwarded on it, in both directions (`members.eager_links`)."""
    chosen_by_peer: bool = False
    leaves: bool = False
    """The peer is about to stop, and has asked us to fetch what only it has."""
    closing: bool = False
    closed_with: int | None = None
    """The close code that this end sent; None if the other end closed, or nobody has yet."""
    blocked_since: float | None = None
    """Monotonic seconds since when it does not drain, and the peer has shown no sign of reading."""
    behind: int = 0
    """Bytes of user messages queued on it since it became blocked."""
    congested_at: float = inf
    """Monotonic seconds when `behind` last came to exceed `user_messages.router.SLACK`."""
    slow_until: float = -inf
    """Monotonic seconds until which messages for other members do not wait for it."""
    sole_way_at: float = -inf
    """Monotonic seconds when it last was the only route of user messages."""
    has_trailer: bool = False
    """We sent a trailer on this link, which says how many frames of messages we have sent."""
    heartbeat_slot: int | None = None
    """The part of the heartbeat interval in which we send our heartbeat on this link."""
    heartbeat_pending: bool = False
    """Whether we sent a ping with our last heartbeat, and count the next ack as a heartbeat."""
    probe_failed_at: float = -inf
    """Monotonic seconds when a probe last timed out."""
    timing: LinkTiming = msgspec.field(default_factory=LinkTiming)
    faults: int = 0
    duplicate_of: LinkId | None = None
    """The link that replaces this one as soon as it carries a frame."""
    syncs: dict[str, SyncState] = msgspec.field(default_factory=dict)

    def sync(self, name: str) -> SyncState:
        """The sync state of one set with this peer."""
        return self.syncs.setdefault(name, SyncState())

    @property
    def data_root(self) -> Root:
        """The last root of the peer's data; before the first, that of a node without any."""
        return self.sync("data").root or Root(0, "0", stage=Stage.SEARCHING)

    @property
    def encryption(self) -> Encryption:
        """What encrypts its frames. Without a proof, we may share our keys with anybody."""
        if self.receive_cipher is not None and self.proven is not None:
            return "keys"
        return "tls" if self.tls else "none"

    @property
    def eager(self) -> bool:
        """Whether it carries forwarded entries."""
        return self.chosen or self.chosen_by_peer

    @property
    def silent(self) -> bool:
        """Whether a probe has gone unanswered since its last frame."""
        return self.probe_failed_at >= self.received

    @property
    def usable(self) -> bool:
        """Whether we may send data on this link."""
        return self.introduced and not self.closing and self.duplicate_of is None


class Links:
    """All open links, by number and by peer."""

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
        """The link of this number, unless it is closed or closing."""
        found = self._links.get(link)
        return None if found is None or found.closing else found

    def open(self, link: LinkId, dialed: str | None, loopback: bool, now: Instant) -> Link:
        """Add the link of a new connection."""
        opened = Link(
            id=link,
            dialed=dialed,
            loopback=loopback,
            opened=now.monotonic,
            received=now.monotonic,
        )
        self._links[link] = opened
        return opened

    def changed(self) -> None:
        """Forget the cached results: a link joined, began to close or was replaced."""
        self._best = self._legacy = self._linked = None

    def close(self, link: LinkId) -> Link | None:
        """Remove the link of a connection that is gone."""
        self.changed()
        closed = self._links.pop(link, None)
        if closed is not None:
            closed.closing = True
        if closed is not None and closed.peer is not None:
            rest = [other for other in self._by_peer[closed.peer] if other is not closed]
            self._by_peer[closed.peer] = rest
            for other in rest:
                if other.duplicate_of == link:
                    # The link that was to replace it is gone.
                    other.duplicate_of = None
            if not rest:
                del self._by_peer[closed.peer]
        return closed

    def identify(self, link: Link, peer: str) -> None:
        """Set who the other end is. Called once for each link."""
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
        """Monotonic seconds of the last frame on a link to this peer; `-inf` without a link."""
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
        """For each native peer that joined, the link to send on."""
        return [link for link in self.best() if link.native]

    def legacy(self) -> list[Link]:
        """For each legacy peer that joined, the link to send on."""
        if self._legacy is None:
            self._legacy = [link for link in self.best() if not link.native]
        return self._legacy

    def best(self) -> list[Link]:
        """For each peer that joined, the link to send on, ordered by number.

        For a native peer that is the survivor of duplicates. A legacy peer expects frames on the
        newest.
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
        """Decide which of several links to a native peer survives. Returns None without duplicates.

        Both ends must choose the same link, so they compare only what both know. A link with a
        proof wins, then one that was dialed to replace the others, then one that the smaller node
        id dialed, then the one with the greater `join_id`.

        Of a link without a `join_id` we know only whether it has a proof. If that does not decide,
        we keep both links, and the peer closes one.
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
            by_proof = link.proven is None and survivor.proven is not None
            decided = by_proof or (link.join_id and survivor.join_id)
            link.duplicate_of = survivor.id if decided and link is not survivor else None
        return survivor
