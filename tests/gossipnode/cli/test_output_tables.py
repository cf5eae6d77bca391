"""Tests that tables show every character of their cells, or say that a value was truncated."""

import re
import sys
from collections.abc import Callable

import pytest

from gossipnode.cli.output import MAX_CELL_LENGTH, Row, show

Draw = Callable[[int, Row, list[Row]], tuple[str, str]]

HEADINGS = ("STATUS", "NAME", "URL", "ID")
MEMBER = ("active", "東京-prod-01", "http://gossip-01.prod.localhost:28304", "0x" + "4f" * 32)


@pytest.fixture
def draw(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> Draw:
    """A function that prints rows on a terminal of a given width, and returns stdout and stderr."""

    def draw(width: int, headings: Row, rows: list[Row]) -> tuple[str, str]:
        monkeypatch.setenv("COLUMNS", str(width))
        monkeypatch.setenv("TERM", "xterm")
        monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
        show(headings, rows)
        shown, errors = capsys.readouterr()
        return re.sub(r"\x1b\[\d*m", "", shown), errors

    return draw


def test_member_cells_are_never_split_at_any_terminal_width(draw: Draw) -> None:
    for width in range(1, 140):
        shown, _ = draw(width, HEADINGS, [MEMBER])
        assert all(cell in shown for cell in MEMBER), width
        assert len(shown.splitlines()) == (2 if width >= 127 else 4), width


@pytest.mark.slow
def test_wrapped_keys_and_values_lose_no_characters(draw: Draw) -> None:
    for width in range(1, 140):
        shown, errors = draw(
            width, ("KEY", "VALUE"), [("鍵" * 40 + "k", "v" * MAX_CELL_LENGTH), ("k", "v")]
        )
        assert [shown.count(each) for each in "鍵kv"] == [40, 2, MAX_CELL_LENGTH + 1], width
        assert errors == ""


def test_truncated_value_has_ellipsis_and_json_hint(draw: Draw) -> None:
    shown, errors = draw(80, ("KEY", "VALUE"), [("k", "v" * (MAX_CELL_LENGTH + 1))])
    assert shown.count("v") == MAX_CELL_LENGTH
    assert "v…" in shown
    assert "--json" in errors


def test_trailing_space_in_key_is_shown_escaped(draw: Draw) -> None:
    assert r"k\u0020" in draw(80, ("KEY", "VALUE"), [("k ", "v")])[0]
