"""State sync with legacy nodes: we push our data to them, and fetch theirs over HTTP.

Legacy nodes are already deployed, so we can't change how they work. They gossip one random key per
interval, ignore an entry whose version they already have, and lose all data when they restart. So
we send a legacy node all the data when it joins, each write immediately (`relay`), and a few
entries in each round in case it missed some. If the data is large, a legacy node receives only the
keys that it already holds (`holdings`).

We download a legacy node's data over HTTP. The gossipnode (native) nodes take turns, based on the
clock and the order of their IDs. A legacy node is therefore normally polled at most once in each
turn of twelve seconds, regardless of the number of native nodes. (A node that is catching up also
downloads out of turn.) If a native node has failed or isn't connected to the legacy node, the next
takes over when its own turn comes. Each frame from a legacy node includes the number of updates
that it has applied. A native node skips its turn if that number hasn't changed since its last
download. Building a response costs a legacy node several times the response's size in memory, so
turns are longer if the data is large.

Time since 1970 is divided into turns. With n native nodes sorted by ID, turn t belongs to node
number t mod n. If the response to `GET /gossip/state` is larger than 1 MiB, the turns last 48
seconds, and only bridges take part.
"""

from collections.abc import Callable, Iterable, Iterator
from itertools import chain, islice
from math import inf
from typing import Any

import msgspec

from gossip.core import fields
from gossip.core.errors import EnvelopeFault, FrameFault
from gossip.core.fields import MALFORMED, WireRecord
from gossip.core.health import Problem
from gossip.core.legacy.bridges import Bridges
from gossip.core.legacy.holdings import Holdings
from gossip.core.legacy.names import UNNAMED, is_unnamed
from gossip.core.limits import Limits
from gossip.core.machine.context import Context
from gossip.core.machine.effects import Fetch, NoticeKind
from gossip.core.machine.events import Fetched, LinkId
from gossip.core.machine.links import Link
from gossip.core.members import addresses
from gossip.core.members.record import PeerRecord
from gossip.core.replica.entries import Entry
from gossip.core.spread.broadcast import PAGE, Broadcaster
from gossip.core.trust.admission_rules import Admission
from gossip.core.verdicts.member_table import MemberTable
from gossip.core.wire.decoding import peer_record
from gossip.core.wire.encoding import encode_entry
from gossip.core.wire.json_split import elements, entry_of, split_off_data
from gossip.core.wire.messages import Entries

TURN = 12
"""The gossipnode nodes take turns to poll a legacy node. Each turn lasts this many seconds.

Polling is needed because legacy nodes take minutes to gossip a few keys, but each poll downloads
all of their data.
"""
LARGE_BYTES = 1_048_576
"""A legacy node is polled less often if its response is larger than this many bytes."""
LONG_TURN = 48
"""The length in seconds of a turn to poll a legacy node with large data. This replaces `TURN`.

We learn that the data has changed from the node's heartbeat, which can take ten seconds. With this
interval, a change is normally still downloaded within a minute.
"""
JOIN_TIMEOUT = 1.0
"""How many seconds to wait for a peer's `join` before requesting its identity over HTTP."""
MAX_ROUND_ENTRIES = 20
"""The maximum number of entries to resend to a legacy node in each gossip round. More would
increase idle traffic.
"""
ROUND_BYTES = 16_384
"""Stop adding entries to a gossip round for a legacy node once they total this many bytes."""
_STATE = "/gossip/state"
OWN_RECORD = "/gossip/peers?tag=legacy-node"
"""The HTTP path that we request to identify a peer that hasn't sent a `join`.

A legacy node ignores the `tag` filter, and lists itself first. A gossipnode node applies the
filter, and returns an empty list. This saves work for a bootstrap peer whose `join` is late because
hundreds of nodes are connecting to it.
"""


class _State(msgspec.Struct, rename="camel"):
    node_id: Any = None
    version: Any = None
    data: msgspec.Raw = msgspec.Raw(b"{}")


class _StateResponse(msgspec.Struct):
    state: _State


