"""The state that the components of a node share: its record, links, timers and effects.

An overloaded node must not do extra work or suspect its peers. When a node is short of CPU time,
acks are read late and links seem quiet, which looks the same as packet loss or silent peers. If the
node reacted with more pings, connection attempts and forwarded entries, it would prolong the
overload.

To prevent this, the runtime normally delivers waiting frames before it fires a timer. The health
sweep and the failure detector set `stalled_at` when they run late. Code that concludes from a delay
that a peer has failed, or that packets are being lost, should allow for such stalls, normally by
using `late`, `lossy` or `waited`.
"""

from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Iterator
from math import inf
from random import Random
from typing import Any

import msgspec

from gossip.core.machine.config import Config
from gossip.core.machine.effects import (
    CloseLink,
    Effect,
    Notice,
    NoticeKind,
    ScheduleResume,
    Send,
    SetTimer,
    StoreSyncStatus,
)
from gossip.core.machine.events import Instant
from gossip.core.machine.links import Link, Links
from gossip.core.members.record import NATIVE, PeerRecord
from gossip.core.replica.phases import Phase
from gossip.core.replica.sync_status import SyncStatus
from gossip.core.stats import Stats
from gossip.core.wire.encoding import Encoder

LOSSY_FOR = 60.0
"""After an unexplained late ack to a probe, we assume heavy packet loss for this many seconds."""
LATE_FOR = LOSSY_FOR
"""After it detects a stall, this node considers itself overloaded for this many seconds.

An overloaded node reads acks late, which looks like packet loss for the next `LOSSY_FOR` seconds.
This period is equally long, so that `Context.lossy` can ignore that false signal.
"""
MAX_TIMEOUT_FACTOR = 10
"""The maximum factor by which an overloaded node extends its timeouts. See `Context.waited`."""
COMPLAINTS, COMPLAINT_LENGTH, COMPLAINT_PERIOD = 5, 300, 60.0
"""The rate limit for logging rejected input.

For each kind of notice and rejection reason, at most `COMPLAINTS` lines are logged in each period
of `COMPLAINT_PERIOD` seconds. Each explanation is cut to `COMPLAINT_LENGTH` characters. The values
are estimates. They should show which data keys a faulty peer writes, without letting an
unauthenticated peer fill the log.
"""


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
    """Return the next due time of a periodic timer that was last due at `due`.

    The result is a whole number of periods after `due`, and at least half a period from now. Timers
    that were started together therefore keep firing together, even if one of them was late.
    """
    missed = max(0, round((now - due) / period))
    return due + (missed + 1) * period


