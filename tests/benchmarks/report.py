"""Writes the figures as tables, for the terminal and for the manual."""

from pathlib import Path

from tests.benchmarks.case import Case, Values

BEGIN = "<!-- `make bench` writes from here -->\n"
END = "<!-- to here -->\n"


def section(case: Case, values: Values) -> str:
    """The section of a case in Markdown."""
    rows = "".join(
        f"| {figure.what} | {figure.unit.write(values[name])} | {figure.method} |\n"
        for name, figure in case.figures.items()
    )
    return f"## {case.title}\n\n{case.setup}\n\n| what | result | method |\n|---|---|---|\n{rows}"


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