class _PeersResponse(msgspec.Struct):
    peers: list[WireRecord]


class ResponseFault(FrameFault):
    """An HTTP request to a legacy node failed, or its response was invalid."""


_decode_state_response = msgspec.json.Decoder(_StateResponse).decode


class LegacySnapshot(msgspec.Struct, frozen=True):
    """All of a legacy node's data, as downloaded from `/gossip/state`."""

    node_id: str
    count: int
    """The number of updates that the legacy node has applied."""
    entries: Iterable[bytes]
    """The entries as undecoded JSON, split lazily. Decode each one with `decode_entry`."""


def decode_state(response: Fetched, limits: Limits) -> LegacySnapshot:
    """Decode the response to `GET /gossip/state`. Raises `ResponseFault`."""
    try:
        found, data = split_off_data(_decode_state_response, _body(response), 2)
    except MALFORMED:
        found, data = _StateResponse(_State()), None
    state, entries = found.state, bytes(data or found.state.data)
    if not fields.is_text(state.node_id, limits.node_id) or not entries.startswith(b"{"):
        raise ResponseFault("plain-state", "the response isn't a node's data")
    count = fields.count(state.version) or 0
    return LegacySnapshot(state.node_id, count, map(entry_of, elements(entries)))


def _body(response: Fetched) -> bytes:
    if response.body is None:
        raise ResponseFault("fetch", response.detail)
    return response.body


def decode_own_record(response: Fetched, limits: Limits) -> PeerRecord | None:
    """Return the descriptor of the node that responded to the `OWN_RECORD` request.

    Return None if the response lists no members, which means that the node isn't a legacy node.
    Raise `ResponseFault` if the request failed or the response is invalid.
    """
    body = _body(response)
    try:
        peers = msgspec.json.decode(body, type=_PeersResponse).peers
        return peer_record(peers[0], peers[0].node_id, limits) if peers else None
    except (EnvelopeFault, *MALFORMED):
        raise ResponseFault("plain-peers", "the response isn't a list of peers") from None


class _Peer(msgspec.Struct):
    """The progress of the data sync with one connected legacy node."""

    entries: Iterator[Entry]
    """The entries that we will send to this peer next. When the iterator is exhausted, `round`
    starts again from our first entry.
    """
    new: bool = True
    """Whether we are still sending this peer all our data, or all the keys that it missed."""
    gossiped: Entry | None = None
    """The last update that `_gossip_latest` handled for this peer, so that it isn't sent twice."""
    read_at: float = -inf
    """When we last made a scheduled request for this peer's data, in monotonic seconds."""
    applied: int = 0
    """The number of updates that the peer has applied, according to its last frame."""
    read: int = -1
    """The number of updates that the peer had applied when we last downloaded its data."""
    large: bool = False
    """Whether the peer's data exceeded `LARGE_BYTES` bytes at our last download. If that download
    failed, we assume that the peer has as much data as we do.
    """
    failure: str = ""
    """Why we couldn't download the peer's data, or an empty string."""

    @property
    def turn(self) -> int:
        """The length in seconds of each gossipnode node's turn to poll this legacy peer."""
        return LONG_TURN if self.large else TURN


