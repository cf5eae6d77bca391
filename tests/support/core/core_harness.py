"""Runs a node's real core without I/O. The test supplies the clock, the store and the peers.

The core receives events and returns effects, such as `Send` or `Commit`. The functions at the end
of this module extract information from a list of effects.
"""

import json
from collections import Counter
from collections.abc import Iterable
from copy import copy
from itertools import count
from random import Random
from typing import Any, NoReturn

import msgspec

from gossip.core.machine.config import Config
from gossip.core.machine.effects import (
    CloseLink,
    Commit,
    Dial,
    Effect,
    ForgetPeer,
    Notice,
    NoticeKind,
    Reply,
    ScheduleResume,
    Send,
    SetTimer,
    StoreEntry,
    StorePeer,
)
from gossip.core.machine.events import (
    CommitFailed,
    Committed,
    Copies,
    Event,
    FrameReceived,
    Instant,
    KeyWrite,
    LinkClosed,
    LinkId,
    LinkOpened,
    RequestId,
    Restored,
    Resumed,
    Started,
    TimerFired,
    WriteRequested,
)
from gossip.core.members.record import PeerRecord
from gossip.core.node import Node
from gossip.core.replica.conditions import Condition
from gossip.core.replica.entries import Entry
from tests.support.core.frames import WALL, Frame, heartbeat, join, legacy_join, pushed_in

ME = "0xme"
BOOTSTRAP = "ws://boot.example:3001/ws"


def config(**changes: Any) -> Config:
    """The default configuration of a node called `ME`, with changes."""
    fields: dict[str, Any] = {
        "node_id": ME,
        "public_key": "0xpub",
        "gossip_endpoint": "ws://me.example:3001/ws",
        "api_endpoint": "http://me.example:3001",
        # Effectively disable pings, because the fake peers in these tests don't answer them.
        "probe_interval": 1e6,
    }
    return Config(**(fields | changes))


