"""A tenth of the nodes send false membership entries, with or without the cluster key."""

from collections.abc import Iterator
from itertools import cycle
from random import Random
from typing import ClassVar

import msgspec
import pytest

from gossip.core.machine.config import Config
from gossip.core.machine.effects import CloseLink, Effect, NoticeKind
from gossip.core.machine.events import Event, Instant, LinkClosed, LinkId, LinkOpened
from gossip.core.node import Node
from gossip.core.replica.entries import Entry
from gossip.core.roster.member import Verdict
from gossip.core.trust.admission_rules import Admission, Rules
from gossip.core.wire.encoding import encode_entry, rows
from gossip.sim.cluster import Cluster, name_of
from gossip.sim.conditions import Conditions
from gossip.sim.network import End
from tests.support.core.core_handshake import KEY, OTHER_KEY, rules

pytestmark = pytest.mark.full

SIZE = 100
LIARS = {name_of(number) for number in range(5, SIZE, 10)}
HONEST = {name_of(number) for number in range(SIZE)} - LIARS
MEMBER, STRANGE = rules(Admission.REQUIRE, KEY), rules(Admission.REQUIRE, OTHER_KEY)
SUSPECTED = NoticeKind.PEER_SUSPECTED, NoticeKind.PEER_REMOVED
EVERY = 30.0
"""Seconds between two lies of a node, on average."""


class Liar(Node):
    """A node that falsely tells its peers that other members are suspected, dead, gone or moved."""

    rows: ClassVar[dict[str, Entry]] = {}
    """The membership entries of the honest nodes, from which lies are built. While this is empty,
    no node lies.
    """

    def __init__(self, config: Config, rng: Random) -> None:
        super().__init__(config, rng)
        self._lies = cycle((self._silent, self._dead, self._left, self._moved))
        self._chance = Random(config.node_id)
        self._open: set[LinkId] = set()
        self._due = 0.0

    def handle(self, event: Event, now: Instant) -> list[Effect]:
        effects = super().handle(event, now)
        match event:
            case LinkOpened(link):
                self._open.add(link)
                # A node with the wrong key is soon disconnected, so it must lie immediately.
                self._due = 0.0 if self._config.admission == STRANGE else self._due
            case LinkClosed(link):
                self._open.discard(link)
        self._open -= {each.link for each in effects if isinstance(each, CloseLink)}
        if self.rows and self._open and now.monotonic >= self._due:
            self._due = now.monotonic + self._chance.uniform(0.5, 1.5) * EVERY
            for frame in self._lie(now.wall):
                self._context.send(self._context.links, frame)
            effects += self._context.drain()
        return effects

    def _lie(self, wall: int) -> Iterator[bytes]:
        name = self._chance.choice(sorted(self.rows))
        # A member knows the latest incarnation, so its lies are never out of date.
        subject = self._table.broadcaster.state.get(name) or self.rows[name]
        row = next(self._lies)(subject, wall)
        yield from rows([encode_entry(row)], 9, self._config.limits)
        if self._config.admission == STRANGE:
            entry = encode_entry(Entry("made up", wall, b"1"))
            yield b'{"type":"sync","data":[%b],"ttl":0}' % entry

    @staticmethod
    def _judged(row: Entry, verdict: Verdict, until: int, value: bytes | None) -> Entry:
        return Entry(row.key, row.version // 4 * 4 + verdict, value, until, until - 60_000, "n000")

    def _silent(self, row: Entry, wall: int) -> Entry:
        return self._judged(row, Verdict.SUSPECTED, (wall // 5_000 + 12) * 5_000, row.raw)

    def _dead(self, row: Entry, wall: int) -> Entry:
        return self._judged(row, Verdict.DEAD, wall + 86_400_000, row.raw)

    def _left(self, row: Entry, wall: int) -> Entry:
        value = (row.raw or b"").replace(b"}", b',\\"left\\":%d}' % (wall + 60_000))
        return self._judged(row, Verdict.ALIVE, wall + 60_000, value)

    def _moved(self, row: Entry, _wall: int) -> Entry:
        value = (row.raw or b"").replace(b"example:3000", b"example:4000")
        return Entry(row.key, row.version, value)


class Measured(Cluster):
    """A cluster that counts the bytes that its honest nodes send."""

    def __init__(self, liars: Rules) -> None:
        """`liars` is the admission rules of the lying nodes, including their cluster key."""

        def make_node(config: Config, rng: Random) -> Node:
            if config.node_id in HONEST:
                return Node(config, rng)
            return Liar(msgspec.structs.replace(config, admission=liars), rng)

        super().__init__(
            1,
            SIZE,
            settings={"admission": MEMBER},
            bootstraps=2,
            conditions=Conditions(latency=0.05),
            make_node=make_node,
        )
        self.sent = 0
        network = self.world.network
        send = network.send

        def counted(end: End, frame: bytes) -> None:
            self.sent += len(frame) if end.owner.name in HONEST else 0
            send(end, frame)

        network.send = counted  # type: ignore[method-assign]

    def rate(self, seconds: float) -> float:
        """Run for this time; return the bytes that an honest node sends per second."""
        before = self.sent
        self.run(seconds)
        return (self.sent - before) / seconds / len(HONEST)


@pytest.fixture(autouse=True)
def honest(monkeypatch: pytest.MonkeyPatch) -> None:
    """Reset `Liar.rows`, so that no node lies until the test is ready."""
    monkeypatch.setattr(Liar, "rows", {})


def lied_to(liars: Rules) -> tuple[Cluster, float]:
    """Run a period of lies. Return the cluster, and the factor by which honest traffic grew."""
    cluster = Measured(liars)
    cluster.start(apart=0.05)
    cluster.run(30)
    before = cluster.rate(20)
    state = cluster.hosts["n000"].node._table.broadcaster.state  # type: ignore[attr-defined]
    Liar.rows = {name: row for name in HONEST if (row := state.get(name)) is not None}
    # Leave out the first seconds, in which all liars lie at once.
    cluster.run(10)
    after = cluster.rate(2 * EVERY)
    Liar.rows = {}
    cluster.run(5)
    return cluster, after / before


def test_false_membership_entries_from_nodes_without_key_have_no_effect() -> None:
    cluster, more = lied_to(STRANGE)
    assert more < 1.1
    assert {name: cluster.statuses(name).keys() | {name} for name in HONEST} == dict.fromkeys(
        HONEST, HONEST
    )
    assert not [each for each in cluster.notices(*SUSPECTED) if each.host in HONEST]
    assert cluster.get("n000", "made up") is None


def test_false_suspicions_from_members_are_refuted_within_five_seconds() -> None:
    cluster, more = lied_to(MEMBER)
    assert more < 2.5
    assert cluster.complete()
    since: dict[tuple[str, str], float] = {}
    longest = 0.0
    for each in cluster.notices(*SUSPECTED, NoticeKind.PEER_REFUTED, NoticeKind.PEER_JOINED):
        pair = each.host, each.notice.subject
        if each.notice.kind in SUSPECTED:
            since.setdefault(pair, each.time)
        elif pair in since:
            longest = max(longest, each.time - since.pop(pair))
    assert since == {}
    assert 0 < longest < 5
