"""Property tests of a node, with arbitrary input and against a dictionary-based model.

The model tracks the winning committed entry for each key, and the pending writes. The peers send
both valid and garbled frames.
"""

from collections import Counter, deque

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from hypothesis.stateful import (
    RuleBasedStateMachine,
    initialize,
    invariant,
    precondition,
    rule,
)

from gossip.core.limits import Limits
from gossip.core.machine.effects import Effect
from gossip.core.machine.events import (
    CommitFailed,
    Committed,
    LinkBlocked,
    LinkId,
    LinkWritable,
    RequestId,
)
from gossip.core.replica.digests import MODULUS, Root
from gossip.core.replica.entries import MAX_VERSION, MAX_VERSION_LEAD, Entry
from tests.support.core.core_harness import Subject, closed, commits, replies, stored
from tests.support.core.frames import WALL, Frame, heartbeat, join, legacy_join, message, sync
from tests.support.fuzzing.strategies import received, small_values

pytestmark = pytest.mark.slow

SKEW = 300.0
PEERS = {"a": join, "b": join, "p": legacy_join}

KEYS = ("k", "l", "m")
keys = st.sampled_from(KEYS)
peers = st.sampled_from(sorted(PEERS))
offsets = st.sampled_from([-1_000, -1, 0, 1, 1_000, 400_000, 400_001])
"""Offsets of entry versions from the start time, in milliseconds. The last two exceed `SKEW`."""
garbled = st.sampled_from(
    [
        {},
        {"key": "k"},
        {"key": "k", "version": True, "value": 1},
        {"key": "", "version": 1},
        5,
        None,
    ]
)


def _says_who_lives(data: str | bytes) -> bool:
    frame = data.encode(errors="surrogatepass") if isinstance(data, str) else data
    return any(kind in frame for kind in (b"join", b"leave", b"heartbeat", b"rows"))


garbage = received.filter(lambda data: not _says_who_lives(data))
"""Frames that change neither the members nor the keys of the model."""


class Model:
    """A reference model of the entries that a correct node holds."""

    def __init__(self) -> None:
        self.held: dict[str, Entry] = {}
        self.pending: deque[tuple[RequestId, Entry]] = deque()
        self.clock = 0

    def next_version(self, key: str, wall: int) -> int:
        self.clock = max(self.clock, wall)
        known = [entry for _, entry in self.pending if entry.key == key]
        known += [self.held[key]] if key in self.held else []
        return max([self.clock, *(entry.version + 2 for entry in known)])

    def merge(self, entry: Entry) -> bool:
        if not entry.supersedes(self.held.get(entry.key)):
            return False
        self.held[entry.key] = entry
        return True

    def receive(self, entry: Entry, horizon: int, *, legacy: bool) -> None:
        """Merge an entry, unless its version is above `horizon`.

        If `legacy` is true, the node has a legacy peer, so it resolves a tie between equal versions
        by increasing the winner's version.
        """
        if entry.version <= horizon:
            before = self.held.get(entry.key)
            self.merge(entry)
            if legacy and before and entry.ties(before) and entry.version < MAX_VERSION:
                self.merge(self.held[entry.key].raised_to(entry.version + 1))


