"""Write acknowledgements: a write can wait until other nodes have stored copies of it.

The write is first committed on this node, as usual. Then, instead of the normal push, all peers
except for legacy nodes receive the entries in `keep` frames. Each peer merges the entries,
commits its current entries for those keys, and responds to each frame. A peer that already has a
newer entry therefore confirms too. Once a peer has confirmed, its readers see the write or a newer
one.

A peer doesn't confirm a write if its disk is failing or its quota has no room for the write. Legacy
nodes never confirm.

The client receives its reply when enough peers have confirmed, when no more responses can arrive,
or five seconds after the local commit. Nothing is rolled back, so a write with too few copies still
replicates normally.

A write that changes nothing on this node, such as a repeated import, depends on the key's existing
entry. That entry may not be on any disk yet, so it is committed and copied instead of a new entry.

The writer counts a peer as one copy when the peer has confirmed every `keep` for that write. All of
these confirmations must arrive on the same connection, so the writer starts again if the connection
is replaced.

If the client asks for `copies="all"`, the writer waits for every native member that was active,
suspected or lost when the write began. It stops waiting for a member that leaves the cluster.
"""

from collections.abc import Callable, Iterable, Iterator
from itertools import count

import msgspec
from msgspec import Raw

from gossip.core.errors import WriteRefused
from gossip.core.helpers.abbreviation import abbreviate
from gossip.core.machine.context import Context
from gossip.core.machine.effects import Commit, Reply
from gossip.core.machine.events import LinkId, RequestId, WriteRequested
from gossip.core.machine.links import Link
from gossip.core.replica.entries import Entry
from gossip.core.replica.state import size_of
from gossip.core.replication.replica import Replica
from gossip.core.roster.member import Status
from gossip.core.roster.member_list import MemberList
from gossip.core.roster.slow_links import send_announced
from gossip.core.spread.broadcast import Broadcaster
from gossip.core.wire.encoding import framed
from gossip.core.wire.messages import MAX_HOP_COUNT, Entries, Keep, Kept

COPIES_TIMEOUT = 5.0
"""How many seconds a write waits for confirmations from peers after its local commit."""
_REQUEST_OVERHEAD = 600
"""The bytes that each request adds towards the `copies_bytes` limit, in addition to its entries.
This also limits the number of requests without entries.
"""


def _weight(entries: Iterable[Entry]) -> int:
    return _REQUEST_OVERHEAD + sum(map(size_of, entries))


class _PendingWrite(msgspec.Struct, kw_only=True):
    """A batch of writes whose reply must wait until peers confirm that they have stored it."""

    request: RequestId
    results: tuple[Entry, ...]
    """The entries that the client receives in the reply."""
    copied: tuple[Entry, ...]
    """The entries to copy: the new ones, and the existing ones for keys that didn't change."""
    wanted: int | set[str]
    """The required number of copies. For `copies="all"`, this is instead the IDs of the other
    members that must confirm the write: all that haven't left, except legacy nodes.
    """
    due: float = 0.0
    """When to stop waiting for confirmations, in monotonic seconds."""
    frames: dict[int, bytes] = {}
    """The encoded `keep` frames, which ask a peer to store the entries, by frame number."""
    unconfirmed: dict[LinkId, set[int]] = {}
    """The numbers of the frames that we sent and the peer hasn't confirmed, by connection."""
    stored: set[str] = set()
    """The peers that have confirmed all frames."""
    refused: set[str] = set()

    @property
    def enough(self) -> bool:
        if isinstance(self.wanted, int):
            return 1 + len(self.stored) >= self.wanted
        return self.wanted <= self.stored


