"""Repair: compare a set with those of the peers, and pull what is missing.

Theory of operation. Nodes send each other the root of the set, in a `join` and in rounds. If the
roots differ, the node with fewer entries pulls first, then tells the other that it is its turn. To
pull, a node asks for the peer's sketch, then for the sketches of the large parts that differ, and
then, page by page, for the entries of the ranges that still differ. It names the elements that it
has there, so that they are not sent. A node pulls from one peer at a time, so that a new node
fetches the state once. The other peers wait for their turn.

Ranges come in the order of hashes. A store that takes a large set in that order rewrites its whole
index again and again. So a node that lacks nearly all of a large set first *copies* it in the order
of the keys. The pull that follows finds what the copy missed, and it alone says that we have all.

The peer that answers keeps no state between two frames. A lost frame costs a time-out, and the next
round starts anew with what still differs. Entries that we refuse are sent again with each pull, so
the more there were, the longer we wait before the next.

A request names the room for its page, and both the room and the time-out follow the pace of the
answers so far. A page that comes after its time-out is taken nevertheless.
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

_NAMED = 6_000
"""Own elements that a request names before it leaves the other ranges to the next request: fewer
if its page is shorter."""
_LARGE = 100
"""Elements in a part beyond which its sketch is shorter than a list of them."""
PASSED_ON = 50
"""The longest page whose entries are forwarded like new writes. A guess."""
_REST = 0.02
"""Seconds that each refused entry delays the next pull from its peer."""
_LONGEST_REST = 60.0
COPIED_FROM = 10_000
"""Entries from which a set is copied. The index of a smaller one has only a few pages."""
_NEARLY_ALL = 8
"""A node copies a set that is this many times larger than its own, and so gets little twice."""
_NO_ELEMENTS = pack([0], RANGE), pack([end_of(0)])
"""Ranges and start of a copy: a peer of an earlier release answers them with an empty page."""

Request: TypeAlias = SketchRequest | PageRequest
PullCallback: TypeAlias = Callable[[bool], None]
"""Called when a pull ends, with whether the peer has sent all that we asked for."""


class _Pull(msgspec.Struct):
    """A pull from one peer."""

    link: Link
    requests: Generator[Request, Any, bool]
    then: list[PullCallback]
    began: float
    root: Root | None = None
    """The peer's root when it first answered."""
    refused: int = 0
    """Entries that the peer sent, and that we did not take although ours are older."""
    asked: Request | None = None
    """What we wait for; None while we take a page."""
    asked_at: float = 0.0
    """Monotonic seconds."""
    size: int = 0
    """Bytes of the request and of its answer, as far as we can tell in advance."""