class NodeMachine(RuleBasedStateMachine):
    """Drives a node and the model through the same events."""

    def __init__(self) -> None:
        super().__init__()
        self.subject = Subject(max_clock_skew=SKEW)
        self.model = Model()
        self.answered: Counter[RequestId] = Counter()
        self.asked: list[RequestId] = []
        self.links: dict[LinkId, str | None] = {}
        """Open links, each with the peer that joined on it."""
        self.last_link = 0

    def done(self, effects: list[Effect]) -> None:
        """Record the effects that the node wants, and carry them out."""
        self.answered.update(reply.request for reply in replies(effects))
        for link, code in closed(effects).items():
            del self.links[LinkId(link)]
            self.done(self.subject.lose(link, code))

    @property
    def horizon(self) -> int:
        return self.subject.wall + MAX_VERSION_LEAD

    @property
    def has_legacy_peer(self) -> bool:
        return any(PEERS[peer] is legacy_join for peer in self.links.values() if peer is not None)

    # Peers

    @initialize()
    def first_peer(self) -> None:
        self.connect("a")

    @rule(peer=peers)
    def connect(self, peer: str) -> None:
        self.last_link += 1
        link = LinkId(self.last_link)
        self.links[link] = peer
        self.done(self.subject.accept(link))
        # Use a fixed message ID. It decides between duplicate links, so it must be the same
        # whenever Hypothesis replays this example.
        frame = PEERS[peer](peer) | {"messageId": f"join-{link}", "timestamp": self.subject.wall}
        self.done(self.subject.receive(link, frame))
        assert self.subject.statuses()[peer] == "active"

    @rule()
    def connect_and_say_nothing(self) -> None:
        self.last_link += 1
        self.links[LinkId(self.last_link)] = None
        self.done(self.subject.accept(self.last_link))

    def draw_link(self, data: st.DataObject) -> LinkId:
        return data.draw(st.sampled_from(sorted(self.links)), label="link")

    def speak(self, link: LinkId, frame: Frame) -> None:
        peer = self.links[link]
        self.done(self.subject.receive(link, frame))
        assert peer is None or self.subject.statuses()[peer] == "active"

    @precondition(lambda self: self.links)
    @rule(data=st.data())
    def lose(self, data: st.DataObject) -> None:
        link = self.draw_link(data)
        del self.links[link]
        self.done(self.subject.lose(link))

    @precondition(lambda self: self.links)
    @rule(data=st.data(), blocked=st.booleans())
    def block(self, data: st.DataObject, blocked: bool) -> None:
        link = self.draw_link(data)
        event = LinkBlocked(link) if blocked else LinkWritable(link)
        self.done(self.subject.handle(event))

    @precondition(lambda self: self.links)
    @rule(data=st.data())
    def heartbeat(self, data: st.DataObject) -> None:
        link = self.draw_link(data)
        self.speak(link, heartbeat(self.links[link] or "x", timestamp=self.subject.wall))

    @precondition(lambda self: self.links)
    @rule(
        data=st.data(),
        sent=st.lists(st.tuples(keys, offsets, small_values), max_size=4),
        junk=st.lists(garbled, max_size=2),
        hops=st.none() | st.integers(0, 3),
    )
    def entries(
        self,
        data: st.DataObject,
        sent: list[tuple[str, int, bytes | None]],
        junk: list[object],
        hops: int | None,
    ) -> None:
        link = self.draw_link(data)
        entries = [Entry(key, WALL + offset, value) for key, offset, value in sent]
        frame = sync(self.links[link] or "x", *entries, hops=hops)
        frame["data"] += junk
        horizon = self.horizon
        for entry in entries:
            self.model.receive(entry, horizon, legacy=self.has_legacy_peer)
        self.speak(link, frame)

    @precondition(lambda self: self.links)
    @rule(data=st.data(), key=keys, version=st.integers(1, 5) | st.just(MAX_VERSION))
    def update(self, data: st.DataObject, key: str, version: int) -> None:
        link = self.draw_link(data)
        entry = Entry(key, version, b'"old"')
        self.model.receive(entry, self.horizon, legacy=self.has_legacy_peer)
        fields = {"key": key, "version": version, "value": "old"}
        self.speak(link, message("gossip", self.links[link] or "x", fields, 5))

    @precondition(lambda self: self.links)
    @rule(data=st.data(), frame=garbage)
    def garble(self, data: st.DataObject, frame: str | bytes) -> None:
        self.done(self.subject.receive(self.draw_link(data), frame))

    # Writers

    @rule(key=keys, value=small_values)
    def write(self, key: str, value: bytes | None) -> None:
        expected = self.model.next_version(key, self.subject.wall)
        request, effects = self.subject.begin(key, value)
        self.asked.append(request)
        self.done(effects)
        assert commits(effects) == [Entry(key, expected, value)]
        self.model.pending.append((request, commits(effects)[0]))

    def settle(self, count: int) -> list[tuple[RequestId, Entry]]:
        pending = self.model.pending
        return [pending.popleft() for _ in range(min(count, len(pending)))]

    @precondition(lambda self: self.model.pending)
    @rule(count=st.integers(1, 3))
    def commit(self, count: int) -> None:
        settled = self.settle(count)
        for _, entry in settled:
            self.model.receive(entry, MAX_VERSION, legacy=self.has_legacy_peer)
        requests = tuple(request for request, _ in settled)
        effects = self.subject.handle(Committed(requests))
        self.done(effects)
        assert [(reply.request, *reply.entries) for reply in replies(effects)] == settled
        # The commit has already stored the entries. The node may store another entry only if it
        # increased a version to resolve a tie for a legacy peer.
        assert {(entry.key, entry.version - 1) for entry in stored(effects)} <= {
            (entry.key, entry.version) for _, entry in settled if self.has_legacy_peer
        }

    @precondition(lambda self: self.model.pending)
    @rule(count=st.integers(1, 3))
    def fail(self, count: int) -> None:
        requests = tuple(request for request, _ in self.settle(count))
        effects = self.subject.handle(CommitFailed(requests, "disk full"))
        self.done(effects)
        assert {reply.refused for reply in replies(effects)} == {"journal"}

    # Time

    @rule(seconds=st.sampled_from([0.01, 1.0, 9.0, 70.0, 200.0]))
    def wait(self, seconds: float) -> None:
        self.done(self.subject.wait(seconds))

    # Invariants

    @invariant()
    def reads_are_the_model(self) -> None:
        node = self.subject.node
        held = {entry.key: entry for entry in node.entries()}
        assert {key: held[key] for key in KEYS if key in held} == self.model.held
        assert all(node.get(key) == entry for key, entry in held.items())
        live = sum(not entry.deleted for entry in held.values())
        overview = node.overview(self.subject.now)
        assert (overview.live, overview.total) == (live, len(held))
        assert overview.links == len(self.links)

    @invariant()
    def each_writer_has_one_answer(self) -> None:
        waiting = {request for request, _ in self.model.pending}
        expected = Counter(request for request in self.asked if request not in waiting)
        assert self.answered == expected

    @invariant()
    def members_are_peers_that_joined(self) -> None:
        assert set(self.subject.statuses()) <= PEERS.keys()

    def teardown(self) -> None:
        state = self.subject.node._replica.broadcaster.state
        hashes = [msgspec.structs.replace(entry, _hashes=None).hash for entry in state.entries()]
        assert state.root.equals(Root(len(hashes), f"{sum(hashes) % MODULUS:x}"))


