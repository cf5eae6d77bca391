"""The state that the components of a node share: its record, links, timers and effects.

When a node runs late, it must neither do extra work nor accuse a peer. To a node that lacks CPU
time, it looks as if peers were silent and packets were lost: acks come late, and links seem quiet.
If it reacted with more pings, dials and copies, the overload would outlast its cause. So the
runtime fires a timer only after it has delivered the waiting frames, and a late timer sets
`stalled_at`. Every rule that draws a conclusion from a delay uses `late`, `lossy` or `waited`.
"""

from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Iterator
from math import inf
from random import Random
from typing import Any

import msgspec

from gossip.core.config import Config
from gossip.core.effects import (
    CloseLink,
    Effect,
    Notice,
    NoticeKind,
    ScheduleResume,
    Send,
    SetTimer,
    StoreSyncStatus,
)
from gossip.core.events import Instant
from gossip.core.links import Link, Links
from gossip.core.members.record import CONFIRMS, EAGER, MESH, NATIVE, PeerRecord
from gossip.core.replica.phases import Phase
from gossip.core.replica.sync_status import SyncStatus
from gossip.core.stats import Stats
from gossip.core.user_messages import CAPABILITY
from gossip.core.wire.encoding import Encoder

LOSSY_FOR = 60.0
"""Seconds after a late response for which we assume that the network loses many packets."""
LATE_FOR = LOSSY_FOR
"""Seconds after a late timer during which this node blames delays on itself. It equals `LOSSY_FOR`,
so that an ack which we read late never counts as packet loss."""
MOST_PATIENCE = 10
"""The factor by which a node that keeps running late may extend its wait for a dead peer."""
COMPLAINTS, COMPLAINT_LENGTH, COMPLAINT_PERIOD = 5, 300, 60.0
"""Lines that one reason for refusals may log, their characters, and in how many seconds. A guess:
enough to find the keys of a broken writer, and too few for a stranger to fill the log."""


class CloseCode:
    """WebSocket close codes."""

    GOODBYE = 1000
    FAULTS = 4400
    NOT_ADMITTED = 4401
    SILENT = 4408
    DUPLICATE = 4409
    OWN_ID = 4410
    SLOW_READER = 4413
    ELSEWHERE = 4421
    TOO_MANY = 4429
    ENOUGH = 4430


def next_due(due: float, period: float, now: float) -> float:
    """Return when a timer that was due at `due` is due again: a whole number of periods later.

    That is at least half a period from now. So timers that were set together keep firing together,
    even if one of them was late.
    """
    missed = max(0, round((now - due) / period))
    return due + (missed + 1) * period


