"""Records the history of a node, so that an operator learns in the morning what happened at night.

Theory of operation. The history has the notices of the node, its starts and its stops. Every few
seconds the recorder polls health, and records each reason that appeared or disappeared. A poll
that comes late shows that the process was paused. Once a minute, the recorder adds a sample for the
charts and the number of refused writes.
"""

import asyncio
import time
from collections import Counter
from typing import Final, NamedTuple

import msgspec

from gossip.core.effects import Notice, NoticeKind
from gossip.core.events import Instant
from gossip.core.health import Problem, by_kind
from gossip.core.stats import Overview
from gossip.runtime.history import SAMPLE, History, Sample
from gossip.runtime.instruments import Distribution, Vitals
from gossip.runtime.ports import NodePort
from gossip.runtime.timers import instant
from gossip.utils.log import get_logger

POLL_INTERVAL: Final = 5.0
"""Seconds between two polls of health."""
SAMPLE_EVERY: Final = 60.0
"""Seconds that a sample sums up."""
PAUSED: Final = 5.0
"""A poll that is this many seconds late shows that the process was paused. No load delays it so
much."""
JOIN_WINDOW: Final = 10.0
"""Seconds after a start in which members that join get no record of their own. One record counts
them all."""
NOTICES_PER_HOUR: Final = 500
"""Notices of one kind that are recorded in an hour, so that a flood of strangers does not push out
what else happened.
"""
TAG_CHANGES_PER_HOUR: Final = 50
"""The same for changes of tags, which a healthy cluster may have every second for weeks."""
_log = get_logger()
_LOG_ONLY: Final = {NoticeKind.BOOTSTRAP_SILENT, NoticeKind.OWN_URL, NoticeKind.INPUT_REFUSED}
"""Notices that are not recorded, because health or the counters show what they are about."""


class _Baseline(NamedTuple):
    """The counters at the beginning of a sample."""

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
        detail = "" if last == "stopped" else "the time before, it ended without a stop"
        if detail:
            _log.warning("was_not_stopped", detail=detail)
        self.history.add(now.wall, "started", software, detail=detail)

    def end(self) -> None:
        """Record that the node stops gracefully."""
        self.history.add(instant().wall, "stopped")

    def on_notice(self, notice: Notice) -> None:
        """Record a notice of the node."""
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
        """Count a refused local write, unless its condition did not hold: that is no fault."""
        if reason != "condition":
            self._refused[reason] += 1

    async def run(self, port: NodePort) -> None:
        """Poll health and take samples, until cancelled."""
        while True:
            await asyncio.sleep(POLL_INTERVAL)
            now, overview = instant(), await port.overview()
            self.poll(now, overview.reasons)
            if self._baseline is None or now.monotonic - self._baseline.at >= SAMPLE_EVERY:
                self.sample(now, overview, await port.vitals())

    def poll(self, now: Instant, reasons: tuple[str, ...]) -> None:
        """Record what has changed since the last poll."""
        up = uptime()
        if self._polled_at is not None and up - self._polled_at - POLL_INTERVAL > PAUSED:
            away = f"{up - self._polled_at - POLL_INTERVAL:.0f}"
            _log.warning("paused", seconds=away)
            self.history.add(now.wall, "paused", detail=away)
        self._polled_at = up
        if self._early_joins and not self._in_join_window(now.monotonic):
            self.history.add(now.wall, "met", detail=str(len(self._early_joins)))
            self._early_joins.clear()
        named = by_kind(reasons)
        problems = named.keys() - {Problem.OFFLINE, Problem.STOPPING}
        # The history names each lost member as it is lost.
        for word in sorted(problems - self._problems - {Problem.LOST}):
            self.history.add(now.wall, "trouble", word, detail=named[word])
        for word in sorted(self._problems - problems):
            self.history.add(now.wall, "trouble_over", word)
        self._problems = problems

    def sample(self, now: Instant, overview: Overview, vitals: Vitals) -> None:
        """Sum up the time since the last sample."""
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
    """Return the seconds since the machine started, asleep or not. Nobody can set this clock."""
    return time.clock_gettime(getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))


def _read_counters(now: Instant, overview: Overview, vitals: Vitals) -> _Baseline:
    stats = overview.stats
    return _Baseline(
        now.monotonic, stats.writes, stats.messages_received, vitals.commits, vitals.loop_lag
    )


def _p99(before: Distribution, after: Distribution) -> float | None:
    """Return the bound that 99 % of the durations in between do not exceed, in milliseconds."""
    counts = [new - old for old, new in zip(before.counts, after.counts, strict=True)]
    if not counts[-1]:
        return None
    bucket = next(bucket for bucket, count in enumerate(counts) if count >= 0.99 * counts[-1])
    # Durations above the last bound are not known more exactly.
    return 1000 * after.bounds[min(bucket, len(after.bounds) - 1)]
