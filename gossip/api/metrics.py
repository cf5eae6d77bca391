"""Renders the node's metrics for `GET /metrics`, in the Prometheus text format.

This module keeps no counters of its own, but reads the values from the node and from this process
on each request. As Prometheus recommends, times are in seconds and memory sizes are in bytes.
"""

import socket
import sys
import time
import zlib
from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple, get_args

from django.conf import settings
from prometheus_client import GCCollector, ProcessCollector, generate_latest
from prometheus_client.core import (
    CollectorRegistry,
    CounterMetricFamily,
    GaugeMetricFamily,
    HistogramMetricFamily,
    InfoMetricFamily,
    Metric,
)

from gossip import __version__, services
from gossip.core.stats import COUNTERS, Encryption, MemberFilter, MemberView, Overview
from gossip.logs.stderr import STDERR
from gossip.services import Distribution, Vitals
from gossip.services.cluster import find_members

CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"
MAX_SILENT_SERIES = 100
"""The maximum number of suspected or lost members that each get their own time series."""
_SILENT = MemberFilter(statuses=("suspected", "lost"), limit=MAX_SILENT_SERIES)
# Count only active members, because the connection to an unresponsive member may stay open a while.
_CONNECTED = MemberFilter(statuses=("active",), linked=True)
_CRASH_WINDOW = 1800
"""The seconds for which a crash counts as recent. `GossipNodeRestarting` uses the same period."""
_MAX_STARTS = 100
"""How many of the node's latest starts are checked for crashes. This keeps a scrape cheap."""
_SERVER_COMMANDS = ("daphne.cli", "gossip.management.commands.rungossip")
"""The modules of the servers that never replace their own process, as gunicorn routinely does."""
_PROCESS = CollectorRegistry(auto_describe=False)
"""The standard metrics of this process."""
ProcessCollector(registry=_PROCESS)
GCCollector(registry=_PROCESS)


async def exposition(serving_since: float) -> bytes:
    """Return the metrics of the node, and of this process, which began at this Unix time."""
    silent, connected = await find_members(_SILENT), await find_members(_CONNECTED)
    overview, vitals = await services.aoverview(), await services.avitals()
    found = _Snapshot(overview, silent, connected, vitals, await _recent_crashes(), serving_since)
    return generate_latest(found) + generate_latest(_PROCESS)


class _Snapshot(NamedTuple):
    """A `prometheus_client` collector for the node's metrics.

    Collectors can't await, so the values that need async calls are fetched in advance.
    """

    overview: Overview
    silent: list[MemberView]
    connected: list[MemberView]
    vitals: Vitals
    crashes: int | None
    serving_since: float

    def collect(self) -> Iterator[Metric]:
        yield from _node_metrics(self.overview, self.silent, self.connected)
        yield from _counter_metrics(self.overview)
        yield from _subscription_metrics()
        yield from _runtime_metrics(self.vitals)
        yield from _restart_metrics(self.crashes, self.serving_since)


async def _recent_crashes() -> int | None:
    """Count the node's recent crashes, or return None while no worker can provide the history."""
    try:
        starts = await services.ahistory("started", limit=_MAX_STARTS)
    except services.Unavailable:
        return None
    # The record of a start has a detail only if the previous run didn't shut down cleanly.
    return sum(time.time() - each.at / 1000 < _CRASH_WINDOW for each in starts if each.detail)


