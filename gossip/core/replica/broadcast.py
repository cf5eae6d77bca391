"""Broadcast: pushes the new entries of a replicated set, the data or the members, to peers.

Theory of operation. Both sets are maps of entries. So the same code receives entries, forwards new
ones, and finds and repairs differences (`anti_entropy`). The owner of a set validates and merges
each entry (`MergeEntry`). A new entry is forwarded at once, or waits a moment so that several
travel together. A peer that sends the same entry in that time is left out. During a burst of writes
a rate limit (`pacing`) makes that moment longer.

Members are a set of their own, not keys of the data, so that a suspicion does not start a repair of
the data. New entries do not travel along spanning trees (Plumtree). Trees send fewer copies, but
under packet loss they delay the slowest writes far more.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from math import inf

import msgspec

from gossip.core.context import CloseCode, Context
from gossip.core.errors import EntryFault
from gossip.core.events import LinkId
from gossip.core.limits import Limits
from gossip.core.links import Link
from gossip.core.members.member_list import MemberList
from gossip.core.members.slow_links import send_announced
from gossip.core.replica.entries import Entry
from gossip.core.replica.pacing import Pacer
from gossip.core.replica.state import StateMap
from gossip.core.wire.encoding import encode_entry, framed, rows
from gossip.core.wire.messages import Entries, Exchange

_Item = tuple[Entry, int, bytes]
"""An entry, its hops and its text."""

_BYTES_PER_COST = 512
"""Bytes of an entry that count as one more entry, so that a slice of long entries ends sooner. A
guess."""
PAGE = 116_000
"""Bytes at which a page is full. Even if the last entry has the maximum size, with escapes that
make its names six times as long, the page fits into a frame."""
_SIGNATURE_COST = 10
"""A signature is slow to check, so it counts as this many entries of a slice."""
_PUSHES_WITHIN = 3.0
"""Seconds between two pushes of one stream of writes: more than `pacing` holds them back."""

MergeEntry = Callable[[bytes, Link], tuple[Entry, bool, bytes | None]]
"""Reads one entry and merges it into the set, if it belongs there. Raises `EntryFault`.

