"""Measures a simulated cluster's startup, idle traffic, replication and failure detection.

This runs the real core in virtual time, so that an operator can see these figures before building
the cluster. The same `StudyPlan`, which includes the seed, always gives the same figures.
"""

import re
import statistics
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from math import ceil, inf
from typing import Any

import msgspec

from gossip.core.machine.effects import NoticeKind
from gossip.sim.cluster import Cluster
from gossip.sim.conditions import Conditions
from gossip.sim.host import Host
from gossip.sim.invariants import InvariantBroken
from gossip.sim.network import End

HEADERS = 60
"""Bytes of TCP, IP and WebSocket headers that are counted for each frame."""
_JOINS = 50.0
"""The minimum number of nodes to start per second.

A large cluster uses a higher rate, so that all its nodes start within `_STARTED` seconds.
"""
_STARTED = 2.0
"""The maximum number of seconds between starting the first node and starting the last."""
_FORM_TIMEOUT = 300.0
_SETTLE = 20.0
"""The minimum wait in seconds between startup or churn and the next measurement.

It is also a margin that is added to the configured timeouts when the study waits for killed members
to be marked as lost.
"""
_LULL = 10.0
"""The length in seconds of each traffic sample, while waiting for startup traffic to subside."""
_FALLS = 0.8
"""Traffic counts as falling if a sample has less than this fraction of the previous one's bytes.
Smaller drops happen by chance in small clusters.
"""
_REST_TIMEOUT = 300.0
_AWAY = 10.0
"""Seconds until a crashed node comes back."""
_WRITERS = 5
"""The maximum number of nodes that take turns to write."""
_BETWEEN_WRITES = 0.1
_SPREAD_TIMEOUT = 30.0
_DETECTION_TIMEOUT = 120.0
WRITE_POLL_INTERVAL = 0.005
"""Seconds between checks of which nodes have a write. This limits the precision of the results."""
LIST_POLL_INTERVAL = 0.05
"""Seconds between checks of which nodes still list a killed node as active."""

ProgressCallback = Callable[[str], None]


class StudyPlan(msgspec.Struct, frozen=True, kw_only=True):
    """What to simulate. Times are seconds."""

    nodes: int = 100
    seed: int = 1
    conditions: Conditions = Conditions()
    settings: dict[str, Any] = {}
    """Configuration for every node, as a mapping of `Config` field names to values."""
    quiet: float = 60.0
    """How long to measure the traffic of the idle cluster."""
    churn: float = 0.0
    """Nodes to kill per minute during the idle measurement. Each restarts ten seconds later. A
    kill is skipped if it would leave fewer than two nodes running.
    """
    writes: int = 100
    """The number of writes. They are sent at about ten per second, to up to five nodes in turn."""
    kills: int = 6
    """The number of nodes to kill.

    The kills alternate between a process crash and a power failure, which sends no TCP reset.
    """


class Study(msgspec.Struct, kw_only=True):
    """The results of a study. Times are seconds of virtual time."""

    nodes: int
    formed: float | None = None
    """The time from the last node's start until all member lists were complete, or None if that
    took too long.
    """
    settled: float | None = None
    """The time from the cluster's formation until its traffic stopped falling, or None if it was
    still falling after five minutes.
    """
    links: list[int] = []
    """The number of connections of each node in the idle cluster."""
    crashes: int = 0
    """The number of node crashes during the idle measurement (see `StudyPlan.churn`)."""
    frames: float = 0.0
    """Frames that a running node sends per second while idle."""
    bytes: float = 0.0
    """Bytes that a running node sends per second while idle, including headers."""
    arrivals: list[list[float]] = []
    """One sorted list per write, with the seconds that the write took to reach each node."""
    everywhere: list[float | None] = []
    """For each write, the time until it arrived at the last node; None if that took too long."""
    hops: Counter[int] = msgspec.field(default_factory=Counter)
    """A histogram of the number of hops that writes took to first reach each node.

    Only writes that reached all nodes are counted. The writer itself counts as 0 hops.
    """
    copies: float = 0.0
    """The average number of times that each node received each write."""
    noticed: list[float] = []
    """Seconds that each surviving node took to stop listing a killed process as active."""
    hosts_noticed: list[float] = []
    """Seconds that each surviving node took to detect that another host had lost power."""
    missed: int = 0
    """The number of times that a node didn't detect a killed process within two minutes."""
    hosts_missed: int = 0
    """The number of times that a node didn't detect a host's power failure within two minutes."""
    suspected: int = 0
    """The number of times that any node suspected a member that was running."""
    removed: int = 0
    """The number of times that any node marked a running member as lost. The final wait, in
    `_until_gone`, isn't counted."""
    gone: list[float] = []
    """The seconds from a node being killed until a peer marked it as lost, for each such pair."""

    @property
    def coverage(self) -> list[float]:
        """The times from each write to its arrival at each node."""
        return [taken for arrivals in self.arrivals for taken in arrivals]

    def reached(self, share: float) -> float | None:
        """Return the median time until the fraction `share` of the nodes had received a write.

        Returns None if most writes never reached that fraction. The study must include at least one
        write.
        """
        place = ceil(share * self.nodes) - 1
        median = statistics.median_low(
            arrivals[place] if place < len(arrivals) else inf for arrivals in self.arrivals
        )
        return None if median == inf else median


