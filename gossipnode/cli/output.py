"""Input and output of the commands: values, lines, progress and tables.

Control sequences from a node never reach a terminal.
"""

import json
import os
import stat
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from itertools import islice
from typing import TYPE_CHECKING, Any, Final, TypeVar

from gossip.utils.escaping import for_stream, in_line, visible
from gossipnode.cli.exit_codes import ExitCode, Failure

if TYPE_CHECKING:
    from rich.table import Table

LONGEST_INPUT: Final = 4 * 1_048_576
"""Bytes of a value from a pipe: room for the largest value as JSON with escapes and indentation."""
PROGRESS_STEP: Final = 1_000
"""Items between two updates of the progress. Fewer arrive too quickly to need one."""
MAX_ROWS: Final = 1_000
"""Most rows of a table, which measures all before it shows the first. More are shown as lines."""
CELL: Final = 256
"""Characters that a table shows of a value: `gossipnode get` prints all of it."""
NARROW: Final = 40
"""Columns of the narrowest terminal on which two cells wrap side by side."""
GAP: Final = 2
"""Spaces between two columns."""

T = TypeVar("T")
Row = tuple[str, ...]


def read_input() -> str:
    """Return standard input. Raises `Failure`."""
    return decoded(sys.stdin.buffer.read(LONGEST_INPUT + 1), "the input")


def warn_of_dash(value: str | None) -> None:
    """Say how to read piped input if the value is `-`, which many other commands take for it.

    The dash stays the value: in a loop of a shell, the input belongs to the loop.
    """
    if value != "-" or sys.stdin is None:
        return
    # Terminals and `/dev/null` are character devices.
    if not stat.S_ISCHR(os.fstat(sys.stdin.fileno()).st_mode):
        print_stderr("the value is a dash; to read it from standard input, leave VALUE out")


def decoded(read: bytes, source: str) -> str:
    """Return the text that came from a pipe. Raises `Failure`."""
    if len(read) > LONGEST_INPUT:
        raise Failure(f"{source} is too large for a value", ExitCode.USAGE)
    try:
        return read.decode()
    except UnicodeDecodeError as error:
        raise Failure(f"{source} is not UTF-8", ExitCode.USAGE) from error


def parsed(text: str) -> Any:
    """Return the value that a node keeps of a JSON text, and warn of changes. Raises `Failure`.

    The node cannot warn for us: it never sees a repeated name, and says nothing for a query.
    """
    # Only `--parse` needs these, and every command loads this module.
    from gossip.core.errors import EntryFault
    from gossip.core.limits import Limits
    from gossip.core.replica.canonical_json import losses, normalise

    try:
        # Python's errors name the line and the column.
        value = json.loads(text)
        given = text.encode()
        kept = normalise(given, Limits())
    except EntryFault as fault:
        raise Failure(str(fault), ExitCode.USAGE) from fault
    except (ValueError, RecursionError) as error:
        raise Failure(f"the value is not JSON: {error}", ExitCode.USAGE) from error
    lost = losses(given, kept)
    for loss in lost:
        print_stderr(loss.message)
    return json.loads(kept) if lost else value


def as_json(value: object) -> str:
    """Return JSON in one line. It has control characters only in strings, which allow escapes."""
    return in_line(json.dumps(value, ensure_ascii=False, separators=(",", ":")))


def as_text(value: Any) -> str:
    """Return a value for people: a text as it is, all else as JSON."""
    return value if isinstance(value, str) else as_json(value)


def tab_line(*cells: str) -> str:
    """Return the cells as one line with tabs between them."""
    return "\t".join(map(in_line, cells))


def tag_list(tags: Mapping[str, str]) -> str:
    """Return tags for people, in the form of `GOSSIP_TAGS`."""
    return ",".join(f"{name}={value}" for name, value in sorted(tags.items()))


def print_line(line: str) -> None:
    """Write a line to standard output now: a script may wait for it."""
    sys.stdout.write(for_stream(f"{line}\n", sys.stdout))
    sys.stdout.flush()


def print_value(value: Any) -> None:
    """Write a value to standard output: exactly in a pipe, with escapes on a terminal."""
    print_line(as_text(value))


def print_stderr(line: str) -> None:
    """Write a line for people to standard error."""
    sys.stderr.write(f"gossipnode: {in_line(line)}\n")
    sys.stderr.flush()


@contextmanager
def waiting(text: str) -> Iterator[Callable[[str], None]]:
    """Show what the command waits for; the function that this yields changes the text."""
    if not sys.stderr.isatty():
        yield lambda _text: None
        return
    from rich.console import Console
    from rich.progress import Progress, SpinnerColumn, TextColumn

    columns = SpinnerColumn(), TextColumn("{task.description}", markup=False)
    # A redirection would show output on the terminal that belongs to a file.
    with Progress(
        *columns,
        console=Console(stderr=True),
        transient=True,
        redirect_stdout=False,
        redirect_stderr=False,
    ) as progress:
        task = progress.add_task(in_line(text))
        yield lambda text: progress.update(task, description=in_line(text))


def counted(items: Iterable[T], text: str) -> Iterator[T]:
    """Yield the items; if they go to a file, show their number so far."""
    left = iter(items)
    if sys.stdout.isatty():
        yield from left
        return
    yield from islice(left, PROGRESS_STEP)
    with waiting(text) as show_progress:
        for number, item in enumerate(left, PROGRESS_STEP + 1):
            if number % PROGRESS_STEP == 0:
                show_progress(f"{text} {number:,}")
            yield item


def show(headings: Row, rows: Iterable[Row]) -> None:
    """Show rows: on a terminal as a table, else as lines with whole values."""
    left = iter(rows)
    if sys.stdout.isatty():
        first = list(islice(left, MAX_ROWS + 1))
        if len(first) <= MAX_ROWS:
            _draw(headings, [(*map(visible, row[:-1]), _cut(row[-1])) for row in first])
            if any(len(row[-1]) > CELL for row in first):
                print_stderr(
                    f"values are cut at … after {CELL} characters; --json or a pipe shows all"
                )
            return
        _print_lines(first)
    _print_lines(left)


def _print_lines(rows: Iterable[Row]) -> None:
    for row in rows:
        print_line(tab_line(*row))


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
        _print_records(headings, rows)


def _table(headings: Row, rows: list[Row], widths: list[int]) -> "Table":
    from rich.table import Table
    from rich.text import Text

    # The gaps are empty columns: Rich 13 would reserve padding after the last column too.
    table = Table(box=None, padding=0, header_style="bold")
    for heading, width in zip(headings, widths, strict=True):
        if table.columns:
            table.add_column(width=GAP)
        table.add_column(heading, overflow="fold", width=width)
    for row in rows:
        # `Text` knows no markup, so brackets in a key stay brackets.
        table.add_row(*[Text(part) for cell in row for part in ("", cell)][1:])
    return table


def _print_records(headings: Row, rows: list[Row]) -> None:
    """Give each cell a line. The terminal wraps a long one, so an id can still be copied whole."""
    width = max(map(len, headings)) + GAP
    for number, row in enumerate(rows):
        if number:
            print_line("")
        for heading, cell in zip(headings, row, strict=True):
            print_line(f"{heading:{width}}{cell}")