class Subject:
    """The node under test, with a fake clock.

    Every effect is checked against rules that must hold whatever the peers send. For example, the
    node must never send a frame on a closed connection.
    """

    def __init__(self, *, started: bool = True, seed: int = 1, **changes: Any) -> None:
        self.config = config(**changes)
        self.node = Node(self.config, Random(seed))
        self.monotonic = 1_000.0
        self.skew = 0
        """An offset in milliseconds that is added to the wall clock. Set it to simulate a jump."""
        self.timers: dict[str, SetTimer] = {}
        self.open: set[LinkId] = set()
        self._requests = count(1)
        if started:
            self.handle(Started(incarnation=WALL))

    @property
    def wall(self) -> int:
        return WALL + self.skew + round((self.monotonic - 1_000.0) * 1_000)

    @property
    def now(self) -> Instant:
        return Instant(self.monotonic, self.wall)

    def step(self, event: Event) -> list[Effect]:
        """Handle one event; return and check the effects."""
        if isinstance(event, LinkClosed):
            self.open.discard(event.link)
        if isinstance(event, LinkOpened):
            self.open.add(event.link)
        effects = self.node.handle(event, self.now)
        for effect in effects:
            self._check(effect)
        return effects

    def handle(self, event: Event) -> list[Effect]:
        """Handle an event, and any work that the node defers with `ScheduleResume`."""
        latest = self.step(event)
        effects = list(latest)
        while any(isinstance(effect, ScheduleResume) for effect in latest):
            latest = self.step(Resumed())
            effects += latest
        return effects

    def _check(self, effect: Effect) -> None:
        match effect:
            case Send(links, frame, encrypted):
                assert links, "a frame for nobody"
                assert self.open.issuperset(links), "a frame for a link that is gone"
                assert len(frame) <= self.config.limits.frame_sent
                assert encrypted or strict_json(frame)
            case CloseLink(link):
                self.open.remove(link)
            case SetTimer(timer):
                self.timers[timer] = effect

    # Time

    def wait(self, seconds: float) -> list[Effect]:
        """Advance the clock and fire the timers that are due."""
        end = self.monotonic + seconds
        effects: list[Effect] = []
        while due := [timer for timer in self.timers.values() if timer.at <= end]:
            timer = min(due, key=lambda timer: timer.at)
            del self.timers[timer.timer]
            self.monotonic = max(self.monotonic, timer.at)
            effects += self.handle(TimerFired(timer.timer, timer.generation))
        self.monotonic = end
        return effects

    def hear(self, seconds: int, **links: int) -> list[Effect]:
        """Advance the clock while the peers on these links send a heartbeat every five seconds."""
        effects: list[Effect] = []
        for _ in range(0, seconds, 5):
            for peer, link in links.items():
                effects += self.receive(link, heartbeat(peer, timestamp=self.wall))
            effects += self.wait(5.0)
        return effects

    # Links and frames

    def accept(self, link: int, *, loopback: bool = False) -> list[Effect]:
        """Open an inbound link."""
        return self.handle(LinkOpened(LinkId(link), remote_is_loopback=loopback))

    def reach(self, link: int, url: str, *, loopback: bool = False) -> list[Effect]:
        """Open an outbound connection to `url`."""
        return self.handle(LinkOpened(LinkId(link), url, loopback))

    def lose(self, link: int, code: int | None = None) -> list[Effect]:
        """Close a link."""
        return self.handle(LinkClosed(LinkId(link), code))

    def receive(self, link: int, frame: Frame | str | bytes) -> list[Effect]:
        """Deliver a frame to the node.

        A string or bytes is delivered unchanged. A dict is encoded as JSON, and encrypted if the
        connection uses encryption.
        """
        if isinstance(frame, dict):
            frame = self.as_from_peer(link, msgspec.json.encode(frame))
        return self.handle(FrameReceived(LinkId(link), frame))

    def as_from_peer(self, link: int, frame: bytes) -> bytes:
        """Encrypt a frame as the peer would, or return it unchanged if the link is unencrypted."""
        found = self.node._context.links.get(LinkId(link))
        return (
            copy(found.receive_cipher).encrypt(frame) if found and found.receive_cipher else frame
        )

    def joined(self, link: int, node_id: str, **changes: Any) -> list[Effect]:
        """Open an inbound connection, and deliver a native peer's `join` on it."""
        frame = join(node_id, **changes) | {"timestamp": self.wall}
        return [*self.accept(link), *self.receive(link, frame)]

    def legacy(self, link: int, node_id: str, **changes: Any) -> list[Effect]:
        """Open an inbound connection, and deliver a legacy node's `join` on it."""
        return [*self.accept(link), *self.receive(link, legacy_join(node_id, **changes))]

    # Writes

    def begin(
        self,
        key: str,
        value: bytes | None,
        only_if: Condition | None = None,
        lifetime: int | None = None,
    ) -> tuple[RequestId, list[Effect]]:
        """Request a local write, without committing it."""
        return self.begin_batch(KeyWrite(key, value, only_if, lifetime))

    def begin_batch(
        self, *writes: KeyWrite | Entry, copies: Copies = 1
    ) -> tuple[RequestId, list[Effect]]:
        """Request a batch, without committing it."""
        request = RequestId(next(self._requests))
        return request, self.handle(WriteRequested(request, writes, copies))

    def commit(self, *requests: RequestId) -> list[Effect]:
        return self.handle(Committed(requests))

    def fail(self, *requests: RequestId, detail: str = "disk full") -> list[Effect]:
        return self.handle(CommitFailed(requests, detail))

    def write(self, key: str, value: bytes | None) -> list[Effect]:
        """Request a local write and commit it."""
        request, _ = self.begin(key, value)
        return self.commit(request)

    # State

    def hold(self, *entries: Entry) -> None:
        """Load entries as if from the store."""
        self.handle(Restored(entries))

    def value(self, key: str) -> bytes | None:
        entry = self.node.get(key)
        return None if entry is None else entry.raw

    def own(self) -> PeerRecord:
        """Return the node's own member descriptor."""
        return self.node.overview(self.now).me

    def record(self, node_id: str) -> PeerRecord:
        """Return the descriptor that the node has for this member."""
        [found] = [view.record for view in self.node.members() if view.record.node_id == node_id]
        return found

    def reasons(self) -> tuple[str, ...]:
        """The reasons that the node gives for its health status."""
        return self.node.overview(self.now).reasons

    def statuses(self) -> dict[str, str]:
        """The status of each member, by node id."""
        return {view.record.node_id: view.status for view in self.node.members()}

    @property
    def refused(self) -> Counter[str]:
        return self.node.stats.refused