Returns the entry, whether to forward it, and the text to forward (None: the usual encoding)."""


class PushBatch(msgspec.Struct):
    """Entries with the same `hops`, and the links that have all of them queued."""

    links: tuple[LinkId, ...]
    hops: int
    entries: tuple[bytes, ...]
    """Encoded."""


class _Waiting(msgspec.Struct):
    entries: dict[str, _Item] = {}
    bytes: int = 0

    def remove(self, key: str) -> None:
        self.bytes -= len(self.entries.pop(key)[2])


class BroadcastQueue:
    """The entries to push, by link and key: a newer version replaces the older one.

    Links that wait for the same entries get the same frames, so that a write to all members is
    encoded once.
    """

    def __init__(self, limits: Limits) -> None:
        self._limits = limits
        self._waiting: defaultdict[LinkId, _Waiting] = defaultdict(_Waiting)

    def add(
        self, entry: Entry, hops: int, links: Iterable[LinkId], text: bytes | None = None
    ) -> None:
        """Queue an entry for these links. `text`: what to send instead of all its fields."""
        item = entry, hops, text or encode_entry(entry)
        for link in links:
            waiting = self._waiting[link]
            if entry.key in waiting.entries:
                waiting.remove(entry.key)
            waiting.entries[entry.key] = item
            waiting.bytes += len(item[2])

    def discard(self, link: LinkId, entry: Entry) -> None:
        """Drop a queued entry, because the peer on this link has it already."""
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
        """Whether too much waits for this link."""
        return self.fullness(link) > 1

    def drop(self, link: LinkId) -> None:
        """Forget a link that is gone."""
        self._waiting.pop(link, None)

    def take(self, writable: Iterable[LinkId]) -> Iterator[PushBatch]:
        """Remove and return what waits for these links, in the order of their numbers."""
        groups: dict[tuple[int, ...], tuple[list[_Item], list[LinkId]]] = {}
        for link in sorted(link for link in writable if link in self._waiting):
            items = list(self._waiting.pop(link).entries.values())
            # One `add` gives all its links the same item, so equal ids mean equal contents.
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
        """`name`: `data` or `members`, as in an exchange.

        `slice_entries`: entries merged before other work may run. `forward_delay`: the longest wait
        in seconds before a peer's entry is forwarded.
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
        """The entry that was pushed last."""
        self._flush_set = False
        self._unflushed = 0
        """Bytes of the entries that were queued since the last flush. Older ones that wait for
        blocked links do not count."""
        self.on_new_entry: Callable[[Entry, Link], None] = lambda _entry, _link: None
        """Called with each new entry of a peer, and its link."""
        self.grant: Callable[[Entry, Link], bool] = lambda _entry, _link: True
        """Called before an entry is pushed on a link. Returns whether the push is allowed."""

    # Receiving

    def receive(self, link: Link, entries: Entries) -> None:
        """Merge the entries of one frame."""
        self._pushed_at = self._context.now.monotonic
        self._context.work(self.take(link, entries))

    def expects_relayed_pushes(self) -> bool:
        """Whether a stream of pushes is arriving, and its writer may have no link to us."""
        lately = self._context.now.monotonic - self._pushed_at < _PUSHES_WITHIN
        return lately and not self._members.linked_to_all()

    def take(
        self, link: Link, entries: Entries, valid: list[Entry] | None = None
    ) -> Iterator[None]:
        """Merge the entries of one frame in slices, and append the valid ones to `valid`."""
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
                # Nobody is to blame for a row that comes before its record (`row_delta`).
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
            # Meanwhile some of these peers may send the entry themselves.
            self._queue.add(entry, hops, [other.id for other in others], text)
            self._flush_in(self._forward_delay * self._context.rng.uniform(0.2, 1))
        else:
            self.push(entry, others, hops)

    def _onward_links(self, sender: Link) -> list[Link]:
        """The links on which we forward a new entry: those that either end chose (`eager_links`).

        An entry of a legacy node enters the gossip here, so all peers get it, like a write.
        """
        return [
            link
            for link in self._context.links.native()
            if (link.eager or not sender.native) and link.peer != sender.peer
        ]

    def push(
        self, entry: Entry, links: Iterable[Link], hops: int, text: bytes | None = None
    ) -> None:
        """Queue an entry for these links."""
        if chosen := [link.id for link in links if self.grant(entry, link)]:
            text = text or encode_entry(entry)
            self._queue.add(entry, hops, chosen, text)
            self._unflushed += len(text)
            self.latest = entry

    def unqueue(self, link: Link, entries: Iterable[Entry]) -> None:
        """Do not push these entries on this link: they travel another way."""
        for entry in entries:
            self._queue.discard(link.id, entry)

    def is_backed_up(self, link: Link) -> bool:
        """Whether a link is blocked, and its queue is over half the size that would close it."""
        return link.blocked_since is not None and self._queue.fullness(link.id) > 0.5

    def flush_soon(self) -> None:
        """Send what was queued now, or a little later if flushes follow each other closely."""
        if not self._unflushed:
            return
        wait = self.pacer.due - self._context.now.monotonic
        # Once a frame is full, waiting saves no frames, and a later flush could overflow the links.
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
            # The delay already lets these entries share frames, so they cost nothing.
            frames, own = 0, False
        self.pacer.flushed(self._context.now.monotonic, frames, paced=self._members.paced, own=own)

    def _send_push(self, links: list[Link], batch: PushBatch) -> None:
        """Send a single write as `gossip`, except to legacy peers: they may rely on `sync`."""
        single = self.name == "data" and len(batch.entries) == 1
        if single and (native := [link for link in links if link.native]):
            frame = self._context.encoder.gossip(batch.entries[0], batch.hops)
            send_announced(self._context, native, frame, periods=1)
            links = [link for link in links if not link.native]
        if links:
            self.send(links, batch.entries, batch.hops)

    def send(self, links: list[Link], entries: Iterable[bytes], hops: int | None = None) -> None:
        """Send encoded entries now, in frames under the limit."""
        context = self._context
        if self.name == "data":
            frames = context.encoder.sync(entries, hops)
        else:
            frames = rows(entries, hops, context.config.limits)
        for frame in frames:
            send_announced(context, links, frame, periods=1)

    def closed(self, link: Link) -> None:
        """Forget a link that is gone."""
        self._queue.drop(link.id)

    # Pages

    def is_responsive(self, link: Link) -> bool:
        """Whether the peer on this link is a member that we have not found unresponsive."""
        member = self._members.get(link.peer or "")
        return member is not None and member.responsive

    def page(self, entries: Iterator[Entry], most: int, room: int = PAGE) -> list[bytes]:
        """Take and encode the next entries: at most `most`, until they fill `room` bytes."""
        page: list[bytes] = []
        for entry in islice(entries, most):
            text = encode_entry(entry)
            page.append(text)
            room -= len(text) + 1
            if room <= 0:
                break
        return page

    def send_exchange(self, link: Link, exchange: Exchange) -> None:
        """Send an exchange about this set."""
        # Half a period covers a sketch, so a peer that pulls soon learns that we announce frames.
        send_announced(self._context, [link], framed(exchange, self.name), periods=0.5)
