"""State sync with legacy nodes: we push our data to them, and fetch theirs over HTTP.

Theory of operation. These nodes are deployed, and we cannot change them. They spread one random key
an interval, ignore an equal version, and lose everything when they restart. So a legacy node gets
the whole state when it joins, each write at once (`relay`), and a few entries in each round, in
case it missed some. Of a large state it gets only the keys that it holds (`holdings`).

We read its state over HTTP. Native nodes do so in turns, which they take by the clock and in the
order of their ids. So a legacy node is read every twelve seconds, however many native nodes there
are, and another one reads it if the first cannot. It says with every frame how many updates it has
applied. A node that has read it since the last one skips its turn. A response costs a
legacy node several times its size in memory, so the turns for a large state are longer.
"""

from collections.abc import Callable, Iterable, Iterator
from itertools import chain, islice
from math import inf
from typing import Any

import msgspec

from gossip.core.context import Context
from gossip.core.effects import Fetch, NoticeKind
from gossip.core.errors import EnvelopeFault, FrameFault
from gossip.core.events import Fetched, LinkId
from gossip.core.health import Problem
from gossip.core.legacy.bridges import Bridges
from gossip.core.legacy.holdings import Holdings
from gossip.core.legacy.names import UNNAMED, is_unnamed
from gossip.core.limits import Limits
from gossip.core.links import Link
from gossip.core.members.admission_rules import Admission
from gossip.core.members.member_table import MemberTable
from gossip.core.members.record import PeerRecord
from gossip.core.replica.broadcast import PAGE, Broadcaster
from gossip.core.replica.entries import Entry
from gossip.core.wire import addresses, fields
from gossip.core.wire.decoding import peer_record
from gossip.core.wire.encoding import encode_entry
from gossip.core.wire.fields import MALFORMED, WireRecord
from gossip.core.wire.json_split import elements, entry_of, read_apart
from gossip.core.wire.messages import Entries

TURN = 12
"""Seconds for which it is the turn of one native node. Deployed nodes need minutes to spread a few
keys, and their whole state is read each time that it changed."""
LARGE = 1_048_576
"""Bytes of a response beyond which a state counts as large."""
LONG_TURN = 48
"""Seconds of a turn if the state is large. A change takes up to ten seconds more to show in a
heartbeat, so it still reaches us within a minute."""
JOIN_TIMEOUT = 1.0
"""Seconds that a node has for its `join` before we ask over HTTP who it is."""
ROUND = 20
"""Entries that a legacy node gets in a round. More would raise the traffic of an idle cluster."""
ROUND_BYTES = 16_384
"""Bytes of entries that it gets in a round, unless the first one alone is larger."""
_STATE = "/gossip/state"
OWN_RECORD = "/gossip/peers?tag=legacy-node"
"""The request by which we learn who a silent peer is. A legacy node ignores the filter, and lists
itself first. A native node that is only slow to join, as a seed is while hundreds dial it, lists
nobody: the whole list for each of them would slow it down further."""


class _State(msgspec.Struct, rename="camel"):
    node_id: Any = None
    version: Any = None
    data: msgspec.Raw = msgspec.Raw(b"{}")


class _StateResponse(msgspec.Struct):
    state: _State


class _PeersResponse(msgspec.Struct):
    peers: list[WireRecord]


class ResponseFault(FrameFault):
    """No response came, or an invalid one."""


_decode_state_response = msgspec.json.Decoder(_StateResponse).decode


class LegacySnapshot(msgspec.Struct, frozen=True):
    """The whole state of a legacy node."""

    node_id: str
    count: int
    """Updates that it has applied."""
    entries: Iterable[bytes]
    """Each still as JSON text, found as the caller iterates. `decode_entry` reads each alone."""


def decode_state(response: Fetched, limits: Limits) -> LegacySnapshot:
    """Decode the response to `GET /gossip/state`. Raises `ResponseFault`."""
    try:
        found, data = read_apart(_decode_state_response, _body(response), 2)
    except MALFORMED:
        found, data = _StateResponse(_State()), None
    state, entries = found.state, bytes(data or found.state.data)
    if not fields.is_text(state.node_id, limits.node_id) or not entries.startswith(b"{"):
        raise ResponseFault("plain-state", "the answer is not the state of a node")
    count = fields.count(state.version) or 0
    return LegacySnapshot(state.node_id, count, map(entry_of, elements(entries)))


