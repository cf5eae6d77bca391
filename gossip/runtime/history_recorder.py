"""Records a node's history, so that an operator can find out later what happened.

The history contains most of the node's notices (`Notice`), its starts and its stops. Every few
seconds, the recorder also polls the node's health, and records problems that have appeared or
disappeared. If a poll runs very late, the recorder concludes that the process was paused. Once a
minute, it adds a sample of metrics for the charts, and the number of rejected writes.
"""

import asyncio
import time
from collections import Counter
from typing import Final, NamedTuple

import msgspec

from gossip.core.health import Problem, by_kind
from gossip.core.machine.effects import Notice, NoticeKind
from gossip.core.machine.events import Instant
from gossip.core.stats import Overview
from gossip.logs.logger import get_logger
from gossip.runtime.history import SAMPLE, History, Sample
from gossip.runtime.instruments import Distribution, Vitals
from gossip.runtime.interfaces import NodeInterface
from gossip.runtime.timers import instant

POLL_INTERVAL: Final = 5.0
"""Seconds between two polls of health."""
SAMPLE_EVERY: Final = 60.0
"""The period that each metrics sample covers, in seconds."""
PAUSE_THRESHOLD: Final = 5.0
"""If a health poll is more than this many seconds late, the process is considered to have paused.

Load alone is unlikely to cause such a long delay.
"""
JOIN_WINDOW: Final = 10.0
"""Members that join within this many seconds of startup get no `peer_joined` record.

Instead, a single record gives their number.
"""
NOTICES_PER_HOUR: Final = 500
"""The most notices of each kind that are recorded per hour.

Without this limit, a flood of connections from unknown hosts could push all other events out of the
history.
"""
TAG_CHANGES_PER_HOUR: Final = 50
"""The most tag changes that are recorded per hour.

This is lower than `NOTICES_PER_HOUR`, because tags may change every second for weeks in a healthy
cluster.
"""
_log = get_logger()
_LOG_ONLY: Final = {
    NoticeKind.BOOTSTRAP_SILENT,
    NoticeKind.OWN_URL,
    NoticeKind.NEW_CLUSTER,
    NoticeKind.CLOCK_DIFFERS,
    NoticeKind.SHARED_URL,
    NoticeKind.INPUT_REFUSED,
}
"""The kinds of notice that are logged, but left out of the history."""


class _Baseline(NamedTuple):
    """The node's counters at the start of a sampling period, used to compute their increase."""

    at: float
    writes: int
    frames: int
    commits: Distribution
    lag: Distribution


