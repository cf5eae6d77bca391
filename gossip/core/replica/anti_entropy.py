"""Anti-entropy: compare a set with those of the peers, and pull what is missing.

Theory of operation. Nodes send each other the root (a digest) of the set, in a `join` and in
rounds. If the roots differ, the node with fewer entries pulls first, then prompts the other to
pull. To pull, a node requests the peer's sketch, then the sketches of the large parts that differ,
and then, page by page, the entries of the ranges that still differ. It names the elements that it
has there, so that they are not sent. A node pulls from one peer at a time, so that a new node
fetches the state once. The other peers are queued.

Ranges come in the order of hashes. A store that takes a large set in that order rewrites its whole
index again and again. So a node that lacks nearly all of a large set first *copies* it in the order
of the keys. The pull that follows finds what the copy missed, and only that pull proves that
nothing is missing.

The responding peer keeps no state between two frames. A lost frame costs a timeout, and the next
round starts anew with what still differs. Entries that we refuse are sent again with each pull, so
the more there were, the longer we wait before the next.

A request states the maximum size of its page (`room`). That size and the timeout adapt to the
measured throughput. A page that arrives after its timeout is still merged.
"""

from collections.abc import Callable, Generator, Iterator
from typing import Any, TypeAlias

import msgspec
from msgspec import Raw

from gossip.core.context import Context
from gossip.core.events import LinkId
from gossip.core.links import Link, SyncState
from gossip.core.members.slow_links import SlowLinks
from gossip.core.replica.broadcast import PAGE, Broadcaster
from gossip.core.replica.digests import Root, element_of, end_of, ranges_of
from gossip.core.replica.entries import Entry
from gossip.core.wire.fields import RANGE, WIDTH, pack, unpack
from gossip.core.wire.messages import (
    AT_ONCE,
    MOST_NAMED,
    Cells,
    Entries,
    EntryPage,
    PageRequest,
    RootExchange,
    SketchRequest,
)

_LISTED_ELEMENTS = 6_000
"""How many of our own elements one request lists. Further ranges wait for the next request. The
limit is lower for a smaller page."""
_LARGE = 100
"""If a part has more elements than this, its sketch is shorter than a list of its elements."""
MAX_FORWARDED_PAGE = 50
"""The longest page whose entries are forwarded like new writes while no pushes arrive. A guess."""
_BACKOFF = 0.02
"""Seconds that each refused entry delays the next pull from its peer."""
_MAX_BACKOFF = 60.0
COPIED_FROM = 10_000
"""A set of at least this size may be copied in key order. A smaller one gains nothing by that,
because its index in the database has only a few pages."""
_NEARLY_ALL = 8
"""A node copies a set that is this many times larger than its own, so few entries come twice."""
_NO_ELEMENTS = pack([0], RANGE), pack([end_of(0)])
"""The ranges and the start in the request for a copy. They select nothing, so a peer of an earlier
release, which knows no copies, responds with an empty page."""

Request: TypeAlias = SketchRequest | PageRequest
PullCallback: TypeAlias = Callable[[bool], None]
"""Called when a pull ends, with whether the peer has sent all that we requested."""


class _Pull(msgspec.Struct):
    """A pull from one peer."""

    link: Link
    requests: Generator[Request, Any, bool]
    callbacks: list[PullCallback]
    began: float
    refused: int = 0
    """Entries that the peer sent, and that we did not take although ours are older."""
    request: Request | None = None
    """The outstanding request; None while a page is being merged."""
    requested_at: float = 0.0
    """Monotonic seconds."""
    size: int = 0
    """Bytes of the request and of its response, estimated in advance."""


