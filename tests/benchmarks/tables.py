"""Formats the tables of the benchmark pages and their cells."""

from collections.abc import Iterable, Mapping, Sequence

from tests.benchmarks.case import Case, Values


class Cells:
    """Formats the results for the cells of a table."""

    def __init__(self, cases: Mapping[str, Case], results: Mapping[str, Values]) -> None:
        self.cases = cases
        self.results = results

    def text(self, case: str, name: str) -> str:
        """Format a figure of a case."""
        figure = self.cases[case].figures.get(name)
        if figure is None or name not in self.results[case]:
            return "not measured"
        return figure.write(name, self.results[case])


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Return a Markdown table."""
    first, *rest = (f"| {' | '.join(cells)} |\n" for cells in (header, *rows))
    return "".join([first, "|---" * len(header) + "|\n", *rest])
