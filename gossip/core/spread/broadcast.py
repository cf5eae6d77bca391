"""Pushes the new entries of a replicated set to peers.

There are two sets, the data and the membership set. Both are maps of entries, so they share the
code that receives and forwards entries, and the code that repairs differences (`anti_entropy`).
Each set supplies its own function to validate and merge an entry (`MergeEntry`).

A new entry is forwarded immediately, or after a short delay so that several entries share a frame.
If a peer sends us the same entry during that delay, we don't forward the entry to that peer. During
a burst of writes, a rate limit (`pacing`) makes the delay longer.

Members are kept in a separate set, not as keys in the data, so that suspecting a member doesn't
trigger anti-entropy on the data.

We don't forward along spanning trees, as Plumtree does. Trees send fewer duplicates, but under
packet loss they delay the slowest writes far more.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from math import inf

import msgspec

from gossip.core.errors import EntryFault
from gossip.core.limits import Limits
from gossip.core.machine.context import CloseCode, Context
from gossip.core.machine.events import LinkId
from gossip.core.machine.links import Link
from gossip.core.replica.entries import Entry
from gossip.core.replica.state import StateMap
from gossip.core.replica.steps import first_step
from gossip.core.roster.member_list import MemberList
from gossip.core.roster.slow_links import send_announced
from gossip.core.spread.pacing import Pacer
from gossip.core.wire.encoding import encode_entry, framed, rows
from gossip.core.wire.messages import Entries, Exchange

_Item = tuple[Entry, int, bytes]
"""A queued entry, its remaining number of hops, and its encoded form."""

_BYTES_PER_COST = 512
"""Large entries take longer to merge, so fewer of them are merged before other work may run. An
entry counts as one extra entry for each block of this many bytes. The number is a guess.
"""
PAGE = 116_000
"""The size in bytes at which a page of entries is full.

The last entry may overshoot this size, so the value leaves room in the frame for the worst case: an
entry of maximum size, whose key and origin grow sixfold through JSON escapes.
"""
_SIGNATURE_COST = 10
"""A signature is slow to verify, so it counts as this many extra entries towards the number that we
merge before other work may run.
"""
_PUSH_WINDOW = 3.0
"""After a peer pushes entries to us, we expect further pushes for this many seconds. This exceeds
the longest time for which the sender's rate limit (`pacing`) delays a push.
"""

MergeEntry = Callable[[bytes, Link], tuple[Entry, bool, bytes | None]]
"""A function that decodes one entry, and merges it into the set if it is acceptable.

It returns the entry, whether to forward the entry, and the bytes to forward (None for the normal
encoding). It raises `EntryFault` if the entry is invalid.
"""


class PushBatch(msgspec.Struct):
    """Entries to push together, because they have the same recipients and the same hop limit."""

    links: tuple[LinkId, ...]
    hops: int
    entries: tuple[bytes, ...]
    """The entries, encoded as JSON."""


class _Waiting(msgspec.Struct):
    entries: dict[str, _Item] = {}
    bytes: int = 0

    def remove(self, key: str) -> None:
        self.bytes -= len(self.entries.pop(key)[2])


class BroadcastQueue:
    """The entries that are waiting to be pushed on each connection.

    A newer entry replaces a queued entry for the same key. Connections with identical queues share
    the same frames, so that a write to all members is encoded only once.
    """

    def __init__(self, limits: Limits) -> None:
        self._limits = limits
        self._waiting: defaultdict[LinkId, _Waiting] = defaultdict(_Waiting)

    def add(
        self, entry: Entry, hops: int, links: Iterable[LinkId], text: bytes | None = None
    ) -> None:
        """Queue an entry on these connections. If given, `text` replaces the normal encoding."""
        item = entry, hops, text or encode_entry(entry)
        for link in links:
            waiting = self._waiting[link]
            if entry.key in waiting.entries:
                waiting.remove(entry.key)
            waiting.entries[entry.key] = item
            waiting.bytes += len(item[2])

    def discard(self, link: LinkId, entry: Entry) -> None:
        """Cancel a queued push of this key, because the peer already has `entry`.

        The push stays queued if its entry is newer than `entry`.
        """
        waiting = self._waiting.get(link)
        if waiting is None or (item := waiting.entries.get(entry.key)) is None:
            return
        if not item[0].supersedes(entry):
            waiting.remove(entry.key)

    def fullness(self, link: LinkId) -> float:
        """The size of this link's queue, as a fraction of its limit."""
        if (waiting := self._waiting.get(link)) is None:
            return 0.0
        limits = self._limits
        return max(
            len(waiting.entries) / limits.outbox_entries, waiting.bytes / limits.outbox_bytes
        )

    def overflows(self, link: LinkId) -> bool:
        """Whether this connection's queue exceeds its limit on entries or on bytes."""
        return self.fullness(link) > 1

    def drop(self, link: LinkId) -> None:
        """Discard the queued entries of a connection that has closed."""
        self._waiting.pop(link, None)

    def take(self, writable: Iterable[LinkId]) -> Iterator[PushBatch]:
        """Empty the queues of these connections, and yield their contents as batches."""
        groups: dict[tuple[int, ...], tuple[list[_Item], list[LinkId]]] = {}
        for link in sorted(link for link in writable if link in self._waiting):
            items = list(self._waiting.pop(link).entries.values())
            # `add` queues the same object on all of its connections, so comparing object identities
            # is enough to find identical queues.
            groups.setdefault(tuple(map(id, items)), (items, []))[1].append(link)
        for items, links in groups.values():
            by_hops: dict[int, list[bytes]] = {}
            for _, hops, text in items:
                by_hops.setdefault(hops, []).append(text)
            for hops, entries in by_hops.items():
                yield PushBatch(tuple(links), hops, tuple(entries))


