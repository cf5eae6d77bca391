"""Renders the node's metrics for `GET /metrics`, in the Prometheus text format.

This module keeps no counters of its own, but reads the values from the node and from this process
on each request. As Prometheus recommends, times are in seconds and memory sizes are in bytes.

Most metrics are declared in `gossip.api.statistics`. This module adds those about members, health
problems and processes, which no other interface reports in the same form.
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
from gossip.api import statistics
from gossip.core.stats import Encryption, MemberFilter, MemberView, Overview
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
    crashes, values = await _recent_crashes(), statistics.read(overview, vitals)
    metrics = [
        *_node_metrics(overview, silent, connected),
        *_declared_metrics(values),
        *_process_metrics(vitals.worker, crashes, serving_since),
    ]
    return generate_latest(_Snapshot(metrics)) + generate_latest(_PROCESS)


class _Snapshot(NamedTuple):
    """A `prometheus_client` collector. It can't await, so it holds finished metrics."""

    metrics: list[Metric]

    def collect(self) -> list[Metric]:
        return self.metrics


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


def _declared_metrics(values: dict[str, Any]) -> Iterator[Metric]:
    for key, statistic in statistics.STATISTICS.items():
        name, text, value = statistic.metric or f"gossip_{key}", f"{statistic.text}.", values[key]
        # A gauge or counter that the node can't measure is None, and has no metric.
        match statistic:
            case statistics.Gauge() if value is not None:
                yield GaugeMetricFamily(name, text, value)
            case statistics.Counter() if value is not None:
                yield CounterMetricFamily(name, text, value)
            case statistics.Duration():
                yield GaugeMetricFamily(f"{name}_seconds", text, value)
            case statistics.Timestamp():
                yield GaugeMetricFamily(f"{name}_timestamp_seconds", text, (value or 0) / 1000)
            case statistics.Histogram():
                buckets = list(zip([*map(str, value.bounds), "+Inf"], value.counts, strict=True))
                yield HistogramMetricFamily(f"{name}_seconds", text, buckets, value.sum)
            case statistics.CounterByReason():
                counter = CounterMetricFamily(name, text, labels=["reason"])
                for reason, count in value.items():
                    counter.add_metric([reason], count)
                yield counter


def _process_metrics(worker: str, crashes: int | None, serving_since: float) -> Iterator[Metric]:
    if worker:
        info = {"process": worker}
        yield InfoMetricFamily("gossip_worker", "The process that runs the node.", info)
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
