"""The layout of the tables on the two benchmark pages. These tests don't run any benchmark."""

import shutil

import pytest

from tests.benchmarks import many, report, serf, versus_serf
from tests.benchmarks.__main__ import CASES, main, write
from tests.benchmarks.case import Unit, with_range
from tests.repository.test_documentation_links import is_current, links
from tests.support.git_revision import ROOT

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


def test_size_table_shows_median_and_range_of_bursts() -> None:
    results = RESULTS | {"nodes_100": with_range("row", [13, 9.5, 41, 12, 15])}
    assert "| 13 s (9.5 s to 41 s) |" in report.sizes_section(results)


def test_report_explains_each_cluster_size_measurement_only_once() -> None:
    page = "\n".join(report.sections(CASES, RESULTS)[report.USERS_PAGE])
    for method in many.METHOD, *(figure.method for figure in many.FIGURES.values()):
        assert page.count(method) == 1, method


def test_serf_comparison_has_all_measurements_for_each_system_and_cluster_size() -> None:
    results = {
        "serf_5": RESULTS["serf_5"] | {"memory gossipnode": 1e6, "memory Serf": 2e6},
        "serf_20": RESULTS["serf_20"] | {"memory gossipnode": 3e6, "memory Serf": 4e6},
    }
    lines = report.serf_section(results).splitlines()
    header, _, *rows = (line[2:-2].split(" | ") for line in lines if line.startswith("|"))
    assert header[1:] == [
        "gossipnode, 5 nodes",
        "Serf, 5 nodes",
        "gossipnode, 20 nodes",
        "Serf, 20 nodes",
    ]
    cells = {what: rest for what, *rest in rows}
    assert list(cells) == [figure.what for figure in versus_serf.FIGURES.values()]
    assert cells["Memory per idle node"] == ["1 MB", "2 MB", "3 MB", "4 MB"]


def test_percentage_just_below_100_is_not_rounded_up() -> None:
    shares = [Unit.PERCENT.write(share) for share in (1.0, 0.9999, 0.57)]
    assert shares == ["100%", "99.9%", "57%"]


def test_missing_serf_stops_benchmarks_with_advice(monkeypatch, tmp_path, capsys) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(serf, "UNPACKED", tmp_path)
    monkeypatch.setattr("sys.argv", ["benchmarks", "serf_5"])
    with pytest.raises(SystemExit) as stopped:
        main()
    assert stopped.value.code == 2
    assert "Run `make serf`" in capsys.readouterr().err


@pytest.mark.parametrize("path", report.PAGES)
def test_benchmarks_page_in_docs_has_same_headings_as_generated_report(path: str) -> None:
    page = (ROOT / "docs" / path).read_text()
    published = page.partition(report.BEGIN)[2].partition(report.END)[0]
    assert headings(published) == headings("\n".join(report.sections(CASES, RESULTS)[path]))


def test_finished_run_rewrites_both_pages_with_valid_links(monkeypatch, tmp_path) -> None:
    monkeypatch.setattr("tests.benchmarks.__main__.KEPT", tmp_path / "results.jsonl")
    monkeypatch.setattr("tests.benchmarks.__main__.measure", lambda _: RESULTS.items())
    monkeypatch.setattr("tests.benchmarks.record.measured_revision", lambda: "abc")
    monkeypatch.setattr("tests.benchmarks.record.identify", lambda: "a machine")
    manual = shutil.copytree(ROOT / "docs", tmp_path / "docs")
    for page in ROOT.glob("*.md"):
        shutil.copy(page, tmp_path)
    assert write(manual, [], "Revision abc.\n") == []
    for path, sections in report.sections(CASES, RESULTS).items():
        before, after = report.surroundings(ROOT / "docs" / path)
        expected = "\n".join([before, "Revision abc.\n", *sections, after])
        assert (manual / path).read_text() == expected
        assert [link for link in links(manual / path) if not is_current(*link)] == []
