"""Anti-entropy: compare a replicated set with the peers' copies, and pull the missing entries.

Nodes send each other the set's root hash when they join and in every round. If the root hashes
differ, the node with fewer entries pulls first, and then tells the other node to pull if they still
differ. A pull has three steps (`digests` defines the terms):

1. Request the peer's sketch, to find the parts of the set that differ.
2. Request a finer sketch of each large part that differs.
3. Request the entries in the ranges that still differ, page by page. Each request lists the
   entries that this node already has, so that the peer leaves them out.

A node pulls from one peer at a time and queues the others, so that a new node downloads the data
only once.

A pull receives entries in hash order, and inserting a large set in that order makes the database
rewrite its index repeatedly. So a node that is missing nearly all of a large set first *copies* the
set in key order. A normal pull follows, because only a pull can find what the copy missed and
confirm that nothing is missing.

The responding peer keeps no state between requests. If a frame is lost, the pull times out, and a
later round starts a new pull for the remaining differences. If we reject an entry, the peer sends
it again in every pull. So the more entries we reject, the longer we wait before the next pull.

Each request for a page includes the preferred size (`room`). That size and the timeout adapt to
the measured throughput. A page that arrives after its timeout is still merged.
"""

from collections.abc import Callable, Generator, Iterator
from typing import Any

import msgspec
from msgspec import Raw

from gossip.core.fields import RANGE, WIDTH, pack, unpack
from gossip.core.machine.context import Context
from gossip.core.machine.events import LinkId
from gossip.core.machine.links import Link, SyncState
from gossip.core.replica.digests import Root, element_of, end_of, ranges_of
from gossip.core.replica.entries import Entry
from gossip.core.spread.broadcast import PAGE, Broadcaster
from gossip.core.wire.messages import (
    AT_ONCE,
    MAX_HELD_IDS,
    Cells,
    Entries,
    EntryPage,
    PageRequest,
    RootExchange,
    SketchRequest,
)

_LISTED_ELEMENTS = 6_000
"""Limits the size of a request for a page of entries.

A request names hash ranges, and lists the entries that we already have in them. Once it lists this
many entries, the remaining ranges go into later requests. The limit shrinks with the requested page
size.
"""
_LARGE_PART = 100
"""A part (one of the set's 256 hash buckets) is large if it has more entries than this.

If a large part differs, we first compare the hashes of its subdivisions. That takes fewer bytes
than listing the hash of every entry in the part.
"""
MAX_FORWARDED_PAGE = 50
"""Pulled entries are forwarded to peers like new writes if there are at most this many.

This applies only if a single page covers all the requested ranges. A larger page is forwarded too
if it probably contains recent writes (see `_overtakes_pushes`). The number is a guess.
"""
_BACKOFF = 0.02
"""After a pull, we wait this many seconds per rejected entry before the next regular pull from the
same peer. The total is capped at `_MAX_BACKOFF`.
"""
_MAX_BACKOFF = 60.0
COPIED_FROM = 10_000
"""A peer's set needs at least this many entries before we start to download it in key order.

Key order makes inserts into the database index faster. A smaller set doesn't benefit, because its
index has only a few pages.
"""
_NEARLY_ALL = 8
"""We start to download a peer's whole set in key order only if it is at least this many times as
large as ours. Such a download repeats the entries that we already have, so it pays off only if they
are few.
"""
_NO_ELEMENTS = pack([0], RANGE), pack([end_of(0)])
"""Placeholder values for `ranges` and `start` when we request a peer's whole set in key order.

The peer ignores them, but `ranges` is a required field.
"""

type Request = SketchRequest | PageRequest
type PullCallback = Callable[[bool], None]
"""Called when a pull ends. The argument is True if the peer sent everything that we requested."""


class _Pull(msgspec.Struct):
    """The state of one download of missing entries from a peer."""

    link: Link
    requests: Generator[Request, Any, bool]
    callbacks: list[PullCallback]
    began: float
    refused: int = 0
    """The number of received entries that we rejected, not counting those that were outdated."""
    request: Request | None = None
    """The outstanding request; None while a page is being merged."""
    requested_at: float = 0.0
    """When the outstanding request was sent, in monotonic seconds."""
    size: int = 0
    """The estimated total size of the outstanding request and its response, in bytes."""