class AntiEntropy:
    """Compares one set with those of the peers, and pulls what differs."""

    def __init__(self, context: Context, share: Broadcaster, slow: SlowLinks) -> None:
        self._context = context
        self._slow = slow
        self.broadcaster = share
        self._state = share.state
        self.on_peer_root: Callable[[Link, Root], None] = lambda *_: None
        """Called with every root that a peer sends."""
        self.compared: Callable[[Link, Root, int], None] = lambda *_: None
        """Called when we have all that a peer had at a wall time, with its root of that time."""
        self._pull: _Pull | None = None
        self._waiting: dict[LinkId, list[PullCallback]] = {}
        """Links to pull from, the next one first, each with the callers of `pull_from`."""
        self._untold = False
        """A page was too long to be forwarded, so the peers must hear of our new root."""
        self._copied: str | None = ""
        """The last key of the copy, which any later pull continues; None once it has ended."""

    # Roots

    def _sync(self, link: Link) -> SyncState:
        return link.sync(self.broadcaster.name)

    def introduced(self, link: Link, theirs: Root) -> None:
        """Take the root of a `join`. Only the end that dialed compares it."""
        if link.dialed is not None:
            self.on_root(link, theirs)
        else:
            self._note(link, theirs)

    def on_round(self, link: Link, theirs: Root, sent_at: int | None) -> None:
        """Take the root of a peer's round. It may be old, if this process stood still."""
        self.on_root(link, theirs)
        if sent_at is not None and theirs.equals(self._state.root):
            self.compared(link, theirs, sent_at)

    def on_root(self, link: Link, theirs: Root, *, answer: bool = False) -> None:
        """Compare a peer's root with ours. `answer`: it is our turn to pull, whatever the sizes."""
        self._note(link, theirs)
        if not self._differs(link):
            return
        if theirs.n < len(self._state) and not answer:
            self.broadcaster.send_exchange(link, RootExchange(self._state.root, answer=True))
        elif self._context.now.monotonic >= self._sync(link).pull_due:
            self._waiting.setdefault(link.id, [])
            self._begin_next()

    def _note(self, link: Link, theirs: Root) -> None:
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

    def pull_from(self, link: Link, then: PullCallback) -> None:
        """Pull from this peer next, whatever its last root was."""
        callers = [*self._waiting.pop(link.id, []), then]
        self._waiting = {link.id: callers} | self._waiting
        self._begin_next()

    def _begin_next(self) -> None:
        """Begin to pull from the next peer, unless a pull is under way."""
        while self._waiting and self._pull is None:
            link_id = next(iter(self._waiting))
            callers, link = self._waiting.pop(link_id), self._context.links.get(link_id)
            if link is None:
                _call(callers, whole=False)
            # The pull before this one may have brought all that this peer has.
            elif callers or self._differs(link):
                now = self._context.now.monotonic
                # Nearly an interval: a peer's round may be early.
                self._sync(link).pull_due = now + 0.9 * self._context.config.interval
                self._context.stats.pulls += 1
                self._pull = _Pull(link, self._requests(link), callers, now)
                self._advance(self._pull, None)

    def _requests(self, link: Link) -> Generator[Request, Any, bool]:
        """What a pull asks for, step by step. Each request returns its answer.

        Returns whether it has asked for all ranges that differ.
        """
        ends = self._context.now.monotonic + self._context.config.pull_longest
        sketch: Cells = yield SketchRequest()
        if self._copies(sketch.root):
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
            room = link.line.pace.room(PAGE)
            asked, held = self._held(ranges, int.from_bytes(start), _NAMED * room // PAGE)
            page: EntryPage = yield PageRequest(pack(asked, RANGE), start, pack(held), room)
            if page.next > start:
                start = page.next
                ranges = [number for number in ranges if end_of(number) > int.from_bytes(start)]
                continue
            if page.next:
                # Pages that make no progress would keep us pulling for ever.
                self._context.refuse("pull-endless")
            start, ranges = b"", ranges[len(asked) :]
        return not ranges

    def _copies(self, theirs: Root) -> bool:
        """Whether to begin or continue the copy. There is only one: what we refuse stays absent."""
        far_behind = theirs.n >= max(COPIED_FROM, _NEARLY_ALL * len(self._state))
        return self._copied is not None and (far_behind or bool(self._copied))

    def _copy(self, link: Link, ends: float) -> Generator[Request, Any, None]:
        """Ask for pages in the order of the keys, until the last or one that brings no progress."""
        while (after := self._copied) is not None and self._context.now.monotonic < ends:
            room = link.line.pace.room(PAGE)
            page: EntryPage = yield PageRequest(*_NO_ELEMENTS, room=room, after=after)
            if not page.next or self._copied == after:
                self._copied = None

    def _differing(self, parts: bytes, theirs: Cells) -> list[int]:
        """The ranges in which the peer has entries, but not the same as we."""
        ours = self._state.summary.sketch(parts)
        cells = zip(ranges_of(parts), ours, unpack(theirs.cells), strict=True)
        return [number for number, our_sum, their_sum in cells if their_sum not in {0, our_sum}]

    def _held(self, ranges: list[int], start: int, most: int) -> tuple[list[int], list[int]]:
        """The ranges to ask for at once, and the elements there that the peer need not send."""
        asked: list[int] = []
        held: list[int] = []
        for number in ranges:
            if len(held) >= most:
                break
            asked.append(number)
            held += [element for element, _ in self._state.summary.elements([number], start)]
        return asked, held[:MOST_NAMED]

    def _advance(self, pull: _Pull, answer: Cells | EntryPage | None) -> None:
        """Send the next request of a pull, or end it."""
        try:
            pull.asked = pull.requests.send(answer)
        except StopIteration as ended:
            self._end(pull, whole=ended.value)
            return
        pull.asked_at, size = self._context.now.monotonic, _size_of(pull.asked)
        pull.size = size + _size_of_answer(pull.asked, pull.link)
        self._sync(pull.link).unanswered[type(pull.asked)] = pull.asked_at, size
        self._slow.expect(pull.link, self.broadcaster.name, pull.size)
        self.broadcaster.send_exchange(pull.link, pull.asked)

    def on_response(self, link: Link, answer: Cells | EntryPage) -> None:
        """Take the answer to our latest request, or a page that comes late."""
        asked = self._time(link, answer)
        pull = self._pull if self._pull is not None and self._pull.link is link else None
        match pull, answer:
            case _Pull(asked=SketchRequest(parts)), Cells(cells) if len(cells) == _width(parts):
                pull.root = pull.root or answer.root
                self._note(link, answer.root)
                self._advance(pull, answer)
            case _Pull(asked=PageRequest() as request), EntryPage():
                pull.asked = None
                self._context.work(self._continue(pull, request, answer))
            case _, EntryPage() if asked:
                self._context.work(self._take(link, answer, [], only=False))
            case _:
                # It belongs to an earlier request.
                self._context.refuse("answer-late")

    def _time(self, link: Link, answer: Cells | EntryPage) -> bool:
        """Note how long an answer took. Returns False if we had not asked for it."""
        kind = PageRequest if isinstance(answer, EntryPage) else SketchRequest
        if (request := self._sync(link).unanswered.pop(kind, None)) is None:
            return False
        asked_at, size = request
        full = isinstance(answer, EntryPage) and bool(answer.next)
        took = self._context.now.monotonic - asked_at
        link.line.pace.note(size + _size_of(answer), took, full=full)
        self._slow.on_response(link, self.broadcaster.name)
        return True

    def _continue(self, pull: _Pull, request: PageRequest, page: EntryPage) -> Iterator[None]:
        """Take the page that a pull waits for, then ask for the next."""
        taken: list[Entry] = []
        yield from self._take(pull.link, page, taken, only=not (request.start or page.next))
        pull.refused += len(page.entries) - len(taken)
        if pull is self._pull:
            if request.after is not None and taken:
                self._copied = max(request.after, taken[-1].key)
            self._advance(pull, page)

    def _take(
        self, link: Link, page: EntryPage, taken: list[Entry], *, only: bool
    ) -> Iterator[None]:
        """Take a page, and list the entries that we accept. `only`: it is not one of several."""
        # Forward only one short page. When the halves of a split cluster meet again, each node
        # finds the same entries, and would flood the others. They hear of the new root instead, and
        # pull what they lack.
        few = only and len(page.entries) <= PASSED_ON
        self._untold = self._untold or not few
        entries, valid = Entries(map(bytes, page.entries), None if few else 0), list[Entry]()
        yield from self.broadcaster.take(link, entries, valid)
        taken += (entry for entry in valid if not entry.supersedes(self._state.get(entry.key)))
        if taken:
            self._sync(link).gained_at = self._context.now.monotonic

    def _end(self, pull: _Pull, *, whole: bool) -> None:
        """End the pull: let the peer pull what it lacks, and begin with the next peer."""
        self._pull = None
        sync, now = self._sync(pull.link), self._context.now.monotonic
        sync.pull_due = max(sync.pull_due, now + min(pull.refused * _REST, _LONGEST_REST))
        if pull.refused or not (whole or sync.gained_at >= pull.began):
            sync.failing_since = sync.failing_since or now
        else:
            sync.failing_since = None
        if whole and pull.root is not None and sync.lacked_delete_at < pull.began:
            began = self._context.now.wall - round((now - pull.began) * 1000)
            self.compared(pull.link, pull.root, began)
        if self._differs(pull.link):
            self.broadcaster.send_exchange(pull.link, RootExchange(self._state.root, answer=True))
        _call(pull.then, whole=whole)
        self._begin_next()

    def tick(self) -> None:
        """Give up a pull without an answer, and tell all peers our root after a long page."""
        pull = self._pull
        if pull is not None and pull.asked is not None and self._is_overdue(pull):
            self._context.refuse("pull-timeout")
            self._end(pull, whole=False)
        if self._untold:
            self._untold = False
            for link in self._context.links.native():
                self.send_root(link)

    def _is_overdue(self, pull: _Pull) -> bool:
        """Whether the answer takes twice as long as the line explains, or its sender has failed."""
        link, config = pull.link, self._context.config
        waited = self._context.now.monotonic - pull.asked_at
        needs = link.line.pace.needs(max(pull.size, link.line.announced))
        patience = (
            min(2 * needs, config.suspicion_timeout)
            if self.broadcaster.is_responsive(link)
            else 0.0
        )
        return waited >= max(config.pull_timeout, patience)

    def closed(self, link: Link) -> None:
        """Forget a link that is gone."""
        self.broadcaster.closed(link)
        _call(self._waiting.pop(link.id, []), whole=False)
        if self._pull is not None and self._pull.link is link:
            self._end(self._pull, whole=False)

    # Answers to peers that pull

    def on_request(self, link: Link, request: Request) -> None:
        """Answer a peer that pulls from us, unless its link is blocked."""
        if link.blocked_since is not None:
            self._context.refuse("answer-blocked")
            return
        match request:
            case PageRequest():
                self._context.stats.pages_served += 1
                lacking = self._lacking(request)
                most, room = self._context.config.limits.slice_entries, request.room or PAGE
                page = self.broadcaster.page(lacking, most, min(room, PAGE))
                following = next(lacking, None)
                start = b"" if following is None else pack([element_of(following)])
                self.broadcaster.send_exchange(link, EntryPage(tuple(map(Raw, page)), start))
            case SketchRequest(parts):
                self.broadcaster.send_exchange(
                    link, Cells(pack(self._state.summary.sketch(parts)), self._state.root)
                )

    def _lacking(self, request: PageRequest) -> Iterator[Entry]:
        if request.after is not None:
            yield from self._state.entries(after=request.after)
            return
        held, start = set(unpack(request.held)), int.from_bytes(request.start, "big")
        for element, key in self._state.summary.elements(unpack(request.ranges, RANGE), start):
            entry = self._state.get(key)
            if element not in held and entry is not None:
                yield entry


def _call(callers: list[PullCallback], *, whole: bool) -> None:
    for then in callers:
        then(whole)


def _width(parts: bytes) -> int:
    """Bytes of the packed sketch of these parts."""
    return WIDTH * len(ranges_of(parts))


def _size_of(exchange: Request | Cells | EntryPage) -> int:
    """About the bytes of its frame, in which Base64 takes a third more."""
    match exchange:
        case EntryPage(entries):
            return sum(map(len, entries))
        case Cells(cells):
            return len(cells) * 4 // 3
        case PageRequest(ranges, _, held):
            return (len(ranges) + len(held)) * 4 // 3
        case _:
            return 0


def _size_of_answer(request: Request, link: Link) -> int:
    if isinstance(request, SketchRequest):
        return _width(request.parts) * 4 // 3
    # Earlier releases ignore the room.
    return request.room if link.line.announces else PAGE
