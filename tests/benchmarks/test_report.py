"""The layout of the tables in docs/benchmarks.md. These tests don't run any benchmark."""

from tests.benchmarks import many, report
from tests.benchmarks.__main__ import CASES
from tests.support.revision import ROOT

RESULTS = {name: dict.fromkeys(case.figures, 1.0) for name, case in CASES.items()}


def headings(text: str) -> list[str]:
    return [line for line in text.splitlines() if line.startswith("#")]


def test_size_table_has_column_per_size_and_row_per_measurement() -> None:
    results = {name: {} for name in many.CASES} | {
        "nodes_5": {"write": 0.0104},
        "nodes_150": {"write": 0.456, "lost": 0.0},
    }
    lines = report.sizes_section(results).splitlines()
    header, rule, *rows = (line for line in lines if line.startswith("|"))
    assert header == "| Measurement | 5 nodes | 20 nodes | 50 nodes | 100 nodes | 150 nodes |"
    assert rule == "|---|---|---|---|---|---|"
    cells = {what: rest for what, *rest in (row[2:-2].split(" | ") for row in rows)}
    assert list(cells) == [figure.what for figure in many.FIGURES.values()]
    assert cells[many.FIGURES["write"].what] == ["10 ms", *["not measured"] * 3, "460 ms"]
    assert cells[many.FIGURES["lost"].what] == [*["not measured"] * 4, "0"]


def test_size_methods_are_stated_once() -> None:
    page = "\n".join(report.sections(CASES, RESULTS))
    for method in many.METHOD, *(figure.method for figure in many.FIGURES.values()):
        assert page.count(method) == 1, method


def test_published_page_has_generated_headings() -> None:
    page = (ROOT / "docs" / "benchmarks.md").read_text()
    published = page.partition(report.BEGIN)[2].partition(report.END)[0]
    assert headings(published) == headings("\n".join(report.sections(CASES, RESULTS)))
