"""The layout of the tables on the two benchmark pages. These tests don't run any benchmark."""

import inspect
import re
import shutil
from itertools import count
from pathlib import Path
from xml.etree import ElementTree as ET

import pytest

from tests.benchmarks import chart, many, report, serf
from tests.benchmarks.__main__ import CASES, main, measure, write
from tests.benchmarks.case import Figure, Unit, Values, with_range
from tests.support.docs.manual_links import is_current, links
from tests.support.proofs.git_revision import ROOT

RESULTS = {name: dict.fromkeys(case.figures, 1.0) for name, case in CASES.items()}


def headings(text: str) -> list[str]:
    return [line for line in text.splitlines() if line.startswith("#")]


def page(results: dict[str, Values], path: str = report.USERS_PAGE) -> str:
    return "\n".join(report.sections(CASES, results)[path])


def rows(text: str, heading: str) -> dict[str, list[str]]:
    section = text.partition(f"## {heading}\n")[2].partition("\n## ")[0]
    lines = (line[2:-2].split(" | ") for line in section.splitlines() if line.startswith("| "))
    return {what: cells for what, *cells in lines}


def test_size_table_has_column_per_size() -> None:
    results = RESULTS | {"nodes_20": {}, "nodes_150": {"write": 0.456}}
    cells = rows(page(results), many.TITLE)
    writes = dict(zip(cells["Measurement"], cells["Replicating a write"], strict=True))
    expected = ["1,000 ms", "not measured", "1,000 ms", "1,000 ms", "460 ms"]
    assert [writes[f"{size} nodes"] for size in (5, 20, 50, 100, 150)] == expected


def test_size_table_shows_median_and_range_of_bursts() -> None:
    results = RESULTS | {"nodes_100": with_range("row", [13, 9.5, 41, 12, 15])}
    assert "| 13 s (9.5 s to 41 s) |" in page(results)


@pytest.fixture
def numbered(monkeypatch) -> dict[str, Values]:
    """Results in which each figure has its own number, which is written as `<number>`."""
    monkeypatch.setattr(Figure, "write", lambda _, name, values: f"<{values[name]}>")
    numbers = count(1)
    return {name: {each: next(numbers) for each in case.figures} for name, case in CASES.items()}


def test_no_figure_appears_twice(numbered) -> None:
    shown = re.findall(r"<\d+>", "".join(page(numbered, path) for path in report.PAGES))
    assert len(shown) == len(set(shown)) > 0


def test_each_published_figure_has_method_or_link_to_method(numbered) -> None:
    sections = [each for page in report.sections(CASES, numbered).values() for each in page]
    for name, case in CASES.items():
        source = Path(inspect.getfile(getattr(case.measure, "func", case.measure)))
        link = f"](../{source.relative_to(ROOT)})"
        for key, figure in case.figures.items():
            for section in (each for each in sections if f"<{numbered[name][key]}>" in each):
                assert figure.method in section or link in section


def test_run_prints_every_figure_with_method(numbered, monkeypatch, capsys) -> None:
    for name, case in CASES.items():
        monkeypatch.setitem(CASES, name, case._replace(measure=numbered[name].copy))
    assert dict(measure(CASES)) == numbered
    printed = capsys.readouterr().out
    for name, case in CASES.items():
        assert case.setup in printed
        for key, figure in case.figures.items():
            assert f"| {figure.what} | <{numbered[name][key]}> | {figure.method} |" in printed


def test_size_table_shows_serf_beside_gossipnode() -> None:
    results = RESULTS | {
        "nodes_5": RESULTS["nodes_5"] | {"frozen": 1, "serf_frozen": 2, "dead": 61},
        "nodes_20": RESULTS["nodes_20"] | {"frozen": 3, "serf_frozen": 4, "dead": 63},
    }
    cells = {what: row[:4] for what, row in rows(page(results), many.TITLE).items()}
    assert cells["Measurement"] == ["5 nodes", "Serf, 5 nodes", "20 nodes", "Serf, 20 nodes"]
    assert cells["Detecting a frozen node"] == ["1 s", "2 s", "3 s", "4 s"]
    same = "same as detecting it"
    assert cells["Declaring a frozen node dead"] == ["61 s", same, "63 s", same]


@pytest.mark.parametrize("longest", [0.011, 0.52, 0.6, 7.3])
def test_chart_keeps_every_point_inside_picture(longest: float) -> None:
    lines = {"gossipnode": {5: 0.006, 150: longest}, "Serf": {5: 0.01, 20: 0.01}}
    svg = ET.fromstring(chart.draw(lines))
    points = svg.findall("{*}circle")
    assert len(points) == 4
    for point in points:
        assert 0 < float(point.attrib["cx"]) < float(svg.attrib["width"])
        assert 0 < float(point.attrib["cy"]) < float(svg.attrib["height"])


def test_percentage_just_below_100_is_not_rounded_up() -> None:
    shares = [Unit.PERCENT.write(share) for share in (1.0, 0.9999, 0.57)]
    assert shares == ["100%", "99.9%", "57%"]


def test_missing_serf_stops_benchmarks_with_advice(monkeypatch, tmp_path, capsys) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(serf, "UNPACKED", tmp_path)
    monkeypatch.setattr("sys.argv", ["benchmarks", "nodes_5"])
    with pytest.raises(SystemExit) as stopped:
        main()
    assert stopped.value.code == 2
    assert "Run `make serf`" in capsys.readouterr().err


@pytest.mark.parametrize("path", report.PAGES)
def test_benchmarks_page_in_docs_has_same_headings_as_generated_report(path: str) -> None:
    text = (ROOT / "docs" / path).read_text()
    published = text.partition(report.BEGIN)[2].partition(report.END)[0]
    assert headings(published) == headings(page(RESULTS, path))


def test_finished_run_rewrites_chart_and_both_pages_with_valid_links(monkeypatch, tmp_path) -> None:
    monkeypatch.setattr("tests.benchmarks.__main__.KEPT", tmp_path / "results.jsonl")
    monkeypatch.setattr("tests.benchmarks.__main__.measure", lambda _: RESULTS.items())
    monkeypatch.setattr("tests.benchmarks.record.measured_revision", lambda: "abc")
    monkeypatch.setattr("tests.benchmarks.record.identify", lambda: "a machine")
    manual = shutil.copytree(ROOT / "docs", tmp_path / "docs")
    for file in ROOT.glob("*.md"):
        shutil.copy(file, tmp_path)
    shutil.copytree(Path(__file__).parent, tmp_path / "tests/benchmarks")
    assert write(manual, [], "A machine.\n") == []
    assert (manual / chart.PATH).read_text() == chart.draw(chart.series(RESULTS))
    for path, sections in report.sections(CASES, RESULTS).items():
        before, after = report.surroundings(ROOT / "docs" / path)
        expected = "\n".join([before, "A machine.\n", *sections, after])
        assert (manual / path).read_text() == expected
        assert [link for link in links(manual / path) if not is_current(*link)] == []