class AntiEntropy:
    """Compares one replicated set with the peers' copies, and pulls the entries that differ."""

    def __init__(self, context: Context, broadcaster: Broadcaster) -> None:
        self._context = context
        self.broadcaster = broadcaster
        self._state = broadcaster.state
        self.on_peer_root: Callable[[Link, Root], None] = lambda *_: None
        """Called with a peer's link and root hash when we record a hash that the peer has sent."""
        self._pull: _Pull | None = None
        self._waiting: dict[LinkId, list[PullCallback]] = {}
        """The queue of connections to pull from, each with the callbacks passed to `pull_from`."""
        self._root_unsent = False
        """Whether we merged a page without forwarding it, and must send peers our new root hash."""
        self._copied: str | None = ""
        """The last key received while copying the set in key order. A later pull resumes the copy
        from this key. Empty before the copy begins, and None after it has ended.
        """

    # Root hashes

    def _sync(self, link: Link) -> SyncState:
        return link.sync(self.broadcaster.name)

    def introduced(self, link: Link, theirs: Root) -> None:
        """Record the root hash from a peer's `join` message.

        If we opened the connection and the hash differs from ours, also arrange a pull.
        """
        if link.dialed is not None:
            self.on_root(link, theirs)
        else:
            self._record_root(link, theirs)

    def on_root(self, link: Link, theirs: Root, *, answer: bool = False) -> None:
        """Compare a peer's root hash with ours, and arrange a pull if they differ.

        If the peer has fewer entries, ask the peer to pull first. If `answer` is set, the peer has
        said that it is our turn, so pull regardless of who has more. In either case, no pull is
        queued before the connection's `pull_due` time.
        """
        self._record_root(link, theirs)
        if not self._differs(link):
            return
        if theirs.n < len(self._state) and not answer:
            self.broadcaster.send_exchange(link, RootExchange(self._state.root, answer=True))
        elif self._context.now.monotonic >= self._sync(link).pull_due:
            self._waiting.setdefault(link.id, [])
            self._begin_next()

    def _record_root(self, link: Link, theirs: Root) -> None:
        """Record a peer's root hash, and track how long it has differed from ours."""
        sync, now, ours = self._sync(link), self._context.now.monotonic, self._state.root
        moved = sync.compared != (theirs.sum, ours.sum)
        sync.root, sync.compared, sync.compared_at = theirs, (theirs.sum, ours.sum), now
        if theirs.equals(ours):
            sync.differs_since = sync.still_since = sync.failing_since = None
        elif moved:
            sync.differs_since, sync.still_since = sync.differs_since or now, now
        self.on_peer_root(link, theirs)

    def _differs(self, link: Link) -> bool:
        """Whether the peer's set differs from ours, as far as we know."""
        theirs = self._sync(link).root
        return not (link.closing or theirs is None or theirs.equals(self._state.root))

    def send_root(self, link: Link) -> None:
        """Send our root hash to a peer for comparison, unless we are pulling from that peer."""
        if self._pull is None or self._pull.link is not link:
            self.broadcaster.send_exchange(link, RootExchange(self._state.root))

    # Pulling

    def pull_from(self, link: Link, callback: PullCallback) -> None:
        """Put this peer first in the pull queue, even if its last root hash was equal to ours."""
        callbacks = [*self._waiting.pop(link.id, []), callback]
        self._waiting = {link.id: callbacks} | self._waiting
        self._begin_next()

    def pull_once_from_all(self) -> bool:
        """Make sure that we pull once from each non-legacy peer whose set differs from ours.

        Call this repeatedly until it returns True, which means that those pulls have finished. If
        no pull is running, a call queues the pulls that remain.
        """
        links = self._context.links.native()
        left = [link for link in links if not self._sync(link).pulled and self._differs(link)]
        if left and self._pull is None:
            self._waiting = {link.id: [] for link in left} | self._waiting
            self._begin_next()
        return not left

    def _begin_next(self) -> None:
        """Begin to pull from the next peer, unless a pull is under way."""
        while self._waiting and self._pull is None:
            link_id = next(iter(self._waiting))
            callbacks, link = self._waiting.pop(link_id), self._context.links.get(link_id)
            if link is None:
                _call(callbacks, complete=False)
            # Compare again, because the previous pull may have fetched everything this peer has.
            elif callbacks or self._differs(link):
                now = self._context.now.monotonic
                # Allow the next pull from this peer after 90% of a gossip interval, because the
                # peer's next root hash may arrive slightly early.
                self._sync(link).pull_due = now + 0.9 * self._context.config.interval
                self._context.stats.pulls += 1
                self._pull = _Pull(link, self._requests(link), callbacks, now)
                self._advance(self._pull, None)

    def _requests(self, link: Link) -> Generator[Request, Any, bool]:
        """Yield the requests of a pull. Each `yield` returns the response.

        The generator returns True if it requested all ranges that differ before running out of
        time.
        """
        ends = self._context.now.monotonic + self._context.config.pull_longest
        sketch: Cells = yield SketchRequest()
        if self._should_copy(sketch.root):
            yield from self._copy(link, ends)
            sketch = yield SketchRequest()
        differing, summary = self._differing(b"", sketch), self._state.summary
        large = [number >> 8 for number in differing if summary.size(number >> 8) > _LARGE_PART]
        ranges = [number for number in differing if summary.size(number >> 8) <= _LARGE_PART]
        while large:
            parts, large = bytes(large[:AT_ONCE]), large[AT_ONCE:]
            sketch = yield SketchRequest(parts)
            ranges += self._differing(parts, sketch)
        ranges.sort()
        start = b""
        while ranges and self._context.now.monotonic < ends:
            room = link.timing.throughput.room(PAGE)
            requested, held = self._held(
                ranges, int.from_bytes(start), _LISTED_ELEMENTS * room // PAGE
            )
            page: EntryPage = yield PageRequest(pack(requested, RANGE), start, pack(held), room)
            if page.next > start:
                start = page.next
                ranges = [number for number in ranges if end_of(number) > int.from_bytes(start)]
                continue
            if page.next:
                # The peer's pagination cursor (`page.next`) didn't advance. Skip these ranges,
                # because following the cursor would make the pull run forever.
                self._context.refuse("pull-endless")
            start, ranges = b"", ranges[len(requested) :]
        return not ranges

    def _should_copy(self, theirs: Root) -> bool:
        """Whether to begin or continue copying the peer's whole set in key order.

        A node copies the set only once. Otherwise, it would keep downloading the entries that it
        rejects.
        """
        far_behind = theirs.n >= max(COPIED_FROM, _NEARLY_ALL * len(self._state))
        return self._copied is not None and (far_behind or bool(self._copied))

    def _copy(self, link: Link, ends: float) -> Generator[Request, Any]:
        """Download the peer's whole set page by page, in key order.

        Stop after the last page, if a page makes no progress, or at the monotonic time `ends`.
        """
        while (after := self._copied) is not None and self._context.now.monotonic < ends:
            room = link.timing.throughput.room(PAGE)
            page: EntryPage = yield PageRequest(*_NO_ELEMENTS, room=room, after=after)
            if not page.next or self._copied == after:
                self._copied = None

    def _differing(self, parts: bytes, theirs: Cells) -> list[int]:
        """Return the hash ranges in which the peer has entries, and its hash differs from ours."""
        ours = self._state.summary.sketch(parts)
        cells = zip(ranges_of(parts), ours, unpack(theirs.cells), strict=True)
        return [number for number, our_sum, their_sum in cells if their_sum not in {0, our_sum}]

    def _held(self, ranges: list[int], start: int, most: int) -> tuple[list[int], list[int]]:
        """Choose the ranges for one request, and list the hashes of our own entries in them."""
        requested: list[int] = []
        held: list[int] = []
        for number in ranges:
            if len(held) >= most:
                break
            requested.append(number)
            held += [element for element, _ in self._state.summary.elements([number], start)]
        return requested, held[:MAX_HELD_IDS]

    def _advance(self, pull: _Pull, response: Cells | EntryPage | None) -> None:
        """Send the next request of a pull, or end it."""
        try:
            pull.request = pull.requests.send(response)
        except StopIteration as ended:
            self._end(pull, complete=ended.value)
            return
        pull.requested_at, size = self._context.now.monotonic, _size_of(pull.request)
        pull.size = size + _size_of_response(pull.request)
        self._sync(pull.link).unanswered[type(pull.request)] = pull.requested_at, size
        self.broadcaster.send_exchange(pull.link, pull.request)

    def on_response(self, link: Link, response: Cells | EntryPage) -> None:
        """Handle the response to our latest request, or a page that arrives late."""
        requested = self._record_timing(link, response)
        pull = self._pull if self._pull is not None and self._pull.link is link else None
        match pull, response:
            case _Pull(request=SketchRequest(parts)), Cells(cells) if len(cells) == _width(parts):
                self._record_root(link, response.root)
                self._advance(pull, response)
            case _Pull(request=PageRequest() as request), EntryPage():
                pull.request = None
                self._context.work(self._continue(pull, request, response))
            case _, EntryPage() if requested:
                self._context.work(self._merge_page(link, response, [], only=False))
            case _:
                # Drop a response that we aren't waiting for, such as one to an earlier request.
                self._context.refuse("answer-late")

    def _record_timing(self, link: Link, response: Cells | EntryPage) -> bool:
        """Record how long a response took. Returns False if we had not requested it."""
        kind = PageRequest if isinstance(response, EntryPage) else SketchRequest
        if (request := self._sync(link).unanswered.pop(kind, None)) is None:
            return False
        requested_at, size = request
        full = isinstance(response, EntryPage) and bool(response.next)
        took = self._context.now.monotonic - requested_at
        link.timing.throughput.note(size + _size_of(response), took, full=full)
        return True

    def _continue(self, pull: _Pull, request: PageRequest, page: EntryPage) -> Iterator[None]:
        """Merge the page that a pull waits for, then request the next."""
        taken: list[Entry] = []
        yield from self._merge_page(pull.link, page, taken, only=not (request.start or page.next))
        pull.refused += len(page.entries) - len(taken)
        if pull is self._pull:
            if request.after is not None and taken:
                self._copied = max(request.after, taken[-1].key)
            self._advance(pull, page)

    def _merge_page(
        self, link: Link, page: EntryPage, taken: list[Entry], *, only: bool
    ) -> Iterator[None]:
        """Merge a page, and append the entries that weren't rejected to `taken`.

        `only` is True if neither the request nor the response has a cursor (`start` or `next`),
        which normally means that the requested ranges fit in one page. Other pages aren't
        forwarded.
        """
        # Don't forward the entries of a large pull (see `MAX_FORWARDED_PAGE`). After a partition
        # heals, every node downloads the same large set of entries, and forwarding them would flood
        # the cluster with duplicates. Instead, send peers our new root hash so that they can
        # request what they're missing.
        forward = only and (len(page.entries) <= MAX_FORWARDED_PAGE or self._overtakes_pushes())
        self._root_unsent = self._root_unsent or not forward
        entries, valid = Entries(map(bytes, page.entries), None if forward else 0), list[Entry]()
        yield from self.broadcaster.take(link, entries, valid)
        taken += (entry for entry in valid if not entry.supersedes(self._state.get(entry.key)))
        if taken:
            self._sync(link).gained_at = self._context.now.monotonic

    def _overtakes_pushes(self) -> bool:
        """Return whether a pulled page probably contains writes whose pushes haven't arrived yet.

        When those pushes arrive, we will drop them as duplicates without forwarding them. So we
        must forward the page's entries now. Otherwise, the nodes that receive pushes through us
        would have to pull too.
        """
        relayed = self.broadcaster.expects_relayed_pushes()
        return relayed and self.broadcaster.name == "data" and self._context.phase.caught_up

    def _end(self, pull: _Pull, *, complete: bool) -> None:
        """End the pull and start the next. If the sets still differ, tell the peer to pull."""
        self._pull = None
        sync, now = self._sync(pull.link), self._context.now.monotonic
        sync.pull_due = max(sync.pull_due, now + min(pull.refused * _BACKOFF, _MAX_BACKOFF))
        sync.pulled = sync.pulled or complete
        if pull.refused or not (complete or sync.gained_at >= pull.began):
            sync.failing_since = sync.failing_since or now
        else:
            sync.failing_since = None
        if self._differs(pull.link):
            self.broadcaster.send_exchange(pull.link, RootExchange(self._state.root, answer=True))
        _call(pull.callbacks, complete=complete)
        self._begin_next()

    def tick(self) -> None:
        """Abort a pull that has timed out, and tell peers about entries that we didn't forward.

        The peers receive our new root hash, so that they can pull those entries.
        """
        pull = self._pull
        if pull is not None and pull.request is not None and self._is_overdue(pull):
            self._context.refuse("pull-timeout")
            self._end(pull, complete=False)
        if self._root_unsent:
            self._root_unsent = False
            for link in self._context.links.native():
                self.send_root(link)

    def _is_overdue(self, pull: _Pull) -> bool:
        """Return whether the outstanding request has timed out.

        The timeout is `pull_timeout`. While the peer is responsive, it is extended to twice the
        expected transfer time, up to `suspicion_timeout`.
        """
        link, config = pull.link, self._context.config
        waited = self._context.now.monotonic - pull.requested_at
        needs = link.timing.throughput.needs(max(pull.size, link.timing.announced))
        timeout = (
            min(2 * needs, config.suspicion_timeout)
            if self.broadcaster.is_responsive(link)
            else 0.0
        )
        return waited >= max(config.pull_timeout, timeout)

    def closed(self, link: Link) -> None:
        """Cancel the running and queued pulls for a connection that has closed."""
        self.broadcaster.closed(link)
        _call(self._waiting.pop(link.id, []), complete=False)
        if self._pull is not None and self._pull.link is link:
            self._end(self._pull, complete=False)

    # Responses to peers that pull

    def on_request(self, link: Link, request: Request) -> None:
        """Respond to a peer's request for hashes or entries, unless the connection is blocked."""
        if link.blocked_since is not None:
            self._context.refuse("answer-blocked")
            return
        match request:
            case PageRequest():
                self._context.stats.pages_served += 1
                missing = self._missing_entries(request)
                most, room = self._context.config.limits.slice_entries, request.room or PAGE
                page = self.broadcaster.page(missing, most, min(room, PAGE))
                following = next(missing, None)
                start = b"" if following is None else pack([element_of(following)])
                self.broadcaster.send_exchange(link, EntryPage(tuple(map(Raw, page)), start))
            case SketchRequest(parts):
                self.broadcaster.send_exchange(
                    link, Cells(pack(self._state.summary.sketch(parts)), self._state.root)
                )

    def _missing_entries(self, request: PageRequest) -> Iterator[Entry]:
        if request.after is not None:
            yield from self._state.entries(after=request.after)
            return
        held, start = set(unpack(request.held)), int.from_bytes(request.start, "big")
        for element, key in self._state.summary.elements(unpack(request.ranges, RANGE), start):
            entry = self._state.get(key)
            if element not in held and entry is not None:
                yield entry


def _call(callbacks: list[PullCallback], *, complete: bool) -> None:
    for callback in callbacks:
        callback(complete)


def _width(parts: bytes) -> int:
    """Return the size in bytes of the digest (sketch) that a peer sends for these hash buckets."""
    return WIDTH * len(ranges_of(parts))


def _size_of(exchange: Request | Cells | EntryPage) -> int:
    """Estimate a request's or response's size in bytes. Base64 makes a field a third larger."""
    match exchange:
        case EntryPage(entries):
            return sum(map(len, entries))
        case Cells(cells):
            return len(cells) * 4 // 3
        case PageRequest(ranges, _, held):
            return (len(ranges) + len(held)) * 4 // 3
        case _:
            return 0


def _size_of_response(request: Request) -> int:
    return _width(request.parts) * 4 // 3 if isinstance(request, SketchRequest) else request.room
