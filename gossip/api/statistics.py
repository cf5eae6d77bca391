"""Declares the node's statistics for `/metrics`, `/gossip/stats`, OpenAPI and the status page.

To add one, follow "Add a statistic" in `docs/internals/recipes.md`.
"""

from dataclasses import dataclass
from typing import Any, Final, Literal

from django.conf import settings
from msgspec.structs import asdict

from gossip import services
from gossip.core.stats import Overview
from gossip.logs.stderr import STDERR

Group = Literal[
    "Data", "Connections", "Failure detection", "Gossip", "Anti-entropy", "User messages"
]
"""The titles of the tables of statistics on the status page and in the admin, in their order."""


@dataclass(frozen=True)
class Statistic:
    """The declaration of a statistic. Use one of the subclasses."""

    text: str
    """The description, without a final period. Its first sentence is the label on the page."""
    group: Group | None = None
    """The table that shows the statistic on the page. A group also adds it to `/gossip/stats`."""
    source: str = ""
    """The field that has the value, if the field's name isn't the name of the statistic."""
    metric: str = ""
    """The name of the metric without its suffix, if it isn't `gossip_` and the statistic's name."""


class Counter(Statistic):
    """A total since the process started. Its metric ends with `_total`."""


class CounterByReason(Statistic):
    """A dictionary of totals. Its metric has a series for each `reason`. It can't have a group."""


class Gauge(Statistic):
    """A number that can go up and down. If it has a group, it must be a non-negative integer."""


class Duration(Statistic):
    """A gauge in seconds. Its metric ends with `_seconds`. JSON and the page use milliseconds."""


class Timestamp(Statistic):
    """A Unix time in milliseconds, or None. It can't have a group.

    Its metric is in seconds and ends with `_timestamp_seconds`, and JSON uses ISO 8601.
    """


class Histogram(Statistic):
    """A `Distribution` of durations. Its metric ends with `_seconds`. It can't have a group."""


STATISTICS: Final = {
    "ready": Gauge("1 while the node can serve requests"),
    "admits_strangers": Gauge("1 if nodes on other machines can join without a cluster key"),
    "health_reasons": Gauge("Number of problems that the health check reports"),
    "keys": Gauge("The number of keys, not counting deleted ones", source="live"),
    "tombstones": Gauge("Tombstones (records of deleted keys) that the node keeps"),
    "state_bytes": Gauge(
        "The estimated size of the data in memory. It includes deleted keys, which have a separate"
        " allowance, so use the metric `gossip_quota_used_ratio` to see how full the quota is"
    ),
    "max_state_bytes": Gauge("The effective storage quota for keys and values, in bytes"),
    "quota_used_ratio": Gauge(
        "Fraction of the storage quota in use. At 1 or above, writes that add data fail",
        source="quota_used",
    ),
    "complete": Gauge(
        "1 if the node has caught up, and no entries are missing because of the quota"
    ),
    "damaged_keys": Gauge(
        "Keys whose database rows were corrupt, and that have no valid entry yet", source="damaged"
    ),
    "links": Gauge("Open connections to other nodes", "Connections"),
    "self_doubt": Gauge(
        "Local health score, 0 (best) to 8. It rises when this node itself seems to be slow. A"
        " higher score extends the probe timeout, so the node waits longer to suspect a member",
        "Failure detection",
    ),
    "answer_timeout": Duration(
        "Probe timeout. This is how long a member currently has to answer a health check",
        "Failure detection",
    ),
    "updates": Gauge("Updates applied since the start, local and remote", source="version"),
    "incarnation": Timestamp(
        "The node's incarnation, a Unix time that increases each time the node starts"
    ),
    "last_gossip_time": Timestamp(
        "When the last gossip round ran, or `null` (0 in the metric) before the first one",
        metric="gossip_last_round",
    ),
    "last_update": Timestamp(
        "Unix time of the last applied update, or 0 before the first", source="last_updated"
    ),
    "messages_sent": Counter("Frames sent to other nodes", "Gossip"),
    "messages_received": Counter("Valid frames received", "Gossip"),
    "gossip_rounds": Counter(
        "Gossip rounds. In each round, the node compares its data with some of its peers",
        "Anti-entropy",
        metric="gossip_rounds",
    ),
    "entries_applied": Counter("New updates from peers", "Data"),
    "entries_stale": Counter("Known or outdated updates from peers", "Data"),
    "duplicates": Counter("Duplicate protocol messages received", "Gossip"),
    "forwarded": Counter("Updates forwarded, counted per peer", "Gossip"),
    "writes": Counter("Local writes and deletes acknowledged", "Data"),
    "writes_refused": Counter("Local writes and deletes refused", "Data"),
    "pulls": Counter("Syncs started because a peer's data or members differed", "Anti-entropy"),
    "pages_served": Counter("Pages of entries sent to peers", "Anti-entropy"),
    "tombstones_dropped": Counter("Old records of deleted keys dropped", "Anti-entropy"),
    "refutations": Counter(
        "Suspicions of this node refuted. This counts each time that the node corrected a report"
        " that it was down, or another error in its own membership entry",
        "Failure detection",
    ),
    "probes_failed": Counter(
        "Failed probes. This health check fails if a member answers no direct or indirect ping",
        "Failure detection",
    ),
    "posts_sent": Counter("Messages, queries and replies sent by local clients", "User messages"),
    "posts_delivered": Counter(
        "Messages delivered on this node, including its own", "User messages"
    ),
    "posts_forwarded": Counter(
        "Application message frames forwarded, counted per connection", "User messages"
    ),
    "gaps": Counter("Possible losses of application messages", "User messages"),
    "links_opened": Counter("Connections opened", "Connections"),
    "links_closed": Counter("Connections closed", "Connections"),
    "dials": Counter("Attempts to connect", "Connections"),
    "dials_failed": Counter("Failed attempts to connect", "Connections"),
    "heartbeats_sent": Counter("Heartbeats sent"),
    "refused": CounterByReason("Input from other nodes that was rejected, by reason"),
    "watchers": Gauge("Clients watching for changes to data or members", "Data"),
    "watchers_refused": Counter(
        "Clients that tried to watch and were rejected, usually because the node had too many"
    ),
    "watchers_dropped": Counter("Watching clients disconnected for reading too slowly"),
    "listeners": Gauge("Listeners, which are clients subscribed to application messages"),
    "listeners_refused": Counter("Listeners rejected because the node had too many"),
    "listeners_dropped": Counter("Listeners disconnected for reading too slowly"),
    "log_lines_dropped": Counter(
        "Log lines that this process dropped because its standard error wasn't being read"
    ),
    "sends_refused": Counter("Requests to send messages that were refused"),
    "event_loop_lag": Histogram("How late the event loop ran the node's timers", source="loop_lag"),
    "journal_commit": Histogram(
        "How long local writes took to reach the disk, for the oldest write of each commit",
        source="commits",
    ),
    "journal_backlog": Gauge(
        "Entries and members waiting to be saved to the database in the background",
        source="backlog",
    ),
    "journal_failing": Gauge("1 while the node can't write to its database"),
    "writes_waiting": Gauge("Local writes that the node hasn't acknowledged yet"),
    "sends_waiting": Gauge("Requests to send messages that are waiting for a slow member"),
    "events_waiting": Gauge("Events, mostly received frames, that the node hasn't processed yet"),
    "outbound_waiting_characters": Gauge(
        "Characters queued for sending, on all connections together", source="outbound_waiting"
    ),
    "web_processes": Gauge("Other processes connected to the process that runs the node"),
    "standby": Timestamp(
        "Unix time at which the current standby worker was found, or 0 if there is none",
        source="standby_since",
    ),
    # Report the memory and CPU time of the process that runs the node. The standard `process_*`
    # metrics describe the process that serves the request, which may be a separate web server.
    "worker_resident_memory_bytes": Gauge(
        "Resident memory of the process that runs the node", source="resident_memory"
    ),
    "worker_cpu_seconds": Counter(
        "CPU time of the process that runs the node, since it started to run the node",
        source="cpu_seconds",
    ),
}
"""The statistics by name, in the order of `/metrics`.

The name `self_doubt` gives the metric `gossip_self_doubt` and the JSON field `selfDoubt`.
"""