def _body(response: Fetched) -> bytes:
    if response.body is None:
        raise ResponseFault("fetch", response.detail)
    return response.body


def decode_own_record(response: Fetched, limits: Limits) -> PeerRecord | None:
    """Decode the first record of `OWN_RECORD`: the node's own. None: the node is a native one.

    Raises `ResponseFault`.
    """
    body = _body(response)
    try:
        peers = msgspec.json.decode(body, type=_PeersResponse).peers
        return peer_record(peers[0], peers[0].node_id, limits) if peers else None
    except (EnvelopeFault, *MALFORMED):
        raise ResponseFault("plain-peers", "the answer is not the list of a node") from None


class _Peer(msgspec.Struct):
    """A legacy node that we are linked to."""

    entries: Iterator[Entry]
    """A cursor over our state: the entries that we send it next."""
    new: bool = True
    """It has not got the whole state yet."""
    gossiped: Entry | None = None
    """The latest entry that a round has gossiped to it."""
    read_at: float = -inf
    """Monotonic seconds when we last requested its state in our turn."""
    applied: int = 0
    """Updates that it has applied, as its last frame says."""
    read: int = -1
    """Updates that it had applied when we last read its state."""
    large: bool = False
    """Its last response was large, or failed while our own state was."""
    failure: str = ""
    """Why we could not read its state."""

    @property
    def turn(self) -> int:
        """Seconds of a turn to read it."""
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
        """For some of these URLs: what to call once the state is merged, or the fetch fails."""
        self._identifying: set[LinkId] = set()
        """Links on which we asked who the other end is."""

    # Sending our state

    def joined(self, node_id: str, *, new: bool, empty: bool) -> None:
        """Send the whole state to a new legacy node. `empty`: it says that it has no data."""
        if empty:
            self.holdings.forget(node_id)
        if new or node_id not in self._peers:
            peer = self._peers.setdefault(node_id, _Peer(iter(())))
            self.start_over(node_id)
            if self.holdings.restricted:
                # It gets no whole state, and may hold keys that we do not know of.
                peer.new, peer.read = False, -1
                self.holdings.lacking.add(node_id)
        self.send_rest(node_id)

    def start_over(self, node_id: str) -> None:
        """Let the next `send_rest` begin with the first entry."""
        if (peer := self._peers.get(node_id)) is not None:
            peer.entries, peer.new = self._broadcaster.state.entries(), True

    def send_rest(self, node_id: str) -> None:
        """Send the rest of the state to a new legacy node, until its links are blocked."""
        self._context.work(self._send_pages(node_id))

    def _send_pages(self, node_id: str) -> Iterator[None]:
        # Look the peer up each time: it may have joined anew, or got the rest meanwhile.
        while (peer := self._peers.get(node_id)) is not None and peer.new:
            links = self._context.links.to(node_id)
            writable = [link for link in links if link.usable and link.blocked_since is None]
            if not writable:
                return
            page = self.page(node_id, peer.entries, self._context.config.limits.slice_entries)
            if page is None:
                peer.new = False
                return
            self._broadcaster.send(writable[:1], page)
            yield

    def page(
        self, node_id: str, entries: Iterator[Entry], most: int, room: int = PAGE
    ) -> list[bytes] | None:
        """Of the next `most` entries, encode those that this peer may get. None: none is left."""
        if (first := next(entries, None)) is None:
            return None
        following = islice(chain([first], entries), most)
        granted = (entry for entry in following if self.holdings.grant(node_id, entry.key))
        return self._broadcaster.page(granted, most, room)

    def push(self, entry: Entry, links: list[Link]) -> int:
        """Queue an entry for legacy peers. Returns for how many it was queued."""
        ready = []
        for link in links:
            if self._broadcaster.is_backed_up(link):
                # We fetch faster than it reads, and must not close a link that it dialed. It gets
                # the whole state instead, at its own pace.
                self.start_over(link.peer or "")
            else:
                ready.append(link)
        if ready:
            self._broadcaster.push(entry, ready, self._table.full_hops())
        return len(ready)

    def _send_lacking(self, node_id: str, peer: _Peer) -> None:
        """Send a peer the keys that it did not get while the state was too large."""
        holdings, entries = self.holdings, self._broadcaster.state.entries()
        holdings.lacking.discard(node_id)
        peer.entries = (entry for entry in entries if not holdings.holds(node_id, entry.key))
        peer.new = True
        self.send_rest(node_id)

    def round(self, link: Link) -> None:
        """Send a legacy peer the latest update and the next few entries, in case it missed them."""
        peer = self._peers.get(link.peer or "")
        if peer is None or link.blocked_since is not None:
            return
        self._gossip_latest(link, peer)
        page = self.page(link.peer or "", peer.entries, ROUND, ROUND_BYTES)
        if page is None:
            peer.entries, peer.new = self._broadcaster.state.entries(), False
        else:
            self._broadcaster.send([link], page)

    def _gossip_latest(self, link: Link, peer: _Peer) -> None:
        """Send the latest update once as `gossip`, which deployed nodes expect of a round."""
        latest = self._broadcaster.latest
        if latest is None or latest is peer.gossiped:
            return
        peer.gossiped = latest
        # It may have expired or been replaced since its push.
        entry = self._broadcaster.state.get(latest.key)
        if entry is not None and self.holdings.grant(link.peer or "", entry.key):
            self._context.send([link], self._context.encoder.gossip(encode_entry(entry), None))

    # Reading theirs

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
        # A broken link alone proves no restart, and some peers cannot be read again.
        for node_id in self.holdings.peers():
            if self._table.get(node_id) is None:
                self.holdings.forget(node_id)
        for node_id, peer in self._peers.items():
            if node_id in self.holdings.lacking and not (peer.new or self.holdings.restricted):
                self._send_lacking(node_id, peer)

    def _read_due(self) -> None:
        now = self._context.now.monotonic
        # If nobody can dial us, legacy nodes send us nothing, not even how many updates they have.
        undialable = self._context.config.gossip_endpoint is None
        for link in self._context.links.legacy():
            peer = self._peers.get(link.peer or "")
            if peer is None or now < peer.read_at + peer.turn:
                continue
            if (undialable or peer.applied != peer.read) and self._has_turn(link.peer or "", peer):
                peer.read_at = now
                self._fetch(link, _STATE)

    def _is_unidentified(self, link: Link) -> bool:
        """Whether we dialed this link, and do not know who is there.

        A legacy node sends its `join` only on links that it dialed.
        """
        strict = self._context.rules.mode is Admission.REQUIRE
        return not (strict or link.dialed is None or link.joined)

    def _has_turn(self, node_id: str, peer: _Peer) -> bool:
        """Whether it is this node's turn to read this peer."""
        if peer.large:
            # No long turn may go to a node that is not linked to it.
            records = self._bridges.of(node_id)
        else:
            records = [self._context.me, *(member.record for member in self._table.native())]
        ids = sorted(record.node_id for record in records)
        turn = self._context.now.wall // (1000 * peer.turn)
        return ids[turn % len(ids)] == self._context.config.node_id

    def read_now(self, link: Link, callback: Callable[[bool], None]) -> None:
        """Read a state out of turn, and call `callback` with whether we have merged it."""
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
        """Handle an HTTP response. If we asked who the peer is, return the link and the record."""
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
        """Say in health why we cannot read the state of a peer, and once in the log."""
        peer = self._peers.get(node_id)
        if peer is not None and peer.failure != why:
            peer.failure = why
            self._context.notice(NoticeKind.FETCH_FAILED, node_id, why)

    def _read(self, link: Link, peer: _Peer, event: Fetched) -> Entries:
        peer.large = (
            self._broadcaster.state.size if event.body is None else len(event.body)
        ) > LARGE
        state = decode_state(event, self._context.config.limits)
        # A node that got its identity while it ran keeps the old id here until it restarts.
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
        """Merge entries of a legacy node in slices, and note that it holds their keys."""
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
            # A bridge keeps back updates while it does not know that the peer has the key.
            kept = peer in holdings.lacking or not holdings.holds(peer, ours.key)
            holdings.note(peer, ours.key)
            if kept and ours.version > theirs.version:
                self.push(ours, newest)

    def reasons(self) -> Iterator[str]:
        """Health reasons about states that we cannot read, or do not send."""
        yield from self.holdings.reasons()
        failed = ((node_id, peer.failure) for node_id, peer in self._peers.items() if peer.failure)
        for node_id, why in islice(failed, 3):
            yield Problem.FETCH.reason(f"{node_id}: {why}")

    # Closed links

    def forget_link(self, link: Link) -> None:
        """Forget a link that is gone."""
        self._identifying.discard(link.id)
        if link.peer is not None and not self._context.links.linked(link.peer):
            self._peers.pop(link.peer, None)
