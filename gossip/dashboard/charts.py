"""The graphics of the status page: summaries of the time series, and the topology diagram."""

from itertools import combinations
from math import cos, pi, sin
from typing import Final, NamedTuple

import msgspec

from gossip.core.members.record import PeerRecord
from gossip.core.peering.overlay import TOPOLOGY_MAX_LINKS
from gossip.core.stats import MemberView
from gossip.dashboard.rows import display_name
from gossip.services import Record, Sample

TABLE_MINUTES: Final = 180
"""The number of recent minutes in the statistics table. The charts cover a longer period."""
MAX_LABELS: Final = 16
"""The maximum number of nodes that the diagram labels. With more, names appear only on hover."""
RADIUS: Final = 100


class Series(NamedTuple):
    field: str
    """The name of the `Sample` field that has this series' values."""
    label: str
    unit: str = ""


SERIES: Final = (
    Series("writes", "Local writes", "/s"),
    Series("frames", "Frames received", "/s"),
    Series("commit", "Commit time (p99)", "ms"),
    Series("lag", "Event loop lag (p99)", "ms"),
    Series("members", "Other members"),
    Series("keys", "Entries"),
)


class Figure(NamedTuple):
    """The latest, minimum and maximum values of a time series, formatted for display."""

    series: Series
    last: str
    least: str
    most: str


def figures(samples: list[Record]) -> list[Figure]:
    """Return the latest, minimum and maximum of each series. `samples` must be newest first."""
    read = [msgspec.json.decode(record.detail, type=Sample) for record in samples]
    return [
        _figure(series, [getattr(sample, series.field) for sample in read]) for series in SERIES
    ]


def _figure(series: Series, values: list[float | None]) -> Figure:
    known = [value for value in values if value is not None]
    last = values[0] if values else None
    return Figure(
        series, _shown(last), _shown(min(known, default=None)), _shown(max(known, default=None))
    )


def _shown(value: float | None) -> str:
    return "–" if value is None else f"{value:,.10g}"


class Dot(NamedTuple):
    """A node in the topology diagram."""

    name: str
    status: str
    x: int
    y: int
    anchor: str
    """The SVG `text-anchor` attribute of the node's label."""


class TopologyEdge(NamedTuple):
    x1: int
    y1: int
    x2: int
    y2: int
    missing: bool


class Picture(NamedTuple):
    """The topology diagram, which shows the nodes and the connections between them."""

    dots: list[Dot]
    lines: list[TopologyEdge]
    gaps: list[str]
    """One text such as "web-1 and web-2" for each pair of nodes whose connection is missing."""
    labelled: bool


def picture(me: PeerRecord, all_members: list[MemberView]) -> Picture | None:
    """Return the topology diagram, or None if there are no other members or too many to draw."""
    others = [view for view in all_members if view.status != "inactive"]
    if not 0 < len(others) < TOPOLOGY_MAX_LINKS:
        return None
    # Draw no connections for a suspected or lost member. Its sockets may still be open, and the
    # list of connections that it last reported is out of date.
    active = {view.record.node_id: view for view in others if view.status == "active"}
    links = {me.node_id: {node_id for node_id, view in active.items() if view.linked}}
    links |= {node_id: set(view.neighbours) for node_id, view in active.items() if view.neighbours}
    names = {me.node_id: display_name(me)}
    names |= {view.record.node_id: display_name(view.record) for view in others}
    statuses = {view.record.node_id: view.status for view in others}
    dots = {
        node_id: _dot(names[node_id], statuses.get(node_id, "here"), place / len(names))
        for place, node_id in enumerate(sorted(names, key=lambda each: names[each].lower()))
    }
    responsive = {me.node_id, *active}
    lines, gaps = list[TopologyEdge](), list[str]()
    for one, other in combinations((each for each in dots if each in responsive), 2):
        linked = other in links.get(one, ()) or one in links.get(other, ())
        # Show a connection as missing only if both nodes have reported their connections. Any
        # cluster that is small enough to draw is a full mesh, so every pair should be connected.
        missing = one in links and other in links and not linked
        if linked or missing:
            lines.append(TopologyEdge(*dots[one][2:4], *dots[other][2:4], missing))
        if missing:
            gaps.append(f"{names[one]} and {names[other]}")
    return Picture(list(dots.values()), lines, gaps, len(names) <= MAX_LABELS)


def _dot(name: str, status: str, fraction: float) -> Dot:
    x, y = sin(2 * pi * fraction), -cos(2 * pi * fraction)
    anchor = "middle" if abs(x) < 0.3 else "start" if x > 0 else "end"
    return Dot(name, status, round(RADIUS * x), round(RADIUS * y), anchor)