_FIRST_IN_JSON: Final = (
    *("messages_sent", "messages_received", "gossip_rounds", "last_gossip_time", "self_doubt"),
    *("answer_timeout", "keys", "links", "watchers", "watchers_refused", "watchers_dropped"),
    *("refused", "state_bytes", "max_state_bytes"),
)
"""The statistics that come first in `/gossip/stats`, whether or not they have a group."""

ON_PAGE: Final = {name: statistic for name, statistic in STATISTICS.items() if statistic.group}
"""The statistics that the status page and the admin show."""
IN_JSON: Final = tuple(dict.fromkeys((*_FIRST_IN_JSON, *ON_PAGE)))
"""The statistics that `/gossip/stats` reports after its three counts of members, in its order."""


def read(overview: Overview, vitals: services.Vitals | None = None) -> dict[str, Any]:
    """Return the values of the statistics by name.

    The result has every field of `Overview`, `Stats` and `Vitals`. Only a value that isn't such a
    field needs a line here.

    Only `/metrics` passes `vitals`, because fetching them can take another call to the worker. A
    statistic that comes from `Vitals` therefore can't have a group.
    """
    values = asdict(overview) | asdict(overview.stats) | (asdict(vitals) if vitals else {})
    values |= {name: values[it.source] for name, it in STATISTICS.items() if it.source in values}
    for who, it in ("watchers", services.watch_counts()), ("listeners", services.listener_counts()):
        values |= {who: it.watching, f"{who}_refused": it.refused, f"{who}_dropped": it.dropped}
    return values | {
        "ready": services.ready().ready,
        "admits_strangers": settings.GOSSIP.admits_strangers,
        "health_reasons": len(overview.reasons),
        "tombstones": overview.total - overview.live,
        "incarnation": overview.me.incarnation,
        "refused": dict(sorted(overview.stats.refused.items())),
        "log_lines_dropped": STDERR.dropped,
    }


def camel_case(name: str) -> str:
    """Convert the name of a statistic to the name of its JSON field."""
    first, *others = name.split("_")
    return first + "".join(map(str.capitalize, others))
