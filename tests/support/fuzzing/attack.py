"""A fuzzer that sends mutated frames to an in-memory node, and checks the node's memory use."""

import gc
import inspect
from collections import deque
from collections.abc import Iterator
from random import Random
from types import BuiltinFunctionType, FunctionType, MethodType, ModuleType
from typing import Any

from gossip.core.helpers.due_queue import _MAX_STALE_ITEMS, DueQueue
from gossip.core.legacy.state_sync import OWN_RECORD
from gossip.core.limits import Limits
from gossip.core.machine.effects import (
    CloseLink,
    Commit,
    Dial,
    Effect,
    Fetch,
    Notice,
    Send,
    StoreEntry,
)
from gossip.core.machine.events import (
    Copies,
    DialFailed,
    Fetched,
    KeyWrite,
    LinkBlocked,
    LinkId,
    LinkOpened,
    LinkWritable,
)
from gossip.core.members.addresses import api_url, gossip_url
from gossip.core.node import Node
from gossip.core.replica.digests import CELLS, PARTS
from gossip.core.replica.entries import Entry
from gossip.core.replica.state import StateMap
from gossip.core.spread.anti_entropy import _Pull
from gossip.core.wire.decoding import decode_entry
from gossip.core.wire.encoding import encode_entry
from tests.support.core.core_harness import BOOTSTRAP, Subject
from tests.support.core.frames import join, legacy_join
from tests.support.fuzzing.mutating import KEYS, PEERS, Mutator

BOUND = 128
"""The maximum number of items in any of the node's collections, other than the data and the member
table. This is above the item counts in `LIMITS` and the 100 URLs that a node remembers, but far
below the number of frames sent, so that a leak exceeds it."""
TEXT = 4_000_000
"""The maximum total size of the strings and bytes that the node holds, excluding its entries."""
CHECK_EVERY = 500
"""The number of frames between two calls to `check_bounds`."""
LIMITS = Limits(
    faults=8,
    members=8,
    links=12,
    peer_list=8,
    outbox_entries=20,
    pending_writes=8,
    slice_entries=2,
    copies_bytes=12_000,
)
_COPIES: tuple[Copies, ...] = 1, 1, 2, 3, "all"


