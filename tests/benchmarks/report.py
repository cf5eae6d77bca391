"""Writes the figures as tables, for the terminal and for the manual."""

from collections.abc import Mapping
from pathlib import Path

from tests.benchmarks import chart, overview
from tests.benchmarks.case import Case, Values
from tests.benchmarks.tables import Cells, table

BEGIN = "<!-- `make bench` writes from here -->\n"
END = "<!-- to here -->\n"
USERS_PAGE = "benchmarks.md"
CONTRIBUTORS_PAGE = "internals/benchmarks.md"
PAGES = USERS_PAGE, CONTRIBUTORS_PAGE
"""The paths of the pages in the manual's directory."""


def section(case: Case, values: Values) -> str:
    """Return the Markdown section for a case, with the result and the method of each figure."""
    rows = [(it.what, it.write(name, values), it.method) for name, it in case.figures.items()]
    return f"## {case.title}\n\n{case.setup}\n\n{table(('Measurement', 'Result', 'Method'), rows)}"


def sections(cases: Mapping[str, Case], results: Mapping[str, Values]) -> dict[str, list[str]]:
    """Return the sections of each page, by the page's path in the manual's directory.

    The contributors' page has only the simulated replication. Figures that neither page shows are
    printed when their case runs.
    """
    return {
        USERS_PAGE: overview.sections(Cells(cases, results)),
        CONTRIBUTORS_PAGE: [section(cases["forwarding"], results["forwarding"])],
    }


def publish(
    manual: Path, cases: Mapping[str, Case], results: Mapping[str, Values], origin: str
) -> None:
    """Write both pages and the chart into the manual's directory.

    `origin` names the measured code and the hardware.
    """
    for page, parts in sections(cases, results).items():
        refresh(manual / page, [origin, *parts])
    (manual / chart.PATH).write_text(chart.draw(chart.series(results)))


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