class CopyRequests:
    """Asks peers to store this node's writes, and counts their confirmations."""

    def __init__(
        self, context: Context, table: MemberList, replica: Replica, stale: Callable[[], str | None]
    ) -> None:
        """`stale` returns the reason why this node's member list may be incomplete, or None."""
        self._context = context
        self._table = table
        self._broadcaster = replica.broadcaster
        self._stale = stale
        self._committing: dict[RequestId, _PendingWrite] = {}
        self._waiting: dict[RequestId, _PendingWrite] = {}
        """The writes that are committed locally and await peers' confirmations, oldest first."""
        self._by_frame: dict[int, _PendingWrite] = {}
        self._numbers = count(1)
        self._bytes = 0
        """The estimated size in bytes of the unfinished writes that need peers' confirmations."""
        self._timer_set = False

    # Before the commit

    def admit(
        self, event: WriteRequested, written: tuple[Entry, ...], results: tuple[Entry, ...]
    ) -> tuple[Entry, ...]:
        """Register a batch that peers must confirm, and return the entries to commit locally.

        `written` has all new entries, and `results` has those that belong in the reply. Call
        `committed` or `failed` when the commit ends.

        Raises `WriteRefused` if too few peers can confirm the batch, or too much data is waiting.
        With `copies="all"`, the batch is also refused if our member list may be incomplete.
        """
        wanted = self._require_all() if event.copies == "all" else self._require_count(event.copies)
        copied = (*written, *self._unchanged(event, written))
        weight = _weight(copied)
        if self._bytes + weight > self._context.config.limits.copies_bytes:
            raise WriteRefused("overloaded", "too much data is waiting for peers to confirm it")
        self._bytes += weight
        self._committing[event.request] = _PendingWrite(
            request=event.request, results=results, copied=copied, wanted=wanted
        )
        return copied

    def _require_count(self, wanted: int) -> int:
        links = self._context.links.native()
        available = 1 + sum(self._status(link.peer or "") is Status.ACTIVE for link in links)
        if available < wanted:
            raise WriteRefused(
                "copies",
                f"{wanted} copies were asked for, but only {available} can be confirmed, because"
                " too few nodes are connected (legacy nodes don't count)",
            )
        return wanted

    def _require_all(self) -> set[str]:
        if (stale := self._stale()) is not None:
            raise WriteRefused("copies", f"this node may not know all members: {stale}")
        records = [member.record for member in self._table.native()]
        linked = {link.peer for link in self._context.links.native()}
        if far := [each.called for each in records if each.node_id not in linked]:
            raise WriteRefused(
                "copies", f"this node is not connected to all members: {abbreviate(far, str)}"
            )
        # A member that is down may still serve reads, or return with the old value.
        for status in Status.SUSPECTED, Status.LOST:
            records += (member.record for member in self._table.with_status(status))
        return {each.node_id for each in records if each.native}

    def _status(self, peer: str) -> Status:
        member = self._table.get(peer)
        return Status.INACTIVE if member is None else member.status

    def _unchanged(self, event: WriteRequested, written: tuple[Entry, ...]) -> Iterator[Entry]:
        """Yield the current entry of each key for which the requested write changed nothing."""
        changed = {entry.key for entry in written}
        for key in (write.key for write in event.writes if write.key not in changed):
            if (held := self._broadcaster.state.get(key)) is not None:
                yield held

    def failed(self, request: RequestId) -> None:
        """Forget a batch whose local commit failed."""
        if (write := self._committing.pop(request, None)) is not None:
            self._bytes -= _weight(write.copied)

    # After the commit

    def committed(self, request: RequestId) -> bool:
        """Ask peers to store a committed batch. Return False if it needs no confirmations."""
        if (write := self._committing.pop(request, None)) is None:
            return False
        self._waiting[request] = write
        write.due = self._context.now.monotonic + COPIES_TIMEOUT
        hops = min(self._table.full_hops(), MAX_HOP_COUNT)
        for page in self._pages(write.copied):
            number = next(self._numbers)
            write.frames[number] = framed(Keep(number, tuple(map(Raw, page)), hops))
            self._by_frame[number] = write
        self._advance(write)
        self._set_timer()
        return True

    def _pages(self, entries: tuple[Entry, ...]) -> Iterator[list[bytes]]:
        """Split entries into pages, one for each frame.

        Without entries, yield one empty page, because peers still need a frame to confirm.
        """
        rest, most = iter(entries), self._context.config.limits.slice_entries
        yield self._broadcaster.page(rest, most)
        while page := self._broadcaster.page(rest, most):
            yield page

    def _advance(self, write: _PendingWrite) -> None:
        """Send the write on writable links that still need it, or reply if the wait is over."""
        if not isinstance(write.wanted, int):
            # A member that has left gracefully serves no reads, so it needs no copy.
            write.wanted = {it for it in write.wanted if self._status(it) is not Status.INACTIVE}
        responded = write.stored | write.refused
        awaited = [link for link in self._context.links.native() if link.peer not in responded]
        if write.enough or not awaited:
            self._end(write, "no other peer can confirm")
            return
        new = [it for it in awaited if it.id not in write.unconfirmed and it.blocked_since is None]
        for link in new:
            write.unconfirmed[link.id] = set(write.frames)
            self._broadcaster.unqueue(link, write.copied)
        for frame in write.frames.values():
            send_announced(self._context, new, frame, periods=1)

    def links_changed(self) -> None:
        """Recheck the waiting writes after a connection has closed or become writable again.

        If we have another connection to a peer that hasn't responded, resend the writes on it.
        """
        for write in list(self._waiting.values()):
            self._advance(write)

    def on_response(self, link: Link, response: Kept) -> None:
        """Record a peer's response to one frame. Responses after the client's reply are ignored."""
        write = self._by_frame.get(response.n)
        if write is None or (numbers := write.unconfirmed.get(link.id)) is None:
            return
        if response.stored:
            numbers.discard(response.n)
            if numbers:
                return
        (write.stored if response.stored else write.refused).add(link.peer or "")
        self._advance(write)

    def stop(self) -> None:
        """At shutdown, stop waiting for peers to confirm writes, and reply to the clients."""
        for write in list(self._waiting.values()):
            self._end(write, "the node is stopping")

    def _set_timer(self) -> None:
        if self._waiting and not self._timer_set:
            self._timer_set = True
            wait = next(iter(self._waiting.values())).due - self._context.now.monotonic
            self._context.set_timer("copies", wait, self._time_out)

    def _time_out(self) -> None:
        self._timer_set = False
        now = self._context.now.monotonic
        for write in [write for write in self._waiting.values() if write.due <= now]:
            self._end(write, f"no other peer confirmed within {COPIES_TIMEOUT:g} seconds")
        self._set_timer()

    def _end(self, write: _PendingWrite, why: str) -> None:
        """Reply to the client. `why` is included in the reply if there are too few copies."""
        del self._waiting[write.request]
        for number in write.frames:
            del self._by_frame[number]
        self._bytes -= _weight(write.copied)
        copies = 1 + len(write.stored)
        detail = "" if write.enough else self._explain_too_few(write, why)
        reply = Reply(
            write.request, write.results, detail=detail, copies=copies, confirmed=write.enough
        )
        self._context.emit(reply)

    def _explain_too_few(self, write: _PendingWrite, why: str) -> str:
        wanted, called = write.wanted, self._table.called
        of = wanted if isinstance(wanted, int) else 1 + len(wanted | write.stored)
        has = 1 + len(write.stored)
        detail = f"the write was saved and will replicate, but has only {has} of {of} copies: {why}"
        if not isinstance(wanted, int) and (silent := wanted - write.stored - write.refused):
            detail += f"; not confirmed by {abbreviate(sorted(silent), called)}"
        if write.refused:
            detail += f"; {abbreviate(sorted(write.refused), called)} could not store it"
        return detail