class Attack:
    """Fuzzes one node. Propagates the node's exceptions, and raises `AssertionError` on a leak."""

    def __init__(self, seed: int) -> None:
        self._rng = Random(f"attack {seed}")
        self._mutator = Mutator(self._rng)
        self._subject = Subject(
            seed=seed,
            bootstrap=(BOOTSTRAP,),
            limits=LIMITS,
            max_message_history=20,
            dial_queue=20,
        )
        self._links: dict[int, str] = {}
        """The peer ID that the fuzzer uses for each open link. Mutated frames may claim another
        ID."""
        self._last_link = 0
        self.frames = 0

    @property
    def node(self) -> Node:
        """The node under attack."""
        return self._subject.node

    def run(self, frames: int) -> None:
        """Run this many random steps, most of which send a frame."""
        for _ in range(frames):
            self._step()
            if self.frames % CHECK_EVERY == 0:
                self.check_bounds()
        self._done(self._subject.wait(200.0))
        self.check_bounds()

    def _step(self) -> None:
        rng, subject = self._rng, self._subject
        if len(self._links) < 5:
            self._connect(rng.choice(PEERS))
        if not self._links:
            # The peer claimed to be the node itself, and was refused.
            return
        link = rng.choice(list(self._links))
        match rng.randrange(100):
            case 0:
                self._done(subject.wait(rng.choice([0.01, 1.0, 11.0, 40.0])))
            case 1:
                self._done(subject.handle(LinkBlocked(LinkId(link))))
            case 2 | 3:
                self._done(subject.handle(LinkWritable(LinkId(link))))
            case 4:
                del self._links[link]
                self._done(subject.lose(link, rng.choice([None, 1000, 4409, 4410])))
            case 5:
                write = KeyWrite(rng.choice(KEYS), rng.choice([None, b"1", b'"own"']))
                _, effects = subject.begin_batch(write, copies=rng.choice(_COPIES))
                self._done(effects)
            case _:
                self.frames += 1
                self._done(subject.receive(link, self._mutator.next(self._links[link])))

    def _connect(self, peer: str) -> None:
        self._last_link += 1
        link = self._last_link
        self._links[link] = peer
        self._done(self._subject.accept(link, loopback=self._rng.random() < 0.5))
        match self._rng.randrange(5):
            case 0:
                # A peer that never joins.
                return
            case 1 | 2:
                introduction = legacy_join(peer)
            case _:
                introduction = join(peer)
        self._done(self._subject.receive(link, introduction))

    # Carrying out the node's effects

    def _done(self, effects: list[Effect]) -> None:
        waiting = deque(effects)
        while waiting:
            waiting.extend(self._carry_out(waiting.popleft()))

    def _carry_out(self, effect: Effect) -> list[Effect]:
        subject, rng = self._subject, self._rng
        match effect:
            case Send(frame=frame):
                self._mutator.learn(frame)
            case CloseLink(link, code):
                if self._links.pop(link, None) is not None:
                    return subject.lose(link, code)
            case Dial(url):
                assert gossip_url(url, LIMITS) == url
                return self._answer_dial(url)
            case Fetch(url):
                base = url.removesuffix(OWN_RECORD)
                assert api_url(base, LIMITS) == base
                body = rng.choice([None, b"{}", self._body()])
                return subject.handle(Fetched(url, body))
            case Commit(request):
                fails = rng.random() < 0.2
                return subject.fail(request) if fails else subject.commit(request)
            case StoreEntry(entry):
                _check_entry(entry)
            case Notice(_, subject_, detail):
                assert len(subject_) + len(detail) < 2_000, "a line of the log without measure"
        return []

    def _answer_dial(self, url: str) -> list[Effect]:
        if self._rng.random() < 0.7 or len(self._links) >= LIMITS.links:
            return self._subject.handle(DialFailed(url, refused=self._rng.random() < 0.5))
        self._last_link += 1
        self._links[self._last_link] = self._rng.choice(PEERS)
        return self._subject.handle(LinkOpened(LinkId(self._last_link), url))

    def _body(self) -> bytes:
        data = self._mutator.next("p")
        return data if isinstance(data, bytes) else data.encode(errors="replace")

    # Checks of the node's memory use

    def check_bounds(self) -> None:
        """Assert that none of the node's collections has grown beyond its limit."""
        node = self.node
        state, table = node._replica.broadcaster.state, node._table.broadcaster.state
        # Allow for the node's own entry, and for old entries of native members that have since
        # rejoined as legacy nodes.
        assert len(table) <= 2 * LIMITS.members + 1
        assert set(self._subject.statuses().values()) <= {"active", "suspected", "inactive", "lost"}
        for each in state, table:
            _check_summary(each)
        # Exclude the two sets from the search. Exclude their summaries separately, because a pull
        # in progress refers to a summary directly.
        sets = [state, table, state.summary, table.summary, *node.entries(), *table.entries()]
        text, bounds = 0, dict[int, int]()
        for item in _reachable(node, but=sets):
            if isinstance(item, DueQueue):
                # A `DueQueue` keeps outdated items in its heap until enough have accumulated.
                bounds[id(item._heap)] = 2 * BOUND + _MAX_STALE_ITEMS
            elif isinstance(item, _Pull):
                # A pull lists the hash ranges that differ, and there is a fixed number of ranges.
                variables = inspect.getgeneratorlocals(item.requests)
                for name in set(variables) & {"differing", "large", "ranges", "requested"}:
                    bounds[id(variables[name])] = PARTS * CELLS
            elif isinstance(item, dict | list | set | deque | tuple):
                # A deque with a `maxlen`, such as the history of clock samples, limits itself.
                bound = getattr(item, "maxlen", None) or bounds.get(id(item), BOUND)
                assert len(item) <= bound, f"{len(item)} items: {str(item)[:300]}"
            elif isinstance(item, str | bytes):
                text += len(item)
        assert text < TEXT


def _check_summary(state: StateMap) -> None:
    """Assert that a set's summary has a fixed number of buckets, and one item per entry."""
    summary = state.summary
    assert len(summary._keys) == len(summary._packed) == len(summary._sums) == PARTS
    assert sum(map(len, summary._keys)) == summary.count == len(state)
    assert sum(map(len, summary._packed)) == 8 * summary.count


def _check_entry(entry: Entry) -> None:
    assert decode_entry(encode_entry(entry), LIMITS) == entry


_CODE = (type, ModuleType, FunctionType, BuiltinFunctionType, MethodType, Random)


def _reachable(start: object, but: list[Any]) -> Iterator[object]:
    """Yield every object reachable from `start`, except code and the objects in `but`."""
    seen = {id(each) for each in but} | {id(start)}
    waiting = [start]
    while waiting:
        item = waiting.pop()
        yield item
        for referent in gc.get_referents(item):
            inner = referent.__self__ if isinstance(referent, MethodType) else referent
            if id(inner) not in seen and not isinstance(inner, _CODE):
                seen.add(id(inner))
                waiting.append(inner)