class Broadcaster:
    """Holds one replicated set, merges the entries of peers, and forwards the new ones."""

    def __init__(
        self,
        context: Context,
        name: str,
        merge: MergeEntry,
        *,
        slice_entries: int,
        forward_delay: float,
        members: MemberList,
    ) -> None:
        """Create an empty replicated set.

        `name` is `data` or `members`, and identifies the set in the peer protocol. `slice_entries`
        is the number of entries to merge before letting other work run. A peer's entry is held for
        a random time of up to `forward_delay` seconds before it is forwarded. If that is 0, the
        rate limit for pushes applies instead.
        """
        self.name = name
        self.state = StateMap()
        self._context = context
        self._merge = merge
        self._members = members
        self._forward_delay = forward_delay
        self._slice = slice_entries
        self._queue = BroadcastQueue(context.config.limits)
        self.pacer = Pacer()
        self._pushed_at = -inf
        """Monotonic seconds when a peer last pushed entries to us."""
        self.latest: Entry | None = None
        """The entry that `push` queued most recently."""
        self._flush_set = False
        self._unflushed = 0
        """The size in bytes of the entries that `push` has queued since the last flush. It excludes
        entries that an earlier flush left queued because their connection was blocked.
        """
        self.on_new_entry: Callable[[Entry, Link], None] = lambda _entry, _link: None
        """Called with a peer's entry and its connection if `merge` says to forward the entry."""
        self.grant: Callable[[Entry, Link], bool] = lambda _entry, _link: True
        """Called by `push` for each link. Returns whether the entry may be queued on that link."""

    # Receiving

    def receive(self, link: Link, entries: Entries) -> None:
        """Merge the entries of one frame."""
        self._pushed_at = self._context.now.monotonic
        self._context.work(self.take(link, entries))

    def expects_relayed_pushes(self) -> bool:
        """Return whether new writes are probably on their way to us through other nodes.

        We assume so if a push arrived recently and some active member isn't connected to us.
        """
        lately = self._context.now.monotonic - self._pushed_at < _PUSH_WINDOW
        return lately and not self._members.linked_to_all()

    def take(
        self, link: Link, entries: Entries, valid: list[Entry] | None = None
    ) -> Iterator[None]:
        """Merge a frame's entries in time slices, and append the well-formed ones to `valid`."""
        budget = self._slice
        for text in entries.items:
            cost = 1 + len(text) // _BYTES_PER_COST
            if cost > budget:
                yield
                budget = self._slice
            budget -= cost
            if (entry := self._merge_one(link, text, entries.hops)) is not None:
                budget -= _SIGNATURE_COST if entry.signature is not None else 0
                if valid is not None:
                    valid.append(entry)

    def _merge_one(self, link: Link, text: bytes, hops: int | None) -> Entry | None:
        try:
            entry, new, forwarded = self._merge(text, link)
        except EntryFault as fault:
            if self.name == "data" or fault.reason != "record":
                self._context.reject(link, fault.reason, str(fault), fault.key)
            else:
                # An abbreviated membership entry can arrive before the member record that it refers
                # to (see `row_delta`). That isn't the peer's fault, so count the rejection without
                # logging it.
                self._context.refuse(fault.reason)
            return None
        if new:
            self.on_new_entry(entry, link)
            self._forward(entry, link, hops, forwarded)
        else:
            self._queue.discard(link.id, entry)
        return entry

    # Forwarding

    def _forward(self, entry: Entry, link: Link, hops: int | None, text: bytes | None) -> None:
        if not link.native:
            hops = None
        if hops == 0 or not (others := self._onward_links(link)):
            return
        hops = self._members.full_hops() if hops is None else hops - 1
        hops = self._context.config.hops_left(hops, forwarded=True)
        if hops < 0:
            return
        self._context.stats.forwarded += len(others)
        if self._forward_delay:
            # Wait before forwarding. Peers that send us the same entry during the delay don't need
            # it from us.
            self._queue.add(entry, hops, [other.id for other in others], text)
            self._flush_in(self._forward_delay * self._context.rng.uniform(0.2, 1))
        else:
            self.push(entry, others, hops)

    def _onward_links(self, sender: Link) -> list[Link]:
        """Return the connections on which to forward a new entry from `sender`.

        These are normally the eager links (see `eager_links`). An entry from a legacy node goes to
        all native peers instead, like a local write, because they may have no other source.
        """
        return [
            link
            for link in self._context.links.native()
            if (link.eager or not sender.native) and link.peer != sender.peer
        ]

    def push(
        self, entry: Entry, links: Iterable[Link], hops: int, text: bytes | None = None
    ) -> None:
        """Queue an entry on each of these links for which `grant` allows it."""
        if chosen := [link.id for link in links if self.grant(entry, link)]:
            text = text or encode_entry(entry)
            self._queue.add(entry, hops, chosen, text)
            self._unflushed += len(text)
            self.latest = entry

    def unqueue(self, link: Link, entries: Iterable[Entry]) -> None:
        """Remove these entries from a connection's push queue, because they are sent separately."""
        for entry in entries:
            self._queue.discard(link.id, entry)

    def is_backed_up(self, link: Link) -> bool:
        """Whether a link is blocked, and its queue is over half the size that would close it."""
        return link.blocked_since is not None and self._queue.fullness(link.id) > 0.5

    def flush_to(self, peers: set[str]) -> None:
        """Send the queued entries to these peers, whatever the rate limit. `""` means all peers."""
        if self._unflushed and "" in peers:
            self.flush()
        elif self._unflushed:
            for link in self._context.links:
                if link.peer in peers and link.blocked_since is None:
                    for batch in self._queue.take([link.id]):
                        self._send_push([link], batch)

    def flush_soon(self) -> None:
        """If `push` has queued new entries, flush them when the rate limit allows."""
        if not self._unflushed:
            return
        wait = self.pacer.due - self._context.now.monotonic
        # Flush early if a whole frame is queued. Waiting wouldn't save any frames, and a larger
        # flush later could overflow the connections.
        if wait <= 0 or self._unflushed >= self._context.config.limits.frame_sent:
            self.flush()
        else:
            self._flush_in(wait)

    def _flush_in(self, wait: float) -> None:
        if not self._flush_set:
            self._flush_set = True
            self._context.set_timer(f"flush-{self.name}", wait, self.flush)

    def flush(self) -> None:
        """Send the queued entries on writable links. Close blocked links whose queues overflow."""
        self._flush_set, self._unflushed = False, 0
        writable: dict[LinkId, Link] = {}
        for link in self._context.links:
            if link.blocked_since is None:
                writable[link.id] = link
            elif self._queue.overflows(link.id):
                self._context.close(link, CloseCode.SLOW_READER, "slow reader")
        frames, own = 0, False
        for batch in self._queue.take(writable):
            self._send_push([writable[link_id] for link_id in batch.links], batch)
            frames += len(batch.links)
            own = own or batch.hops == self._members.full_hops()
        if self._forward_delay:
            # Don't count these frames towards the rate limit, because the forwarding delay already
            # batches the entries.
            frames, own = 0, False
        self.pacer.flushed(self._context.now.monotonic, frames, paced=self._members.paced, own=own)

    def _send_push(self, links: list[Link], batch: PushBatch) -> None:
        """Send a batch of entries, using a `gossip` frame for a single data entry.

        Pushes to legacy peers always use `sync` frames, because those peers may depend on the frame
        type.
        """
        single = self.name == "data" and len(batch.entries) == 1
        if single and (native := [link for link in links if link.native]):
            frame = self._context.encoder.gossip(batch.entries[0], batch.hops)
            send_announced(self._context, native, frame, periods=1)
            links = [link for link in links if not link.native]
        if links:
            self.send(links, batch.entries, batch.hops)

    def send(self, links: list[Link], entries: Iterable[bytes], hops: int | None = None) -> None:
        """Send encoded entries immediately, split into frames that fit the size limit."""
        context = self._context
        if self.name == "data":
            frames = context.encoder.sync(entries, hops)
        else:
            frames = rows(entries, hops, context.config.limits)
        for frame in frames:
            send_announced(context, links, frame, periods=1)

    def closed(self, link: Link) -> None:
        """Discard the queued entries of a connection that has closed."""
        self._queue.drop(link.id)

    # Pages

    def is_responsive(self, link: Link) -> bool:
        """Whether the peer on this link is a known member that currently counts as responsive."""
        member = self._members.get(link.peer or "")
        return member is not None and member.responsive

    def page(self, entries: Iterator[Entry], most: int, room: int = PAGE) -> list[bytes]:
        """Encode up to `most` entries from the iterator, stopping once they fill `room` bytes."""
        return first_step(map(encode_entry, entries), most, room, lambda text: len(text) + 1)

    def send_exchange(self, link: Link, exchange: Exchange) -> None:
        """Send a peer a control message, labelled with the set's name (`data` or `members`)."""
        # `send_announced` tells the peer a frame's size first if the frame is large. `periods=0.5`
        # halves the threshold for "large", so that with the default probe interval it includes our
        # first response in a pull. The peer then knows from the start that this node announces
        # large frames.
        send_announced(self._context, [link], framed(exchange, self.name), periods=0.5)
