"""Formats the results of a study as text and as an SVG chart."""

import statistics
from collections.abc import Iterator, Sequence
from html import escape

from gossip.sim.study import HEADERS, LIST_POLL_INTERVAL, WRITE_POLL_INTERVAL, Study, StudyPlan

_WIDTH, _HEIGHT, _MARGIN = 640, 320, 48
_SHARES = 0.5, 0.9, 0.99, 1.0
_COLOURS = ("#0b6e4f", "#b5402a", "#2a5db0")


def lines(plan: StudyPlan, study: Study) -> Iterator[str]:
    """Yield the results as lines of text."""
    conditions = plan.conditions
    for_good = " and never resent" if conditions.loss and conditions.resend is None else ""
    yield (
        f"{plan.nodes} nodes, {conditions.latency * 1e3:g} to"
        f" {(conditions.latency + conditions.jitter) * 1e3:g} ms of latency,"
        f" {_percent(conditions.loss)} of the frames lost{for_good}, seed {plan.seed}"
    )
    formed = "timed out" if study.formed is None else f"{study.formed:.1f} s after the last start"
    yield f"  every node lists all others: {formed}"
    if study.settled is None:
        yield "  startup traffic was still decreasing after five minutes"
    else:
        yield f"  traffic settled {study.settled:.0f} s later"
    yield f"  connections per node: {min(study.links)} to {max(study.links)}"
    yield (
        f"  an idle node sends {study.frames:.1f} frames and {study.bytes:,.0f} bytes a second"
        f" ({HEADERS} bytes of headers per frame included)"
    )
    if plan.churn:
        yield f"  nodes that crashed and restarted during the measurement: {study.crashes}"
    yield from _written(study)
    yield _spread("a crashed process is suspected", study.noticed, study.missed)
    yield _spread("a silent host is suspected", study.hosts_noticed, study.hosts_missed)
    if missed := study.missed + study.hosts_missed:
        yield f"  member lists on which a dead node stayed active: {missed}"
    yield _spread("a dead node is removed", study.gone)
    yield f"  running nodes were suspected {study.suspected} times, removed {study.removed} times"
    yield (
        f"  resolution: writes were checked every {WRITE_POLL_INTERVAL * 1e3:g} ms,"
        f" and member lists every {LIST_POLL_INTERVAL * 1e3:g} ms"
    )


def _written(study: Study) -> Iterator[str]:
    if not study.everywhere:
        return
    done = [time for time in study.everywhere if time is not None]
    yield _spread("a write reaches a node", study.coverage)
    late = len(study.everywhere) - len(done)
    everywhere = f"{statistics.median(done) * 1e3:.0f} ms (median)" if done else "never"
    yield f"  a write reaches all nodes: {everywhere}" + (f", {late} did not" if late else "")
    for share in _SHARES:
        reached = study.reached(share)
        when = "never" if reached is None else f"after {_time(reached)}"
        yield f"    {share:4.0%} of the nodes: {when} (median)"
    if arrived := study.hops.total():
        hops = (f"{away} for {of / arrived:.1%}" for away, of in sorted(study.hops.items()))
        yield f"  hops from the writer to a node: {', '.join(hops)}"
    yield f"  each node receives a write {study.copies:.1f} times"


def _spread(what: str, times: Sequence[float], never: int = 0) -> str:
    if not times:
        return f"  {what}: {'never' if never else 'not measured'}"
    ordered = sorted(times)
    p99 = ordered[min(int(len(ordered) * 0.99), len(ordered) - 1)]
    return (
        f"  {what}: median {_time(statistics.median(ordered))}, 99th percentile {_time(p99)},"
        f" maximum {_time(ordered[-1])}"
    )


def _percent(share: float) -> str:
    return f"{share * 100:g}%"


def _time(seconds: float) -> str:
    return f"{seconds * 1e3:.0f} ms" if seconds < 1 else f"{seconds:.1f} s"


def picture(plan: StudyPlan, study: Study) -> str:
    """Return an SVG chart of the fraction of nodes that know of a write or failure, over time."""
    curves = {
        "a write has arrived": (study.coverage, len(study.arrivals) * study.nodes),
        "a crashed process is suspected": (study.noticed, len(study.noticed) + study.missed),
        "a silent host is suspected": (
            study.hosts_noticed,
            len(study.hosts_noticed) + study.hosts_missed,
        ),
    }
    longest = max((max(times) for times, _ in curves.values() if times), default=1.0)
    title = f"{plan.nodes} nodes, {_percent(plan.conditions.loss)} loss, seed {plan.seed}"
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{_WIDTH}" height="{_HEIGHT}">',
        f"<title>{escape(title)}</title>",
        "<style>text { font: 12px sans-serif }</style>",
        f'<rect width="{_WIDTH}" height="{_HEIGHT}" fill="white"/>',
        f'<text x="{_MARGIN}" y="20">{escape(title)}: share of the nodes over time</text>',
        *_axes(longest),
    ]
    for number, (name, (times, of)) in enumerate(curves.items()):
        if of:
            colour = _COLOURS[number]
            points = " ".join(f"{x:.1f},{y:.1f}" for x, y in _points(times, of, longest))
            parts.append(
                f'<polyline points="{points}" fill="none" stroke="{colour}" stroke-width="2"/>'
            )
            y = _HEIGHT - _MARGIN - 12 - 18 * (len(curves) - 1 - number)
            parts.append(
                f'<text x="{_WIDTH - _MARGIN}" y="{y}" text-anchor="end" fill="{colour}">'
                f"{escape(name)}</text>"
            )
    return "\n".join([*parts, "</svg>\n"])


def _axes(longest: float) -> Iterator[str]:
    bottom, right = _HEIGHT - _MARGIN, _WIDTH - _MARGIN
    yield (
        f'<path d="M{_MARGIN} {_MARGIN} V{bottom} H{right}" fill="none" stroke="black"/>'
        f'<text x="{_MARGIN - 6}" y="{_MARGIN + 4}" text-anchor="end">100 %</text>'
        f'<text x="{_MARGIN - 6}" y="{bottom}" text-anchor="end">0</text>'
    )
    for part in (0.25, 0.5, 0.75, 1.0):
        x = _MARGIN + part * (right - _MARGIN)
        label = escape(_time(part * longest))
        yield f'<text x="{x:.0f}" y="{bottom + 18}" text-anchor="middle">{label}</text>'


def _points(times: Sequence[float], of: int, longest: float) -> Iterator[tuple[float, float]]:
    """Yield the points of a cumulative curve, thinned out to a few hundred at most.

    `of` is the total number of cases, including those in which the event never happened.
    """
    ordered = sorted(times)
    across, up = _WIDTH - 2 * _MARGIN, _HEIGHT - 2 * _MARGIN
    yield _MARGIN, _HEIGHT - _MARGIN
    for place in range(0, len(ordered), max(1, len(ordered) // 200)):
        yield _MARGIN + across * ordered[place] / longest, _HEIGHT - _MARGIN - up * (place + 1) / of
    highest = _HEIGHT - _MARGIN - up * len(ordered) / of
    if ordered:
        yield _MARGIN + across * ordered[-1] / longest, highest
    yield _MARGIN + across, highest