class _Spreading(msgspec.Struct):
    """A write that has not reached all nodes yet."""

    key: str
    began: float
    lacking: list[Host]
    arrivals: list[float]
    away: dict[str, int]
    """Maps each node that has received the write to the number of hops that the write took."""


_written = re.compile(rb'"(study/\d+)"').findall


def study(plan: StudyPlan, progress: ProgressCallback) -> Study:
    """Run a study, and call `progress` with a line of text at each step."""
    return _Run(plan, progress).run()


class _Run:
    def __init__(self, plan: StudyPlan, progress: ProgressCallback) -> None:
        self._plan = plan
        self._progress = progress
        self._cluster = Cluster(
            plan.seed,
            plan.nodes,
            conditions=plan.conditions,
            settings=plan.settings,
            bootstraps=min(3, plan.nodes),
            keep_notices=(NoticeKind.PEER_SUSPECTED, NoticeKind.PEER_REMOVED),
        )
        self._rng = self._cluster.world.rng
        self._study = Study(nodes=plan.nodes)
        self._seen_notices = 0
        self._ran = 0.0
        """The total running time of all nodes during the idle measurement, in seconds."""

    def run(self) -> Study:
        self._form()
        self._watch()
        self._write()
        self._kill()
        return self._study

    # The phases of a study: startup, idle traffic, writes and node failures

    def _form(self) -> None:
        cluster, plan = self._cluster, self._plan
        apart = min(1 / _JOINS, _STARTED / plan.nodes)
        for number, name in enumerate(cluster.hosts, 1):
            cluster.start(name, apart=apart)
            if number % 100 == 0:
                self._progress(f"{number} of {plan.nodes} nodes started")
        try:
            self._study.formed = cluster.wait_for(self._all_listed, within=_FORM_TIMEOUT, every=0.1)
            self._progress(f"every node lists all others after {self._study.formed:.1f} s")
        except InvariantBroken:
            self._progress(f"some member lists are incomplete after {_FORM_TIMEOUT:.0f} s")
        self._settle()
        self._count_notices()
        held = cluster.links_of_each()
        self._study.links = [held[name] for name in cluster.hosts]

    def _settle(self) -> None:
        """Wait for the startup traffic to subside. Under heavy packet loss, this takes longer."""
        cluster, began = self._cluster, self._cluster.now
        before = inf
        while cluster.now - began < _REST_TIMEOUT:
            _, sent = self._sent_in(_LULL)
            if sent >= _FALLS * before and cluster.now - began >= _SETTLE:
                self._study.settled = cluster.now - began
                self._progress(f"traffic settled {self._study.settled:.0f} s later")
                return
            before = sent
        self._progress(f"traffic is still decreasing after {_REST_TIMEOUT:.0f} s")

    def _sent_in(self, seconds: float) -> tuple[int, int]:
        """Run for `seconds`, and return the total frames and bytes sent, including headers."""
        traffic = self._cluster.world.network.traffic
        frames, sent = traffic.frames, traffic.bytes
        self._cluster.run(seconds)
        frames = traffic.frames - frames
        return frames, traffic.bytes - sent + HEADERS * frames

    def _all_listed(self) -> bool:
        return all(host.node.listed >= self._plan.nodes - 1 for host in self._cluster.up)

    def _watch(self) -> None:
        cluster, plan, study = self._cluster, self._plan, self._study
        self._ran = plan.nodes * plan.quiet
        if plan.churn:
            end = cluster.now + plan.quiet
            cluster.world.scheduler.after(30 / plan.churn, self._crash, end)
        frames, sent = self._sent_in(plan.quiet)
        each = max(self._ran, 1e-9)
        study.frames, study.bytes = frames / each, sent / each
        if plan.churn:
            cluster.run(_AWAY + _SETTLE)
        self._count_notices()
        self._progress(f"idle traffic: {study.bytes:.0f} bytes/s from each node")

    def _crash(self, end: float) -> None:
        """Kill a random node, and schedule its restart and the next crash.

        The kill is skipped if it would leave fewer than two nodes. Crashes stop at the time `end`.
        """
        cluster = self._cluster
        if cluster.now >= end:
            return
        scheduler, up = cluster.world.scheduler, cluster.up
        scheduler.after(60 / self._plan.churn, self._crash, end)
        if len(up) <= 2:
            return
        self._count_notices()
        victim = self._rng.choice(up)
        victim.kill(dark=False)
        self._study.crashes += 1
        self._ran -= min(_AWAY, end - cluster.now)
        scheduler.after(_AWAY, self._return, victim)

    def _return(self, host: Host) -> None:
        self._count_notices()
        host.start()

    def _write(self) -> None:
        cluster, plan = self._cluster, self._plan
        writers = self._rng.sample(cluster.up, min(_WRITERS, len(cluster.up)))
        spreading: dict[bytes, _Spreading] = {}
        with self._tracing(spreading):
            for number in range(plan.writes):
                writer, key = writers[number % len(writers)], f"study/{number}"
                write = _Spreading(key, cluster.now, list(cluster.up), [], {writer.name: 0})
                spreading[key.encode()] = write
                self._study.arrivals.append(write.arrivals)
                cluster.write(writer.name, key, b"true")
                due = cluster.now + _BETWEEN_WRITES
                while cluster.now < due:
                    self._poll_arrivals(spreading)
            last = cluster.now
            while spreading and cluster.now - last < _SPREAD_TIMEOUT:
                self._poll_arrivals(spreading)
            cluster.run(0.5)
        self._study.everywhere += [None] * len(spreading)
        self._study.copies /= max(1, plan.writes * len(cluster.up))
        done = [time for time in self._study.everywhere if time is not None]
        if done:
            self._progress(
                f"{len(done)} of {plan.writes} writes reached all nodes within {max(done):.3f} s"
            )
        self._count_notices()

    def _poll_arrivals(self, spreading: dict[bytes, _Spreading]) -> None:
        """Run for one polling interval, record new arrivals, and stop tracking finished writes."""
        cluster, study = self._cluster, self._study
        cluster.run(WRITE_POLL_INTERVAL)
        for name, write in list(spreading.items()):
            taken = cluster.now - write.began
            still = [host for host in write.lacking if cluster.get(host.name, write.key) is None]
            write.arrivals += [taken] * (len(write.lacking) - len(still))
            write.lacking = still
            if not still:
                study.everywhere.append(taken)
                study.hops.update(write.away.values())
                del spreading[name]

    @contextmanager
    def _tracing(self, spreading: dict[bytes, _Spreading]) -> Iterator[None]:
        """Within the block, count each copy of a study's write that the network delivers.

        For the writes in `spreading`, also record how many hops the first copy took to each node.
        """
        network, study = self._cluster.world.network, self._study

        def arrived(end: End, frame: bytes) -> None:
            for key in _written(frame):
                study.copies += 1
                if key in spreading:
                    away = spreading[key].away
                    away.setdefault(end.owner.name, away.get(end.peer.owner.name, 0) + 1)

        network.arrived = arrived
        try:
            yield
        finally:
            network.arrived = None

    def _kill(self) -> None:
        ended: dict[str, float] = {}
        for number in range(self._plan.kills):
            dark = number % 2 == 1
            victim = self._rng.choice(self._cluster.up)
            self._count_notices()
            victim.kill(dark=dark)
            ended[victim.name] = self._cluster.now
            times, missed = self._until_noticed(victim.name)
            if dark:
                self._study.hosts_noticed += times
                self._study.hosts_missed += missed
            else:
                self._study.noticed += times
                self._study.missed += missed
            self._progress(
                f"{len(times)} nodes detected the failure of a {'host' if dark else 'process'}"
            )
        self._count_notices()
        if ended:
            self._until_gone(ended)

    def _until_gone(self, ended: dict[str, float]) -> None:
        """Allow time for the nodes to mark the killed members as lost, and record when they did.

        `ended` has the time at which each member was killed.
        """
        cluster, up = self._cluster, self._cluster.up
        config = up[0].config
        due = cluster.now + config.cleanup_timeout + config.suspicion_timeout + _SETTLE
        while cluster.now < due and any(
            host.node.status_of(name) is not None for host in up for name in ended
        ):
            cluster.run(1.0)
        self._study.gone = [
            noticed.time - ended[noticed.notice.subject]
            for noticed in cluster.world.notices
            if noticed.notice.kind is NoticeKind.PEER_REMOVED and noticed.notice.subject in ended
        ]

    def _until_noticed(self, name: str) -> tuple[list[float], int]:
        """Return how long each node took to detect this member's failure, and how many didn't."""
        cluster = self._cluster
        began, unaware, times = cluster.now, list(cluster.up), list[float]()
        while unaware and cluster.now - began < _DETECTION_TIMEOUT:
            cluster.run(LIST_POLL_INTERVAL)
            still = [host for host in unaware if host.node.status_of(name) == "active"]
            times += [cluster.now - began] * (len(unaware) - len(still))
            unaware = still
        return times, len(unaware)

    def _count_notices(self) -> None:
        """Count the new suspicions and removals of running nodes.

        Call this before killing or restarting a node, because it uses the current set of running
        nodes.
        """
        notices = self._cluster.world.notices
        up = {host.name for host in self._cluster.up}
        for noticed in notices[self._seen_notices :]:
            if noticed.notice.subject in up:
                self._study.suspected += noticed.notice.kind is NoticeKind.PEER_SUSPECTED
                self._study.removed += noticed.notice.kind is NoticeKind.PEER_REMOVED
        self._seen_notices = len(notices)
