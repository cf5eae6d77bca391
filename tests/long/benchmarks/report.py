"""Writes the figures as tables, for the terminal and for the manual."""

from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

from tests.long.benchmarks import chart, many, overview
from tests.long.benchmarks.case import Case, Figure, Values
from tests.long.benchmarks.tables import Cells, table

BEGIN = "<!-- `make bench` writes from here -->\n"
END = "<!-- to here -->\n"
USERS_PAGE = "benchmarks.md"
CONTRIBUTORS_PAGE = "internals/benchmarks.md"
PAGES = USERS_PAGE, CONTRIBUTORS_PAGE
"""The paths of the pages in the manual's directory."""


def section(case: Case, values: Values) -> str:
    """Return the Markdown section for a case, with one row for each figure."""
    return _section(case, {name: each.write(name, values) for name, each in case.figures.items()})


def sections(cases: Mapping[str, Case], results: Mapping[str, Values]) -> dict[str, list[str]]:
    """Return the sections of each page, by the page's path in the manual's directory.

    The contributors' page has every method, and the figures that the users' page doesn't show.
    The links in a case's text are relative to the contributors' page.
    """
    cells = Cells(cases, results)
    users = overview.sections(cells)
    contributors = [_sizes_section(cells)]
    for name, case in cases.items():
        if name not in many.CASES:
            rest = [figure for figure in case.figures if (name, figure) not in cells.shown]
            contributors.append(_section(case, {each: cells.text(name, each) for each in rest}))
    return {USERS_PAGE: users, CONTRIBUTORS_PAGE: contributors}


def publish(
    manual: Path, cases: Mapping[str, Case], results: Mapping[str, Values], origin: str
) -> None:
    """Write both pages and the chart into the manual's directory. `origin` names the hardware."""
    for page, parts in sections(cases, results).items():
        refresh(manual / page, [origin, *parts])
    (manual / chart.PATH).write_text(chart.draw(chart.series(results)))


def _section(case: Case, texts: Mapping[str, str]) -> str:
    """Return a table of the figures in `texts`, and list the methods of the other figures."""
    parts = [f"## {case.title}\n", f"{case.setup}\n"]
    rows = [(case.figures[name].what, it, case.figures[name].method) for name, it in texts.items()]
    if rows:
        parts.append(table(("Measurement", "Result", "Method"), rows))
    if others := [figure for name, figure in case.figures.items() if name not in texts]:
        parts += [f"The [main benchmarks](../{USERS_PAGE}) show these results:\n", _methods(others)]
    return "\n".join(parts)


def _sizes_section(cells: Cells) -> str:
    """Return the remaining figures of the cluster sizes, followed by the methods of all of them."""
    rows = [
        [figure.what, *(cells.text(case, name) for case in many.CASES)]
        for name, figure in (many.FIGURES | many.SERF_FIGURES).items()
        if not any((case, name) in cells.shown for case in many.CASES)
    ]
    header = ["Measurement", *(case.title for case in many.CASES.values())]
    return (
        f"## {many.TITLE}\n\n{many.METHOD}\n\n{table(header, rows)}\n"
        f"These are the methods for this table and for the [main benchmarks](../{USERS_PAGE}):\n\n"
        f"{_methods(many.FIGURES.values())}"
    )


def _methods(figures: Iterable[Figure]) -> str:
    """List the methods. Figures that differ only in the server or backend share an item."""
    names: dict[str, list[str]] = {}
    for figure in figures:
        names.setdefault(figure.method, []).append(figure.what)
    return "".join(f"- **{_common(whats)}.** {method}\n" for method, whats in names.items())


def _common(whats: Sequence[str]) -> str:
    return whats[0] if len(whats) == 1 else whats[0].partition(" with ")[0]


def surroundings(manual: Path) -> tuple[str, str]:
    """Return the page's text before and after the generated part.

    Raises `ValueError` if the `BEGIN` or `END` marker is missing.
    """
    before, _, rest = manual.read_text().partition(BEGIN)
    _, end, after = rest.partition(END)
    if not end:
        raise ValueError(f"{manual} lacks the lines {BEGIN.strip()} and {END.strip()}")
    return before + BEGIN, END + after


def refresh(manual: Path, parts: list[str]) -> None:
    """Write these parts into the manual, in place of the old figures."""
    before, after = surroundings(manual)
    manual.write_text("\n".join([before, *parts, after]))