def _node_metrics(
    overview: Overview, silent_members: list[MemberView], connected: list[MemberView]
) -> Iterator[Metric]:
    info = {"version": __version__, "node_id": overview.me.node_id, "region": overview.me.region}
    yield InfoMetricFamily("gossip_node", "The version, ID and region of this node.", info)
    by_status = {**overview.by_status, "absent": overview.absent}
    yield _gauge_by("status", "gossip_members", "Other members by status.", by_status)
    silent = GaugeMetricFamily(
        "gossip_member_silent_timestamp_seconds",
        "Unix time at which a suspected or lost member stopped responding.",
        labels=["member", "status"],
    )
    # Use a dict to remove duplicate labels. Two members may have the same name, but each series in
    # a Prometheus response must have a unique set of labels.
    since = {
        (view.record.called, view.status): view.silent_since / 1000
        for view in silent_members
        if view.silent_since is not None
    }
    for labels, seconds in since.items():
        silent.add_metric(labels, seconds)
    yield silent
    yield _gauge_by(
        "kind",
        "gossip_health_reason",
        "1 for each kind of problem that the health check currently reports.",
        dict.fromkeys(overview.problems, 1),
    )
    yield _gauge_by(
        "proof",
        "gossip_members_linked",
        "Active members connected to this node, by the key that they authenticated with.",
        Counter(view.proof or "none" for view in connected),
    )
    yield _gauge_by(
        "encryption",
        "gossip_members_by_encryption",
        "Active members connected to this node, by type of encryption: keys, tls or none.",
        {kind: sum(view.encryption == kind for view in connected) for kind in get_args(Encryption)},
    )
    for name, text, value in (
        ("gossip_ready", "1 while the node can serve requests.", services.ready().ready),
        (
            "gossip_admits_strangers",
            "1 if nodes on other machines can join without a cluster key.",
            settings.GOSSIP.admits_strangers,
        ),
        (
            "gossip_health_reasons",
            "Number of problems that the health check reports.",
            len(overview.reasons),
        ),
        ("gossip_keys", "Keys with a value.", overview.live),
        (
            "gossip_tombstones",
            "Tombstones (records of deleted keys) that the node keeps.",
            overview.total - overview.live,
        ),
        (
            "gossip_state_bytes",
            "Estimated memory of the entries and tombstones.",
            overview.state_bytes,
        ),
        (
            "gossip_max_state_bytes",
            "The storage quota for keys and values.",
            overview.max_state_bytes,
        ),
        (
            "gossip_quota_used_ratio",
            "Fraction of the storage quota in use. At 1 or above, writes that add data fail.",
            overview.quota_used,
        ),
        (
            "gossip_complete",
            "1 if the node has caught up, and no entries are missing because of the quota.",
            overview.complete,
        ),
        (
            "gossip_damaged_keys",
            "Keys whose database rows were corrupt, and that have no valid entry yet.",
            overview.damaged,
        ),
        ("gossip_links", "Open connections to other nodes.", overview.links),
        (
            "gossip_self_doubt",
            "Local health score, from 0 (best) to 8. Higher values extend the probe timeout.",
            overview.self_doubt,
        ),
        (
            "gossip_answer_timeout_seconds",
            "How long this node waits for a member to respond to a probe.",
            overview.answer_timeout,
        ),
        ("gossip_updates", "Updates applied since the start, local and remote.", overview.version),
        (
            "gossip_incarnation_timestamp_seconds",
            "The node's incarnation, a Unix time that increases each time the node starts.",
            overview.me.incarnation / 1000,
        ),
        (
            "gossip_last_round_timestamp_seconds",
            "Unix time of the last gossip round, or 0 before the first.",
            (overview.stats.last_gossip_time or 0) / 1000,
        ),
        (
            "gossip_last_update_timestamp_seconds",
            "Unix time of the last applied update, or 0 before the first.",
            overview.last_updated / 1000,
        ),
    ):
        yield GaugeMetricFamily(name, text, value)


def _counter_metrics(overview: Overview) -> Iterator[Metric]:
    counted = overview.stats
    for field, label in COUNTERS.items():
        name = field if field.startswith("gossip_") else f"gossip_{field}"
        yield CounterMetricFamily(name, f"{label.text}.", getattr(counted, field))
    yield CounterMetricFamily(
        "gossip_heartbeats_sent", "Heartbeats sent.", overview.heartbeats_sent
    )
    refused = CounterMetricFamily(
        "gossip_refused", "Input from other nodes that was rejected, by reason.", labels=["reason"]
    )
    for reason, count in sorted(counted.refused.items()):
        refused.add_metric([reason], count)
    yield refused


def _subscription_metrics() -> Iterator[Metric]:
    for name, subject, counts in (
        ("watchers", "changes of data or members", services.watch_counts()),
        ("listeners", "application messages", services.listener_counts()),
    ):
        metric, who = f"gossip_{name}", name.capitalize()
        text = f"{who}, which are clients subscribed to {subject}."
        yield GaugeMetricFamily(metric, text, counts.watching)
        text = f"{who} rejected because the node had too many."
        yield CounterMetricFamily(f"{metric}_refused", text, counts.refused)
        text = f"{who} disconnected for reading too slowly."
        yield CounterMetricFamily(f"{metric}_dropped", text, counts.dropped)


