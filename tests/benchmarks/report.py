"""Writes the figures as tables, for the terminal and for the manual."""

from collections.abc import Mapping, Sequence
from pathlib import Path

from tests.benchmarks import many
from tests.benchmarks.case import Case, Figure, Values

BEGIN = "<!-- `make bench` writes from here -->\n"
END = "<!-- to here -->\n"


def section(case: Case, values: Values) -> str:
    """Return the Markdown section for a case, with one row for each figure."""
    rows = [
        (figure.what, figure.unit.write(values[name]), figure.method)
        for name, figure in case.figures.items()
    ]
    return f"## {case.title}\n\n{case.setup}\n\n{_table(('Measurement', 'Result', 'Method'), rows)}"


def sizes_section(results: Mapping[str, Values]) -> str:
    """Return the section that has a column for each cluster size, followed by the methods."""
    header = ["Measurement", *(case.title for case in many.CASES.values())]
    rows = [
        [figure.what, *(_cell(figure, results[case].get(name)) for case in many.CASES)]
        for name, figure in many.FIGURES.items()
    ]
    methods = "".join(f"- **{each.what}.** {each.method}\n" for each in many.FIGURES.values())
    return (
        f"## {many.TITLE}\n\n{many.SETUP}\n\n{_table(header, rows)}\n"
        f"### How the clusters are measured\n\n{many.METHOD}\n\n{methods}"
    )


def sections(cases: Mapping[str, Case], results: Mapping[str, Values]) -> list[str]:
    """Return all sections of the page: first the cluster sizes, and then each other case."""
    others = (
        section(case, results[name]) for name, case in cases.items() if name not in many.CASES
    )
    return [sizes_section(results), *others]


def _cell(figure: Figure, value: float | None) -> str:
    return "not measured" if value is None else figure.unit.write(value)


def _table(header: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    first, *rest = (f"| {' | '.join(cells)} |\n" for cells in (header, *rows))
    return "".join([first, "|---" * len(header) + "|\n", *rest])


def surroundings(manual: Path) -> tuple[str, str]:
    """The text before and after the figures. Raises `ValueError` if a mark is missing."""
    before, _, rest = manual.read_text().partition(BEGIN)
    _, end, after = rest.partition(END)
    if not end:
        raise ValueError(f"{manual} lacks the lines {BEGIN.strip()} and {END.strip()}")
    return before + BEGIN, END + after


def refresh(manual: Path, parts: list[str]) -> None:
    """Write these parts into the manual, in place of the old figures."""
    before, after = surroundings(manual)
    manual.write_text("\n".join([before, *parts, after]))
