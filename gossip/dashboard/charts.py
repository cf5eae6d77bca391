"""The graphics of the status page: summaries of the time series, and the topology diagram."""

from itertools import combinations
from math import cos, pi, sin
from typing import Final, NamedTuple

import msgspec

from gossip.core.members.overlay import TOPOLOGY_MAX_LINKS
from gossip.core.members.record import PeerRecord
from gossip.core.members.sizes import OLDER_MESH_DEGREE
from gossip.core.stats import MemberView
from gossip.dashboard.rows import display_name
from gossip.services import Record, Sample

MINUTES: Final = 180
"""Minutes that the numbers sum up; the charts go back further."""
LABELLED: Final = 16
"""Most nodes whose names fit; in a larger picture, a name appears under the pointer."""
RADIUS: Final = 100


class Series(NamedTuple):
    field: str
    """The field of `Sample`."""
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
    series: Series
    last: str
    least: str
    most: str


def figures(samples: list[Record]) -> list[Figure]:
    """Return a figure for each of `SERIES`. `samples` begin with the newest."""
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
    name: str
    status: str
    x: int
    y: int
    anchor: str
    """The `text-anchor` of its name."""


class TopologyEdge(NamedTuple):
    x1: int
    y1: int
    x2: int
    y2: int
    missing: bool


class Picture(NamedTuple):
    dots: list[Dot]
    lines: list[TopologyEdge]
    gaps: list[str]
    """Pairs of nodes that should be linked, and are not."""
    labelled: bool


def picture(me: PeerRecord, all_members: list[MemberView]) -> Picture | None:
    """Return the diagram of the links; None if there are no other members, or too many."""
    others = [view for view in all_members if view.status != "inactive"]
    if not 0 < len(others) < TOPOLOGY_MAX_LINKS:
        return None
    # A silent member gets a dot but no lines: its sockets may stay open, and its report is old.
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
        # A link can only be missing if both nodes report their links.
        known = one in links and other in links
        missing = known and not linked and len(others) <= OLDER_MESH_DEGREE
        if linked or missing:
            lines.append(TopologyEdge(*dots[one][2:4], *dots[other][2:4], missing))
        if missing:
            gaps.append(f"{names[one]} and {names[other]}")
    return Picture(list(dots.values()), lines, gaps, len(names) <= LABELLED)


def _dot(name: str, status: str, fraction: float) -> Dot:
    x, y = sin(2 * pi * fraction), -cos(2 * pi * fraction)
    anchor = "middle" if abs(x) < 0.3 else "start" if x > 0 else "end"
    return Dot(name, status, round(RADIUS * x), round(RADIUS * y), anchor)