class Context:
    """The state that all components of a node share. `now` is the time of the current event."""

    def __init__(self, config: Config, rng: Random) -> None:
        self.config = config
        self.rng = rng
        self.now = Instant(0.0, 0)
        self.rules = config.admission
        self.stats = Stats()
        self.links = Links()
        self.encoder = Encoder(
            config.node_id, config.limits.frame_sent, rng, lambda: (self.now.wall, self.updates)
        )
        self.me = PeerRecord(
            node_id=config.node_id,
            public_key=config.public_key,
            gossip_endpoint=config.gossip_endpoint,
            api_endpoint=config.api_endpoint,
            region=config.region,
            capabilities=(NATIVE,),
            version="1.0.0",  # As TypeScript nodes have it.
            name=config.name,
            software=config.software,
            cluster_keys=config.admission.key_names,
            heartbeat=round(config.heartbeat_interval * 1000),
        )
        """This node's description of itself. `OwnRecord` fills in the other fields and signs it."""
        self.updates = 0
        """The number of updates applied, whether from clients, from peers or from the database."""
        self.sync_status = SyncStatus()
        """The latest record of how complete our data is. It is saved, or queued to be saved."""
        self.phase = Phase.COMPLETE
        """How far this node is in downloading the cluster's data. Only `CatchUp` changes this."""
        self.stopping = False
        self.lossy_until = 0.0
        """Monotonic seconds until which we assume that the network loses many packets."""
        self.stalled_at = -inf
        """The monotonic time at which the health sweep or the failure detector last ran late, which
        shows that the node stalled."""
        self._complaints: defaultdict[tuple[NoticeKind, str], set[Notice]] = defaultdict(set)
        """The notices that were logged in the current rate limit period, by kind and reason."""
        self._complaints_since = -inf
        self._effects: list[Effect] = []
        self._timers: dict[str, tuple[int, Callable[[], None]]] = {}
        """The latest generation number and the callback of each timer, by timer name."""
        self._tasks: deque[Iterator[None]] = deque()
        """Long-running tasks that are waiting for their next time slice."""

    @property
    def lossy(self) -> bool:
        """Whether the network seems to be losing packets, because a recent ping was acked late.

        This is False while this node is overloaded, because it may have caused the delay itself.
        """
        return self.now.monotonic < self.lossy_until and not self.late

    @property
    def late(self) -> bool:
        """Whether this node has recently been short of CPU time, so that a timer fired late."""
        return self.now.monotonic - self.stalled_at < LATE_FOR

    def waited(self, since: float) -> float:
        """Return the seconds that we have waited for a peer since the monotonic time `since`.

        If this node has stalled in the meantime, count from the last stall instead, because that
        delay isn't the peer's fault. The result is always at least a tenth of the real wait (see
        `MAX_TIMEOUT_FACTOR`), so that a node that stalls constantly still closes dead links
        eventually.
        """
        now = self.now.monotonic
        return max(now - max(since, self.stalled_at), (now - since) / MAX_TIMEOUT_FACTOR)

    def emit(self, effect: Effect) -> None:
        self._effects.append(effect)

    def drain(self) -> list[Effect]:
        """Return the queued effects, and clear the queue."""
        effects, self._effects = self._effects, []
        return effects

    def send(self, links: Iterable[Link], frame: bytes) -> None:
        """Send a frame on each of these links, skipping links that are closing."""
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
        """Close a link after its queued frames. From now on, `send` skips the link."""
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
        """Resume the task that has waited longest, and run it up to its next `yield`."""
        if self._tasks:
            self.work(self._tasks.popleft())
        if self._tasks:
            # Other tasks may be waiting, even if this one has finished.
            self._effects.append(ScheduleResume())

    @property
    def busy(self) -> bool:
        """Whether a long-running task is waiting to be resumed."""
        return bool(self._tasks)

    def remember(self, **changes: Any) -> None:
        """Update the record of how complete our data is (`sync_status`), and save any change."""
        sync_status = msgspec.structs.replace(self.sync_status, **changes)
        if sync_status != self.sync_status:
            self.sync_status = sync_status
            self._effects.append(StoreSyncStatus(sync_status))

    def notice(self, kind: NoticeKind, subject: str, detail: str = "", name: str = "") -> None:
        """Emit a `Notice` for the operator's log."""
        self._effects.append(Notice(kind, subject, detail, name))

    def refuse(self, reason: str, count: int = 1) -> None:
        """Count rejected input in the statistics, without logging it."""
        self.stats.refused[reason] += count

    def reject(self, link: Link, reason: str, why: str, key: str | None = None) -> None:
        """Count and log a rejected frame, or a rejected entry if `key` is given.

        Use this instead of `refuse` if the operator needs to know, so that the sender can be fixed.
        The logging is rate-limited (see `COMPLAINTS`).
        """
        self.refuse(reason)
        why = why if key is None else f"Ignored the update of key {key[:100]!r}: {why}"
        self._log_once(NoticeKind.INPUT_REFUSED, link, reason, why)

    def close_for_fault(self, link: Link, reason: str, why: str) -> None:
        """Close a link because the peer sent invalid input. Log `why`, and send it `reason`."""
        self._log_once(NoticeKind.LINK_FAULTED, link, reason, why)
        self.close(link, CloseCode.FAULTS, reason)

    def _log_once(self, kind: NoticeKind, link: Link, reason: str, why: str) -> None:
        if self.now.monotonic - self._complaints_since >= COMPLAINT_PERIOD:
            self._complaints_since = self.now.monotonic
            self._complaints.clear()
        notice = Notice(kind, link.peer or link.dialed or "not joined", why[:COMPLAINT_LENGTH])
        # Limit each reason separately, so that a flood of one error doesn't hide other errors.
        logged = self._complaints[kind, reason]
        if len(logged) < COMPLAINTS and notice not in logged:
            logged.add(notice)
            self.emit(notice)