def _runtime_metrics(vitals: Vitals) -> Iterator[Metric]:
    yield CounterMetricFamily(
        "gossip_log_lines_dropped",
        "Log lines that this process dropped because its standard error wasn't being read.",
        STDERR.dropped,
    )
    yield CounterMetricFamily(
        "gossip_sends_refused", "Requests to send messages that were refused.", vitals.sends_refused
    )
    yield _histogram(
        "gossip_event_loop_lag_seconds",
        "How late the event loop ran the node's timers.",
        vitals.loop_lag,
    )
    yield _histogram(
        "gossip_journal_commit_seconds",
        "How long local writes took to reach the disk, for the oldest write of each commit.",
        vitals.commits,
    )
    for name, text, value in (
        (
            "gossip_journal_backlog",
            "Entries and members waiting to be saved to the database in the background.",
            vitals.backlog,
        ),
        (
            "gossip_journal_failing",
            "1 while the node can't write to its database.",
            vitals.journal_failing,
        ),
        (
            "gossip_writes_waiting",
            "Local writes that the node hasn't acknowledged yet.",
            vitals.writes_waiting,
        ),
        (
            "gossip_sends_waiting",
            "Requests to send messages that are waiting for a slow member.",
            vitals.sends_waiting,
        ),
        (
            "gossip_events_waiting",
            "Events, mostly received frames, that the node hasn't processed yet.",
            vitals.events_waiting,
        ),
        (
            "gossip_outbound_waiting_characters",
            "Characters queued for sending, on all connections together.",
            vitals.outbound_waiting,
        ),
        (
            "gossip_web_processes",
            "Other processes connected to the process that runs the node.",
            vitals.web_processes,
        ),
        (
            "gossip_standby_timestamp_seconds",
            "Unix time at which the current standby worker was found, or 0 if there is none.",
            (vitals.standby_since or 0) / 1000,
        ),
    ):
        yield GaugeMetricFamily(name, text, value)
    # Report the memory and CPU time of the process that runs the node. The standard `process_*`
    # metrics describe the process that serves this request, which may be a separate web server.
    if vitals.resident_memory is not None:
        yield GaugeMetricFamily(
            "gossip_worker_resident_memory_bytes",
            "Resident memory of the process that runs the node.",
            vitals.resident_memory,
        )
    if vitals.cpu_seconds is not None:
        yield CounterMetricFamily(
            "gossip_worker_cpu_seconds",
            "CPU time of the process that runs the node, since it started to run the node.",
            vitals.cpu_seconds,
        )
    if vitals.worker:
        info = {"process": vitals.worker}
        yield InfoMetricFamily("gossip_worker", "The process that runs the node.", info)


def _restart_metrics(crashes: int | None, serving_since: float) -> Iterator[Metric]:
    text = "Starts of the node in the last 30 minutes that didn't follow a clean shutdown."
    yield GaugeMetricFamily("gossip_recent_crashes", text, crashes)
    text = "Unix time at which this Daphne or rungossip process began to serve requests."
    started = GaugeMetricFamily("gossip_server_start_timestamp_seconds", text, labels=["server"])
    if any(module in sys.modules for module in _SERVER_COMMANDS):
        # The label must survive a restart, but differ between the processes behind one proxy. The
        # checksum distinguishes those whose address appears only on the command line.
        command = zlib.crc32(ascii(sys.argv[1:]).encode())
        server = f"{socket.gethostname()}:{settings.GOSSIP.port}/{command:08x}"
        started.add_metric([server], serving_since)
    yield started


def _gauge_by(label: str, name: str, text: str, values: Mapping[Any, int]) -> Metric:
    """Return a gauge that has one series for each value of `label`."""
    gauge = GaugeMetricFamily(name, text, labels=[label])
    for key, value in sorted(values.items()):
        gauge.add_metric([key], value)
    return gauge


def _histogram(name: str, text: str, observed: Distribution) -> Metric:
    bounds = [*map(str, observed.bounds), "+Inf"]
    buckets = list(zip(bounds, observed.counts, strict=True))
    return HistogramMetricFamily(name, text, buckets=buckets, sum_value=observed.sum)