class Recorder:
    """Writes the history of one node, in its event loop."""

    def __init__(self, history: History) -> None:
        self.history = history
        self._began: float | None = None
        self._polled_at: float | None = None
        self._hour = 0
        self._this_hour: Counter[NoticeKind] = Counter()
        self._early_joins: set[str] = set()
        self._problems: set[str] = set()
        self._refused: Counter[str] = Counter()
        self._baseline: _Baseline | None = None

    def begin(self, software: str) -> None:
        """Record that the node starts."""
        now = instant()
        self._began = now.monotonic
        kinds = (record.kind for record in self.history.page())
        last = next((kind for kind in kinds if kind in {"started", "stopped"}), "stopped")
        detail = "" if last == "stopped" else "the previous run didn't shut down cleanly"
        if detail:
            _log.warning(
                "was_not_stopped",
                detail="The node didn't shut down cleanly the last time. It may have been killed,"
                " or restored from a backup. If you didn't expect that, check the system's"
                " log for a crash or a lack of memory.",
            )
        self.history.add(now.wall, "started", software, detail=detail)

    def end(self) -> None:
        """Record that the node stops gracefully."""
        self.history.add(instant().wall, "stopped")

    def on_notice(self, notice: Notice) -> None:
        """Record a notice, unless its kind is in `_LOG_ONLY` or has reached its hourly limit.

        Members that join within `JOIN_WINDOW` are only counted.
        """
        now, kind = instant(), notice.kind
        if kind is NoticeKind.PEER_JOINED and self._in_join_window(now.monotonic):
            self._early_joins.add(notice.subject)
            return
        if not 0 <= now.wall - self._hour < 3_600_000:
            self._hour = now.wall
            self._this_hour.clear()
        self._this_hour[kind] += 1
        limit = TAG_CHANGES_PER_HOUR if kind is NoticeKind.PEER_UPDATED else NOTICES_PER_HOUR
        if kind not in _LOG_ONLY and self._this_hour[kind] <= limit:
            self.history.add(now.wall, kind.value, notice.subject, notice.name, notice.detail)

    def refused(self, reason: str) -> None:
        """Count a rejected local write.

        A conditional write whose condition wasn't met is a normal event, so it isn't counted.
        """
        if reason != "condition":
            self._refused[reason] += 1

    async def run(self, node: NodeInterface) -> None:
        """Poll health and take samples, until cancelled."""
        while True:
            await asyncio.sleep(POLL_INTERVAL)
            now, overview = instant(), await node.overview()
            self.poll(now, overview.reasons)
            if self._baseline is None or now.monotonic - self._baseline.at >= SAMPLE_EVERY:
                self.sample(now, overview, await node.vitals())

    def poll(self, now: Instant, reasons: tuple[str, ...]) -> None:
        """Add history records for what has happened since the previous poll.

        They cover a pause of this process, the number of members that joined just after startup,
        and health problems that have appeared or disappeared.
        """
        up = uptime()
        if self._polled_at is not None and up - self._polled_at - POLL_INTERVAL > PAUSE_THRESHOLD:
            away = f"{up - self._polled_at - POLL_INTERVAL:.0f}"
            _log.warning("paused", seconds=away)
            self.history.add(now.wall, "paused", detail=away)
        self._polled_at = up
        if self._early_joins and not self._in_join_window(now.monotonic):
            self.history.add(now.wall, "met", detail=str(len(self._early_joins)))
            self._early_joins.clear()
        named = by_kind(reasons)
        problems = named.keys() - {Problem.OFFLINE, Problem.STOPPING}
        # Skip `LOST`, because the history already has a record for each member that was lost.
        for word in sorted(problems - self._problems - {Problem.LOST}):
            self.history.add(now.wall, "trouble", word, detail=named[word])
        for word in sorted(self._problems - problems):
            self.history.add(now.wall, "trouble_over", word)
        self._problems = problems

    def sample(self, now: Instant, overview: Overview, vitals: Vitals) -> None:
        """Record the metrics and the rejected writes for the period since the previous sample."""
        before, current = self._baseline, _read_counters(now, overview, vitals)
        self._baseline = current
        if before is None:
            return
        seconds = current.at - before.at
        summed = Sample(
            writes=round((current.writes - before.writes) / seconds, 2),
            frames=round((current.frames - before.frames) / seconds, 2),
            commit=_p99(before.commits, current.commits),
            lag=_p99(before.lag, current.lag),
            members=overview.active,
            keys=overview.live,
        )
        self.history.add(now.wall, SAMPLE, detail=msgspec.json.encode(summed).decode())
        for reason, count in sorted(self._refused.items()):
            self.history.add(now.wall, "writes_refused", reason, detail=str(count))
        self._refused.clear()

    def _in_join_window(self, monotonic: float) -> bool:
        return self._began is not None and monotonic - self._began < JOIN_WINDOW


def uptime() -> float:
    """Return the seconds since boot, unaffected by changes to the system clock.

    On Linux, this includes the time during which the machine was suspended.
    """
    return time.clock_gettime(getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))


def _read_counters(now: Instant, overview: Overview, vitals: Vitals) -> _Baseline:
    stats = overview.stats
    return _Baseline(
        now.monotonic, stats.writes, stats.messages_received, vitals.commits, vitals.loop_lag
    )


def _p99(before: Distribution, after: Distribution) -> float | None:
    """Return the 99th percentile of the durations recorded between two snapshots of a histogram.

    The result is the upper bound of a bucket in milliseconds, or None if nothing was recorded.
    """
    counts = [new - old for old, new in zip(before.counts, after.counts, strict=True)]
    if not counts[-1]:
        return None
    bucket = next(bucket for bucket, count in enumerate(counts) if count >= 0.99 * counts[-1])
    # The last bucket has no upper bound, so report the highest bound for durations in it.
    return 1000 * after.bounds[min(bucket, len(after.bounds) - 1)]