class AntiEntropy:
    """Compares one set with those of the peers, and pulls what differs."""

    def __init__(self, context: Context, broadcaster: Broadcaster, slow_links: SlowLinks) -> None:
        self._context = context
        self._slow_links = slow_links
        self.broadcaster = broadcaster
        self._state = broadcaster.state
        self.on_peer_root: Callable[[Link, Root], None] = lambda *_: None
        """Called with every root that a peer sends."""
        self._pull: _Pull | None = None
        self._waiting: dict[LinkId, list[PullCallback]] = {}
        """Links to pull from, the next one first, each with the callers of `pull_from`."""
        self._root_unsent = False
        """A page was too long to be forwarded, so the peers must get our new root."""
        self._copied: str | None = ""
        """The last key of the copy, which any later pull continues; None once it has ended."""

    # Roots

    def _sync(self, link: Link) -> SyncState:
        return link.sync(self.broadcaster.name)

    def introduced(self, link: Link, theirs: Root) -> None:
        """Handle the root in a `join`. Only the end that dialed compares it."""
        if link.dialed is not None:
            self.on_root(link, theirs)
        else:
            self._record_root(link, theirs)

    def on_root(self, link: Link, theirs: Root, *, answer: bool = False) -> None:
        """Compare a peer's root with ours. `answer`: pull even if the peer has fewer entries."""
        self._record_root(link, theirs)
        if not self._differs(link):
            return
        if theirs.n < len(self._state) and not answer:
            self.broadcaster.send_exchange(link, RootExchange(self._state.root, answer=True))
        elif self._context.now.monotonic >= self._sync(link).pull_due:
            self._waiting.setdefault(link.id, [])
            self._begin_next()

    def _record_root(self, link: Link, theirs: Root) -> None:
        """Remember a peer's root, and how it compares with ours."""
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
        """Send our root to this peer, so that it compares it with its own."""
        if self._pull is None or self._pull.link is not link:
            self.broadcaster.send_exchange(link, RootExchange(self._state.root))

    # Pulling

    def pull_from(self, link: Link, callback: PullCallback) -> None:
        """Pull from this peer next, whatever its last root was."""
        callbacks = [*self._waiting.pop(link.id, []), callback]
        self._waiting = {link.id: callbacks} | self._waiting
        self._begin_next()

    def pull_once_from_all(self) -> bool:
        """Pull from each peer that differs, unless we have before. Returns whether none is left."""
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
            # The pull before this one may have fetched all that this peer has.
            elif callbacks or self._differs(link):
                now = self._context.now.monotonic
                # Nearly an interval: a peer's round may be early.
                self._sync(link).pull_due = now + 0.9 * self._context.config.interval
                self._context.stats.pulls += 1
                self._pull = _Pull(link, self._requests(link), callbacks, now)
                self._advance(self._pull, None)

    def _requests(self, link: Link) -> Generator[Request, Any, bool]:
        """Yield the requests of a pull. Each `yield` returns the response.

        Returns whether it has requested all ranges that differ.
        """
        ends = self._context.now.monotonic + self._context.config.pull_longest
        sketch: Cells = yield SketchRequest()
        if self._should_copy(sketch.root):
            yield from self._copy(link, ends)
            sketch = yield SketchRequest()
        differing, summary = self._differing(b"", sketch), self._state.summary
        large = [number >> 8 for number in differing if summary.size(number >> 8) > _LARGE]
        ranges = [number for number in differing if summary.size(number >> 8) <= _LARGE]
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
                # Pages that make no progress would keep us pulling for ever.
                self._context.refuse("pull-endless")
            start, ranges = b"", ranges[len(requested) :]
        return not ranges

    def _should_copy(self, theirs: Root) -> bool:
        """Whether to begin or continue copying the peer's whole set in key order.

        A node copies only once, or it would fetch the entries that it refuses again and again.
        """
        far_behind = theirs.n >= max(COPIED_FROM, _NEARLY_ALL * len(self._state))
        return self._copied is not None and (far_behind or bool(self._copied))

    def _copy(self, link: Link, ends: float) -> Generator[Request, Any, None]:
        """Request pages in key order, until the last one or one that makes no progress."""
        while (after := self._copied) is not None and self._context.now.monotonic < ends:
            room = link.timing.throughput.room(PAGE)
            page: EntryPage = yield PageRequest(*_NO_ELEMENTS, room=room, after=after)
            if not page.next or self._copied == after:
                self._copied = None

    def _differing(self, parts: bytes, theirs: Cells) -> list[int]:
        """The ranges in which the peer has entries, but not the same as we."""
        ours = self._state.summary.sketch(parts)
        cells = zip(ranges_of(parts), ours, unpack(theirs.cells), strict=True)
        return [number for number, our_sum, their_sum in cells if their_sum not in {0, our_sum}]

    def _held(self, ranges: list[int], start: int, most: int) -> tuple[list[int], list[int]]:
        """Choose the ranges for one request, and list the elements in them that we already have."""
        requested: list[int] = []
        held: list[int] = []
        for number in ranges:
            if len(held) >= most:
                break
            requested.append(number)
            held += [element for element, _ in self._state.summary.elements([number], start)]
        return requested, held[:MOST_NAMED]

    def _advance(self, pull: _Pull, response: Cells | EntryPage | None) -> None:
        """Send the next request of a pull, or end it."""
        try:
            pull.request = pull.requests.send(response)
        except StopIteration as ended:
            self._end(pull, complete=ended.value)
            return
        pull.requested_at, size = self._context.now.monotonic, _size_of(pull.request)
        pull.size = size + _size_of_response(pull.request, pull.link)
        self._sync(pull.link).unanswered[type(pull.request)] = pull.requested_at, size
        self._slow_links.expect(pull.link, self.broadcaster.name, pull.size)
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
                # It belongs to an earlier request.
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
        self._slow_links.on_response(link, self.broadcaster.name)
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
        """Merge a page, and append the accepted entries to `taken`. `only`: it is the only page."""
        # Forward only a single page. When the halves of a split cluster meet again, each node
        # finds the same entries, and would flood the others. They get the new root instead, and
        # pull what they lack.
        forward = only and (len(page.entries) <= MAX_FORWARDED_PAGE or self._overtakes_pushes())
        self._root_unsent = self._root_unsent or not forward
        entries, valid = Entries(map(bytes, page.entries), None if forward else 0), list[Entry]()
        yield from self.broadcaster.take(link, entries, valid)
        taken += (entry for entry in valid if not entry.supersedes(self._state.get(entry.key)))
        if taken:
            self._sync(link).gained_at = self._context.now.monotonic

    def _overtakes_pushes(self) -> bool:
        """Whether a page probably has writes whose pushes are still on their way to us.

        We will drop those pushes as duplicates. Unless we forward the page in their place, the
        nodes behind us must pull too, and then the nodes behind them.
        """
        relayed = self.broadcaster.expects_relayed_pushes()
        return relayed and self.broadcaster.name == "data" and self._context.phase.caught_up

    def _end(self, pull: _Pull, *, complete: bool) -> None:
        """End the pull: let the peer pull what it lacks, and begin with the next peer."""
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
        """Abort a pull that has timed out, and send all peers our root after a long page."""
        pull = self._pull
        if pull is not None and pull.request is not None and self._is_overdue(pull):
            self._context.refuse("pull-timeout")
            self._end(pull, complete=False)
        if self._root_unsent:
            self._root_unsent = False
            for link in self._context.links.native():
                self.send_root(link)

    def _is_overdue(self, pull: _Pull) -> bool:
        """Whether the response takes twice as long as expected, or its sender has failed."""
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
        """Forget a link that is gone."""
        self.broadcaster.closed(link)
        _call(self._waiting.pop(link.id, []), complete=False)
        if self._pull is not None and self._pull.link is link:
            self._end(self._pull, complete=False)

    # Responses to peers that pull

    def on_request(self, link: Link, request: Request) -> None:
        """Respond to a peer that pulls from us, unless its link is blocked."""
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
    """Bytes of the packed sketch of these parts."""
    return WIDTH * len(ranges_of(parts))


def _size_of(exchange: Request | Cells | EntryPage) -> int:
    """Estimate the bytes of its frame. Base64 adds a third."""
    match exchange:
        case EntryPage(entries):
            return sum(map(len, entries))
        case Cells(cells):
            return len(cells) * 4 // 3
        case PageRequest(ranges, _, held):
            return (len(ranges) + len(held)) * 4 // 3
        case _:
            return 0


def _size_of_response(request: Request, link: Link) -> int:
    if isinstance(request, SketchRequest):
        return _width(request.parts) * 4 // 3
    # Earlier releases ignore the room.
    return request.room if link.timing.announces else PAGE