class Context:
    """The shared state of one node. `now` is the instant of the event being handled."""

    def __init__(self, config: Config, rng: Random) -> None:
        self.config = config
        self.rng = rng
        self.now = Instant(0.0, 0)
        self.rules = config.admission
        self.stats = Stats()
        self.links = Links()
        self.encoder = Encoder(config, rng, lambda: (self.now.wall, self.updates))
        self.me = PeerRecord(
            node_id=config.node_id,
            public_key=config.public_key,
            gossip_endpoint=config.gossip_endpoint,
            api_endpoint=config.api_endpoint,
            region=config.region,
            capabilities=(NATIVE, CAPABILITY, CONFIRMS, EAGER, MESH),
            version="1.0.0",  # As TypeScript nodes have it.
            name=config.name,
            software=config.software,
            cluster_keys=config.admission.key_names,
            heartbeat=round(config.heartbeat_interval * 1000),
        )
        """Our own record; `OwnRecord` completes and signs it."""
        self.updates = 0
        """Number of updates applied: local, remote and stored ones."""
        self.sync_status = SyncStatus()
        """The sync status that the store has, or is about to write."""
        self.phase = Phase.COMPLETE
        """Whether this node has the state of its cluster. Only `CatchUp` changes it."""
        self.stopping = False
        self.lossy_until = 0.0
        """Monotonic seconds until which we assume that the network loses many packets."""
        self.stalled_at = -inf
        """Monotonic seconds when a timer last fired late."""
        self._complaints: defaultdict[tuple[NoticeKind, str], set[Notice]] = defaultdict(set)
        """What this period has logged, by kind and reason."""
        self._complaints_since = -inf
        self._effects: list[Effect] = []
        self._timers: dict[str, tuple[int, Callable[[], None]]] = {}
        """By name: the latest generation, and what it does when it fires."""
        self._tasks: deque[Iterator[None]] = deque()
        """Long work that waits for its next slice."""

    @property
    def lossy(self) -> bool:
        """Whether a late ack has lately shown that the network loses many packets."""
        return self.now.monotonic < self.lossy_until and not self.late

    @property
    def late(self) -> bool:
        """Whether this node has lately lacked processor time."""
        return self.now.monotonic - self.stalled_at < LATE_FOR

    def waited(self, since: float) -> float:
        """Return how many of the seconds after `since` count as a peer's delay.

        The count restarts whenever this node runs late. A tenth of the whole time (`MOST_PATIENCE`)
        always counts, so that a node which is always late still closes a dead link.
        """
        now = self.now.monotonic
        return max(now - max(since, self.stalled_at), (now - since) / MOST_PATIENCE)

    def emit(self, effect: Effect) -> None:
        """Append an effect."""
        self._effects.append(effect)

    def drain(self) -> list[Effect]:
        """Return the effects so far, and start a new list."""
        effects, self._effects = self._effects, []
        return effects

    def send(self, links: Iterable[Link], frame: bytes) -> None:
        """Send one frame on those of these links that are not closing."""
        clear = []
        for link in links:
            if link.closing:
                continue
            self.stats.messages_sent += 1
            if link.send_cipher is None:
                clear.append(link.id)
            else:
                self._effects.append(
                    Send((link.id,), link.send_cipher.encrypt(frame), encrypted=True)
                )
        if clear:
            self._effects.append(Send(tuple(clear), frame))

    def close(self, link: Link, code: int, reason: str) -> None:
        """Close a link; nothing more is sent on it."""
        if not link.closing:
            link.closing, link.closed_with = True, code
            self.links.changed()
            self._effects.append(CloseLink(link.id, code, reason))

    def set_timer(self, name: str, delay: float, action: Callable[[], None]) -> None:
        """Call `action` in `delay` seconds. Replaces the timer of the same name."""
        generation = self._timers.get(name, (0, action))[0] + 1
        self._timers[name] = generation, action
        self._effects.append(SetTimer(name, generation, self.now.monotonic + max(0.0, delay)))

    def fire(self, name: str, generation: int) -> None:
        """Run the action of a timer that is due, unless the timer was replaced since."""
        latest, action = self._timers[name]
        if generation == latest:
            action()

    def work(self, task: Iterator[None]) -> None:
        """Run a long task up to its next `yield`, and schedule the rest with `ScheduleResume`."""
        if next(task, "over") != "over":
            self._tasks.append(task)
            self._effects.append(ScheduleResume())

    def resume(self) -> None:
        """Do the next slice of the task that has waited for longest."""
        if self._tasks:
            self.work(self._tasks.popleft())
        if self._tasks:
            # Other tasks may be waiting, even if this one has finished.
            self._effects.append(ScheduleResume())

    @property
    def busy(self) -> bool:
        """Whether long work is under way."""
        return bool(self._tasks)

    def remember(self, **changes: Any) -> None:
        """Update fields of the sync status, and store it if it changed."""
        sync_status = msgspec.structs.replace(self.sync_status, **changes)
        if sync_status != self.sync_status:
            self.sync_status = sync_status
            self._effects.append(StoreSyncStatus(sync_status))

    def notice(self, kind: NoticeKind, subject: str, detail: str = "", name: str = "") -> None:
        """Emit a `Notice` for the operator's log."""
        self._effects.append(Notice(kind, subject, detail, name))

    def refuse(self, reason: str, count: int = 1) -> None:
        """Count input that was refused."""
        self.stats.refused[reason] += count

    def reject(self, link: Link, reason: str, why: str, key: str | None = None) -> None:
        """Count and log a frame, or the entry of this key, that somebody has to correct."""
        self.refuse(reason)
        why = why if key is None else f"key {key[:100]!r}: {why}"
        self._complain(NoticeKind.INPUT_REFUSED, link, reason, why)

    def close_for_fault(self, link: Link, reason: str) -> None:
        """Close a link because of what its peer sent, and log that."""
        self._complain(NoticeKind.LINK_FAULTED, link, reason, reason)
        self.close(link, CloseCode.FAULTS, reason)

    def _complain(self, kind: NoticeKind, link: Link, reason: str, why: str) -> None:
        if self.now.monotonic - self._complaints_since >= COMPLAINT_PERIOD:
            self._complaints_since = self.now.monotonic
            self._complaints.clear()
        notice = Notice(kind, link.peer or link.dialed or "not joined", why[:COMPLAINT_LENGTH])
        # Each reason has its own allowance, so that a flood of one hides no other.
        logged = self._complaints[kind, reason]
        if len(logged) < COMPLAINTS and notice not in logged:
            logged.add(notice)
            self.emit(notice)
