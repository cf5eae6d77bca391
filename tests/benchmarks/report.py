"""Writes the figures as tables, for the terminal and for the manual."""

from collections.abc import Mapping, Sequence
from pathlib import Path

from tests.benchmarks import many, versus_serf
from tests.benchmarks.case import Case, Figure, Values

BEGIN = "<!-- `make bench` writes from here -->\n"
END = "<!-- to here -->\n"
USERS_PAGE = "benchmarks.md"
CONTRIBUTORS_PAGE = "internals/benchmarks.md"
PAGES = USERS_PAGE, CONTRIBUTORS_PAGE
"""The paths of the pages in the manual's directory."""
FOR_USERS = {"three_nodes", "throughput", "cost", "large"}
"""The cases that follow the cluster sizes and Serf on the users' page.

All other cases go on the contributors' page. Links in a case's text are relative to its page.
"""


def section(case: Case, values: Values) -> str:
    """Return the Markdown section for a case, with one row for each figure."""
    rows = [
        (figure.what, figure.write(name, values), figure.method)
        for name, figure in case.figures.items()
    ]
    return f"## {case.title}\n\n{case.setup}\n\n{_table(('Measurement', 'Result', 'Method'), rows)}"


def sizes_section(results: Mapping[str, Values]) -> str:
    """Return the section that has a column for each cluster size, followed by the methods."""
    header = ["Measurement", *(case.title for case in many.CASES.values())]
    rows = [
        [figure.what, *(_cell(figure, name, results[case]) for case in many.CASES)]
        for name, figure in many.FIGURES.items()
    ]
    return (
        f"## {many.TITLE}\n\n{many.SETUP}\n\n{_table(header, rows)}\n"
        f"### How the clusters are measured\n\n{many.METHOD}\n\n{_methods(many.FIGURES)}"
    )


def serf_section(results: Mapping[str, Values]) -> str:
    """Return the comparison with Serf, which has a column for each system at each cluster size."""
    columns = {
        f"{system}, {case.title}": (results[name], system)
        for name, case in versus_serf.CASES.items()
        for system in versus_serf.SYSTEMS
    }
    rows = [
        [
            figure.what,
            *(figure.unit.write(values[f"{name} {system}"]) for values, system in columns.values()),
        ]
        for name, figure in versus_serf.FIGURES.items()
    ]
    return (
        f"## {versus_serf.TITLE}\n\n{versus_serf.SETUP}\n\n"
        f"{_table(['Measurement', *columns], rows)}\n"
        f"### How the comparison is measured\n\n{versus_serf.METHOD}\n\n"
        f"{_methods(versus_serf.FIGURES)}"
    )


def sections(cases: Mapping[str, Case], results: Mapping[str, Values]) -> dict[str, list[str]]:
    """Return the sections of each page, by the page's path in the manual's directory."""
    pages = {USERS_PAGE: [sizes_section(results), serf_section(results)], CONTRIBUTORS_PAGE: []}
    combined = many.CASES | versus_serf.CASES
    for name, case in cases.items():
        if name not in combined:
            page = USERS_PAGE if name in FOR_USERS else CONTRIBUTORS_PAGE
            pages[page].append(section(case, results[name]))
    return pages


def _methods(figures: Mapping[str, Figure]) -> str:
    return "".join(f"- **{each.what}.** {each.method}\n" for each in figures.values())


def _cell(figure: Figure, name: str, values: Values) -> str:
    return figure.write(name, values) if name in values else "not measured"


def _table(header: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    first, *rest = (f"| {' | '.join(cells)} |\n" for cells in (header, *rows))
    return "".join([first, "|---" * len(header) + "|\n", *rest])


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