class CopyResponder:
    """Stores entries immediately when a peer asks for a copy, and reports whether that worked."""

    def __init__(self, context: Context, broadcaster: Broadcaster) -> None:
        self._context = context
        self._broadcaster = broadcaster
        self._commits: dict[RequestId, tuple[Link, int, int]] = {}
        """For each running commit: the connection, the frame number, and the size in bytes."""
        self._requests = count(-1, -1)
        self._bytes = 0

    def on_request(self, link: Link, keep: Keep) -> None:
        """Merge the entries like a normal push, then commit our current entries for their keys."""
        self._context.work(self._keep(link, keep))

    def _keep(self, link: Link, keep: Keep) -> Iterator[None]:
        valid: list[Entry] = []
        yield from self._broadcaster.take(link, Entries(map(bytes, keep.entries), keep.hops), valid)
        pairs = ((entry, self._broadcaster.state.get(entry.key)) for entry in valid)
        held = tuple(ours for entry, ours in pairs if ours and not entry.supersedes(ours))
        weight = _weight(held)
        if len(held) < len(keep.entries):
            self._broadcaster.send_exchange(link, Kept(keep.n, stored=False))
        elif self._bytes + weight > self._context.config.limits.copies_bytes:
            self._context.refuse("keep-overloaded")
            self._broadcaster.send_exchange(link, Kept(keep.n, stored=False))
        else:
            request = RequestId(next(self._requests))
            self._commits[request] = link, keep.n, weight
            self._bytes += weight
            self._context.emit(Commit(request, held))

    def ended(self, requests: Iterable[RequestId], *, stored: bool) -> None:
        """Tell the peers that requested these commits whether their entries were stored."""
        for request in requests:
            if request in self._commits:
                link, number, weight = self._commits.pop(request)
                self._bytes -= weight
                self._broadcaster.send_exchange(link, Kept(number, stored))