def bootstrapped(**changes: Any) -> Subject:
    """Return a node that is trying to connect to its one bootstrap peer, `BOOTSTRAP`."""
    return Subject(bootstrap=(BOOTSTRAP,), **changes)


def mesh(size: int = 2, **changes: Any) -> Subject:
    """Return a node that is connected to `size` native peers: "a" on link 1, "b" on link 2, etc."""
    subject = Subject(**changes)
    for link, peer in enumerate("abcdef"[:size], 1):
        subject.joined(link, peer)
    # Let the node send its initial frames to the new peers.
    subject.wait(0.1)
    return subject


# Effects


def strict_json(frame: bytes) -> Frame:
    """Decode only what JavaScript accepts: no NaN, no Infinity, valid UTF-8."""
    fields: Frame = json.loads(frame.decode("utf-8"), parse_constant=_refuse)
    return fields


def _refuse(constant: str) -> NoReturn:
    raise ValueError(f"{constant} is not JSON")


def sent(effects: Iterable[Effect], link: int | None = None) -> list[Frame]:
    """The sent frames, decoded; with `link`, only those on this link."""
    return [
        strict_json(effect.frame)
        for effect in effects
        if isinstance(effect, Send) and (link is None or link in effect.links)
    ]


def kinds(effects: Iterable[Effect], link: int | None = None) -> list[str]:
    """Return the kind of each sent frame: `data.x` or `data.type` if set, otherwise `type`."""
    return [_kind(frame) for frame in sent(effects, link)]


def _kind(frame: Frame) -> str:
    data = frame["data"]
    inner = (data.get("x") or data.get("type")) if isinstance(data, dict) else None
    return str(inner or frame["type"])


def pushes(effects: Iterable[Effect], link: int | None = None) -> list[Frame]:
    """Return the sent frames that carry data entries as a `gossip` or a `sync` array."""
    return [frame for frame in sent(effects, link) if pushed_in(frame)]


def pushed(effects: Iterable[Effect], link: int | None = None) -> list[str]:
    """The keys of the entries that were pushed."""
    return [entry["key"] for frame in sent(effects, link) for entry in pushed_in(frame)]


def hops(effects: Iterable[Effect], link: int) -> list[object]:
    """The `hops` field of each push on this link; "fresh" if the field is absent."""
    return [frame.get("hops", "fresh") for frame in pushes(effects, link)]


def closed(effects: Iterable[Effect]) -> dict[int, int]:
    """The close codes by link."""
    return {effect.link: effect.code for effect in effects if isinstance(effect, CloseLink)}


def dials(effects: Iterable[Effect]) -> list[str]:
    return [effect.url for effect in effects if isinstance(effect, Dial)]


def commits(effects: Iterable[Effect]) -> list[Entry]:
    return [entry for each in effects if isinstance(each, Commit) for entry in each.entries]


def replies(effects: Iterable[Effect]) -> list[Reply]:
    return [effect for effect in effects if isinstance(effect, Reply)]


def stored(effects: Iterable[Effect]) -> list[Entry]:
    """The entries that the node sends to the store without waiting for a commit."""
    return [effect.entry for effect in effects if isinstance(effect, StoreEntry)]


def remembered(effects: Iterable[Effect]) -> list[str]:
    """Return the IDs of the members that the node asked the store to save."""
    return [effect.peer.node_id for effect in effects if isinstance(effect, StorePeer)]


def forgotten(effects: Iterable[Effect]) -> list[str]:
    """Return the IDs of the members that the node asked the store to delete."""
    return [effect.node_id for effect in effects if isinstance(effect, ForgetPeer)]


def notices(effects: Iterable[Effect]) -> list[tuple[NoticeKind, str]]:
    return [(effect.kind, effect.subject) for effect in effects if isinstance(effect, Notice)]