class LegacyStates:
    """Sends our data to legacy nodes, and reads theirs."""

    def __init__(
        self, context: Context, table: MemberTable, broadcaster: Broadcaster, bridges: Bridges
    ) -> None:
        self._context = context
        self._table = table
        self._broadcaster = broadcaster
        self._bridges = bridges
        self.holdings = Holdings(context, broadcaster.state)
        self._peers: dict[str, _Peer] = {}
        self._fetching: dict[str, LinkId] = {}
        """The URLs that are being fetched, each with the link to the node there."""
        self._callbacks: dict[str, Callable[[bool], None]] = {}
        """The callbacks passed to `read_now`, by URL. Each runs after the merge, or on failure."""
        self._identifying: set[LinkId] = set()
        """The connections whose peer we have asked over HTTP to identify itself."""

    # Sending our state

    def joined(self, node_id: str, *, new: bool, empty: bool) -> None:
        """Send all our data to a legacy node that has just joined, unless new keys are on hold
        (`Holdings.restricted`), for example because the data is too large.

        `new` is False if the node only opened another connection. `empty` is True if the node
        reported that it has no data.
        """
        if empty:
            self.holdings.forget(node_id)
        if new or node_id not in self._peers:
            peer = self._peers.setdefault(node_id, _Peer(iter(())))
            self.start_over(node_id)
            if self.holdings.restricted:
                # For now, the peer may receive only keys that it already holds. Skip the full
                # transfer, and schedule a download of the peer's data to learn which keys those
                # are.
                peer.new, peer.read = False, -1
                self.holdings.lacking.add(node_id)
        self.send_rest(node_id)

    def start_over(self, node_id: str) -> None:
        """Make the next call to `send_rest` restart this peer's transfer from our first entry."""
        if (peer := self._peers.get(node_id)) is not None:
            peer.entries, peer.new = self._broadcaster.state.entries(), True

    def send_rest(self, node_id: str) -> None:
        """Continue sending all our data to a legacy node. Stop early if the send buffer fills."""
        self._context.work(self._send_pages(node_id))

    def _send_pages(self, node_id: str) -> Iterator[None]:
        # Look up the peer again for each page. Between pages, it may have rejoined, or another task
        # may have finished the transfer.
        while (peer := self._peers.get(node_id)) is not None and peer.new:
            # Use only the newest connection. If the peer has restarted, an older one may still look
            # open although nothing reads from it.
            newest = [link for link in self._context.links.legacy() if link.peer == node_id]
            writable = [link for link in newest if link.blocked_since is None]
            if not writable:
                return
            page = self.page(node_id, peer.entries, self._context.config.limits.slice_entries)
            if page is None:
                peer.new = False
                return
            self._broadcaster.send(writable, page)
            yield

    def page(
        self, node_id: str, entries: Iterator[Entry], most: int, room: int = PAGE
    ) -> list[bytes] | None:
        """Read up to `most` entries from the iterator, and encode the ones this peer may receive.

        Return None if the iterator is exhausted.
        """
        if (first := next(entries, None)) is None:
            return None
        following = islice(chain([first], entries), most)
        granted = (entry for entry in following if self.holdings.grant(node_id, entry.key))
        return self._broadcaster.page(granted, most, room)

    def push(self, entry: Entry, links: list[Link]) -> int:
        """Queue an entry for legacy peers, and return the number of peers that it was queued
        for.
        """
        ready = []
        for link in links:
            if self._broadcaster.is_backed_up(link):
                # This peer can't keep up. If its send queue overflowed, we would have to close the
                # connection, which we must not do if the peer opened it. Skip this update and
                # schedule a full resync, which sends data only as fast as the peer reads it.
                self.start_over(link.peer or "")
            else:
                ready.append(link)
        if ready:
            self._broadcaster.push(entry, ready, self._table.full_hops())
        return len(ready)

    def _send_lacking(self, node_id: str, peer: _Peer) -> None:
        """Send a legacy peer the keys that it missed while sending new keys was paused."""
        holdings, entries = self.holdings, self._broadcaster.state.entries()
        holdings.lacking.discard(node_id)
        peer.entries = (entry for entry in entries if not holdings.holds(node_id, entry.key))
        peer.new = True
        self.send_rest(node_id)

    def round(self, link: Link) -> None:
        """Run one gossip round with a legacy peer, to deliver updates that it may have missed.

        Send the latest update, unless an earlier round did, and up to `MAX_ROUND_ENTRIES` entries.
        Successive rounds cycle through all our data.
        """
        peer = self._peers.get(link.peer or "")
        if peer is None or link.blocked_since is not None:
            return
        self._gossip_latest(link, peer)
        page = self.page(link.peer or "", peer.entries, MAX_ROUND_ENTRIES, ROUND_BYTES)
        if page is None:
            peer.entries, peer.new = self._broadcaster.state.entries(), False
        else:
            self._broadcaster.send([link], page)

    def _gossip_latest(self, link: Link, peer: _Peer) -> None:
        """Send this peer the latest update in a `gossip` frame, unless we already have.

        Legacy nodes expect this type of frame during a gossip round.
        """
        latest = self._broadcaster.latest
        if latest is None or latest is peer.gossiped:
            return
        peer.gossiped = latest
        # Look up the key again, because `latest` may have expired or been overwritten.
        entry = self._broadcaster.state.get(latest.key)
        if entry is not None and self.holdings.grant(link.peer or "", entry.key):
            self._context.send([link], self._context.encoder.gossip(encode_entry(entry), None))

    # Downloading the data of legacy nodes

    def note_version(self, node_id: str, applied: int | None) -> None:
        """Note how many updates a legacy node has applied."""
        peer = self._peers.get(node_id)
        if peer is not None and applied is not None:
            peer.applied = applied

    def tick(self) -> None:
        """Start the requests and transfers that are due. Called once a second."""
        now = self._context.now.monotonic
        for link in filter(self._is_unidentified, self._context.links):
            if now >= link.opened + JOIN_TIMEOUT and link.id not in self._identifying:
                self._identifying.add(link.id)
                self._fetch(link, OWN_RECORD)
        if not self._context.busy:
            self._read_due()
        # Remember which keys a legacy peer holds for as long as it is a member. The peer may still
        # hold them after a broken connection, and we can't always download its data to find out.
        for node_id in self.holdings.peers():
            if self._table.get(node_id) is None:
                self.holdings.forget(node_id)
        for node_id, peer in self._peers.items():
            if node_id in self.holdings.lacking and not (peer.new or self.holdings.restricted):
                self._send_lacking(node_id, peer)

    def _read_due(self) -> None:
        now = self._context.now.monotonic
        # We normally skip a download if the legacy node's frames show that its data is unchanged.
        # If we accept no connections, it sends us no frames, so we can't skip any.
        undialable = self._context.config.gossip_endpoint is None
        for link in self._context.links.legacy():
            peer = self._peers.get(link.peer or "")
            if peer is None or now < peer.read_at + peer.turn:
                continue
            if (undialable or peer.applied != peer.read) and self._has_turn(link.peer or "", peer):
                peer.read_at = now
                self._fetch(link, _STATE)

    def _is_unidentified(self, link: Link) -> bool:
        """Return whether we opened this connection and may need to identify its peer over HTTP.

        A TypeScript node sends its `join` only on connections that it opened.
        """
        strict = self._context.rules.mode is Admission.REQUIRE
        return not (strict or link.dialed is None or link.joined)

    def _has_turn(self, node_id: str, peer: _Peer) -> bool:
        """Return whether it is this node's turn to download this legacy peer's data."""
        if peer.large:
            # A peer with a lot of data is polled rarely. Take turns only among the nodes that are
            # connected to it, because any other node would waste its turn.
            records = self._bridges.of(node_id)
        else:
            records = [self._context.me, *(member.record for member in self._table.native())]
        ids = sorted(record.node_id for record in records)
        turn = self._context.now.wall // (1000 * peer.turn)
        return ids[turn % len(ids)] == self._context.config.node_id

    def read_now(self, link: Link, callback: Callable[[bool], None]) -> None:
        """Download a legacy node's data now, and call `callback` with whether it was merged."""
        if (url := self._fetch(link, _STATE)) is None:
            callback(False)
        else:
            self._callbacks[url] = callback

    def _fetch(self, link: Link, path: str) -> str | None:
        member = self._table.get(link.peer or "")
        endpoint = member.record.gossip_endpoint if member else link.dialed
        url = addresses.http_url(endpoint) + path if endpoint else None
        if url is not None and url not in self._fetching:
            self._fetching[url] = link.id
            self._context.emit(Fetch(url, link.loopback, self._context.config.limits.body))
        return url

    def fetched(self, event: Fetched) -> tuple[Link, PeerRecord] | None:
        """Handle the HTTP response to a request for a peer's data or identity.

        If the response identifies the peer, return the peer's connection and its member descriptor.
        """
        link = self._context.links.get(self._fetching.pop(event.url, LinkId(-1)))
        callback: Callable[[bool], None] = self._callbacks.pop(event.url, lambda _: None)
        peer = None if link is None else self._peers.get(link.peer or "")
        try:
            if link is not None and event.url.endswith(OWN_RECORD):
                record = decode_own_record(event, self._context.config.limits)
                return None if record is None else (link, record)
            if link is not None and peer is not None:
                self._context.work(self._take(link, self._read(link, peer, event), callback))
                return None
        except ResponseFault as fault:
            self._context.refuse(fault.reason)
            if link is not None:
                self.unreadable(link.peer or "", f"{event.url}: {fault}")
        callback(False)
        return None

    def unreadable(self, node_id: str, why: str) -> None:
        """Report in the health check why a peer's data can't be downloaded. Log each new reason."""
        peer = self._peers.get(node_id)
        if peer is not None and peer.failure != why:
            peer.failure = why
            self._context.notice(NoticeKind.FETCH_FAILED, node_id, self._explain(node_id, why))

    def _read(self, link: Link, peer: _Peer, event: Fetched) -> Entries:
        peer.large = (
            self._broadcaster.state.size if event.body is None else len(event.body)
        ) > LARGE_BYTES
        state = decode_state(event, self._context.config.limits)
        # Accept `unknown-node` too. A legacy node that obtained its ID while running still reports
        # the old ID in this response until it restarts.
        if state.node_id not in (link.peer, UNNAMED) and not is_unnamed(link.peer):
            raise ResponseFault("plain-state", f"{state.node_id} answers there")
        peer.read, peer.failure = state.count, ""
        return Entries(state.entries, None)

    def _take(
        self, link: Link, entries: Entries, callback: Callable[[bool], None]
    ) -> Iterator[None]:
        yield from self.take(link, entries)
        callback(True)

    def take(self, link: Link, entries: Entries) -> Iterator[None]:
        """Merge a legacy node's entries in time slices, and record that it holds their keys."""
        valid: list[Entry] = []
        for _ in self._broadcaster.take(link, entries, valid):
            self._note_held(link, valid)
            valid.clear()
            yield
        self._note_held(link, valid)

    def _note_held(self, link: Link, entries: list[Entry]) -> None:
        if link.closing or link.peer not in self._peers:
            return
        peer, holdings = link.peer, self.holdings
        newest = [each for each in self._context.links.legacy() if each.peer == peer]
        for theirs in entries:
            if (ours := self._broadcaster.state.get(theirs.key)) is None:
                continue
            # We may have withheld updates to this key while we didn't know that the peer holds it.
            # If so, and our entry is newer, send our entry now.
            kept = peer in holdings.lacking or not holdings.holds(peer, ours.key)
            holdings.note(peer, ours.key)
            if kept and ours.version > theirs.version:
                self.push(ours, newest)

    def reasons(self) -> Iterator[str]:
        """Yield health warnings about syncing with legacy nodes.

        There is one warning if our data is too large to send them new keys, and one for each peer
        (up to three) whose data we failed to download.
        """
        yield from self.holdings.reasons()
        failed = ((node_id, peer.failure) for node_id, peer in self._peers.items() if peer.failure)
        for node_id, why in islice(failed, 3):
            yield Problem.FETCH.reason(self._explain(node_id, why))

    def _explain(self, node_id: str, why: str) -> str:
        return (
            f"Can't download the data of the legacy node {self._table.called(node_id)} ({why})."
            " Check that its HTTP API is reachable from this machine."
        )

    # Closed links

    def forget_link(self, link: Link) -> None:
        """Clean up after a closed link. If it was the peer's last, discard the sync progress."""
        self._identifying.discard(link.id)
        if link.peer is not None and not self._context.links.linked(link.peer):
            self._peers.pop(link.peer, None)
