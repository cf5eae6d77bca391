"""Draws the chart of replication time by cluster size, as an SVG file."""

import math
from collections.abc import Mapping

from tests.benchmarks import many
from tests.benchmarks.case import Unit, Values

PATH = "images/replication-time.svg"
"""The path of the chart in the manual's directory."""
ALTERNATIVE_TEXT = "Line chart of the table's first row, the time to replicate a write."

Series = Mapping[str, Mapping[int, float]]
"""For each system, the seconds that a write takes by the number of nodes."""

_TITLE = "Median time until a write reaches every node"
_WIDTH, _HEIGHT = 680, 380
_LEFT, _RIGHT, _TOP, _BOTTOM = 80, 630, 70, 325
_STYLES = {"gossipnode": ("#0b62a4", "none"), "Serf": ("#b45309", "6 4")}
"""The color and the dash pattern of each line."""


def series(results: Mapping[str, Values]) -> Series:
    """Return the points of the chart."""
    sizes = {size.nodes: results[case] for size, case in zip(many.SIZES, many.CASES, strict=True)}
    return {
        system: {nodes: values[name] for nodes, values in sizes.items() if name in values}
        for system, name in (("gossipnode", "write"), ("Serf", f"{many.SERF}write"))
    }


def draw(lines: Series) -> str:
    """Return the SVG text. The background is white, so that it also suits dark themes."""
    sizes = sorted({nodes for points in lines.values() for nodes in points})
    longest = max(seconds for points in lines.values() for seconds in points.values())
    power = 10 ** math.floor(math.log10(longest / 6))
    step = next(power * each for each in (1, 2, 5, 10) if power * each * 6 >= longest)
    steps = math.ceil(longest / step)

    def x(nodes: int) -> float:
        return round(_LEFT + (_RIGHT - _LEFT) * nodes / sizes[-1], 1)

    def y(seconds: float) -> float:
        return round(_BOTTOM - (_BOTTOM - _TOP) * seconds / (step * steps), 1)

    parts = [
        (
            f'<svg xmlns="http://www.w3.org/2000/svg" width="{_WIDTH}" height="{_HEIGHT}"'
            f' viewBox="0 0 {_WIDTH} {_HEIGHT}" font-family="sans-serif" font-size="13" role="img">'
        ),
        f"<title>{ALTERNATIVE_TEXT}</title>",
        f'<rect width="{_WIDTH}" height="{_HEIGHT}" fill="white"/>',
        f'<text x="{_LEFT}" y="26" font-size="16" font-weight="bold">{_TITLE}</text>',
        _text((_LEFT + _RIGHT) / 2, _BOTTOM + 42, "Nodes, all on one machine"),
        *(_text(x(nodes), _BOTTOM + 20, str(nodes)) for nodes in sizes),
    ]
    for seconds in (step * number for number in range(steps + 1)):
        parts.append(f'<path d="M{_LEFT} {y(seconds)}H{_RIGHT}" stroke="#ddd"/>')
        parts.append(_text(_LEFT - 8, y(seconds) + 4, Unit.MILLISECONDS.write(seconds), "end"))
    for number, (system, points) in enumerate(lines.items()):
        color, dashes = _STYLES[system]
        stroke = f'fill="none" stroke="{color}" stroke-width="2" stroke-dasharray="{dashes}"'
        places = [(x(nodes), y(seconds)) for nodes, seconds in points.items()]
        legend = _LEFT + 140 * number
        parts += [
            f'<path d="M{"L".join(f"{left} {top}" for left, top in places)}" {stroke}/>',
            *(f'<circle cx="{left}" cy="{top}" r="4" fill="{color}"/>' for left, top in places),
            f'<path d="M{legend} 47h26" {stroke}/>',
            _text(
                legend + 34,
                51,
                f"{system} (measured up to {max(points)} nodes)" if number else system,
                "start",
            ),
        ]
    return "\n".join([*parts, "</svg>\n"])


def _text(left: float, top: float, text: str, anchor: str = "middle") -> str:
    return f'<text x="{left:g}" y="{top:g}" text-anchor="{anchor}">{text}</text>'