TestNode = NodeMachine.TestCase
TestNode.settings = settings(max_examples=60, stateful_step_count=30)


_LINKS = (1, 2, 3, 4, 5)
"""The link IDs. Links 1 and 5 have native peers, and 2 has a legacy peer. The node opened link 3.
Link 4 is an incoming connection that hasn't joined."""

_step = st.one_of(
    st.tuples(st.sampled_from(_LINKS), received),
    st.tuples(st.sampled_from(_LINKS), st.sampled_from(["block", "unblock", "lose"])),
    st.tuples(st.just(0), st.floats(0.001, 40.0)),
)


def joined(subject: Subject, link: int, peer: str) -> None:
    # Use a fixed message ID. It decides between duplicate links, so two nodes behave identically
    # only if they receive the same IDs.
    subject.accept(link)
    subject.receive(link, join(peer) | {"timestamp": subject.wall, "messageId": f"join-{peer}"})


def subject() -> Subject:
    subject = Subject(
        bootstrap=("ws://boot.example/ws",),
        limits=Limits(faults=8, members=4, links=8, slice_entries=2),
    )
    joined(subject, 1, "a")
    subject.legacy(2, "p")
    subject.reach(3, "ws://boot.example/ws")
    subject.accept(4)
    joined(subject, 5, "b")
    return subject


def play(subject: Subject, link: int, what: str | bytes | float) -> None:
    match what:
        case float():
            subject.wait(what)
        case "block":
            subject.handle(LinkBlocked(LinkId(link)))
        case "unblock":
            subject.handle(LinkWritable(LinkId(link)))
        case "lose":
            subject.lose(link)
        case _:
            subject.receive(link, what)


@given(st.lists(_step, max_size=25))
def test_node_survives_arbitrary_input_from_peers(
    steps: list[tuple[int, str | bytes | float]],
) -> None:
    """`Subject` checks each sent frame: its size, its JSON, and that the link is open."""
    node = subject()
    for link, what in steps:
        play(node, link, what)
    node.wait(20.0)
    assert len(node.node.members()) <= 4
    assert set(node.statuses().values()) <= {"active", "suspected", "inactive", "lost"}


@given(st.lists(st.tuples(st.sampled_from(_LINKS), received), max_size=25))
def test_same_seed_and_events_produce_same_effects(
    frames: list[tuple[int, str | bytes]],
) -> None:
    first, second = subject(), subject()
    for link, frame in frames:
        assert first.receive(link, frame) == second.receive(link, frame)
    assert first.wait(20.0) == second.wait(20.0)
