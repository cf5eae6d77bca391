"""Tables for people, and lines with tabs for pipes. No cell is cut in silence."""

import sys
from collections.abc import Iterable
from itertools import islice
from typing import TYPE_CHECKING, Final

from gossip.utils.escaping import in_line, visible
from gossipnode.cli.text import print_line, print_stderr

if TYPE_CHECKING:
    from rich.table import Table

Row = tuple[str, ...]

MOST: Final = 1_000
"""Most rows of a table, which measures all before it shows the first. More are shown as lines."""
CELL: Final = 256
"""Characters that a table shows of a value: `gossipnode get` prints all of it."""
NARROW: Final = 40
"""Columns of the narrowest terminal on which two cells wrap side by side."""
GAP: Final = 2
"""Spaces between two columns."""


def show(headings: Row, rows: Iterable[Row]) -> None:
    """Show rows: on a terminal as a table, else as lines with whole values."""
    left = iter(rows)
    if sys.stdout.isatty():
        first = list(islice(left, MOST + 1))
        if len(first) <= MOST:
            _draw(headings, [(*map(visible, row[:-1]), _cut(row[-1])) for row in first])
            if any(len(row[-1]) > CELL for row in first):
                print_stderr(
                    f"values are cut at … after {CELL} characters; --json or a pipe shows all"
                )
            return
        _say_all(first)
    _say_all(left)


def _say_all(rows: Iterable[Row]) -> None:
    for row in rows:
        print_line("\t".join(map(in_line, row)))


def _cut(text: str) -> str:
    return in_line(text if len(text) <= CELL else f"{text[:CELL]}…")


def _draw(headings: Row, rows: list[Row]) -> None:
    from rich.cells import cell_len
    from rich.console import Console

    console = Console()
    widths = [max(map(cell_len, column)) for column in zip(headings, *rows, strict=True)]
    room = console.width - GAP * (len(widths) - 1)
    if sum(widths) <= room:
        console.print(_table(headings, rows, widths))
    elif len(widths) == 2 and console.width >= NARROW:
        # Each column may take half of the room, and what the other leaves.
        first = min(widths[0], max(room // 2, room - widths[1]))
        console.print(_table(headings, rows, [first, room - first]))
    else:
        _say_records(headings, rows)


def _table(headings: Row, rows: list[Row], widths: list[int]) -> "Table":
    from rich.table import Table
    from rich.text import Text

    table = Table(box=None, pad_edge=False, padding=(0, GAP, 0, 0), header_style="bold")
    for heading, width in zip(headings, widths, strict=True):
        table.add_column(heading, overflow="fold", width=width)
    for row in rows:
        # `Text` knows no markup, so brackets in a key stay brackets.
        table.add_row(*map(Text, row))
    return table


def _say_records(headings: Row, rows: list[Row]) -> None:
    """Give each cell a line. The terminal wraps a long one, so an id can still be copied whole."""
    width = max(map(len, headings)) + GAP
    for number, row in enumerate(rows):
        if number:
            print_line("")
        for heading, cell in zip(headings, row, strict=True):
            print_line(f"{heading:{width}}{cell}")
