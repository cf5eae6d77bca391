"""Finds the lines in a node's log that indicate a bug."""

import re
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path

_LINE = re.compile(r"timestamp=(\S+) level=(\w+) event=(\"[^\"]*\"|\S*)")
_ACCESS = re.compile(r'\S+ - - \[[^\]]+\] "')
"""The beginning of a line of Daphne's access log."""
_GRAVE = frozenset({"error", "critical"})
FAILING, RECOVERED = "journal_failing", "journal_recovered"
DAMAGED = "row_damaged"
SHORTAGE = ("disk", "database")
"""Words in the errors of a full disk: "database or disk is full", "disk I/O error"."""


def complaints(log: Path, damaged: Collection[str] = ()) -> list[str]:
    """Return the log lines that indicate a bug, or a disk failure without a recovery.

    `damaged` lists the keys that the test corrupted on purpose. Errors about those keys are
    ignored.
    """
    return list(_complaints(log.read_text(errors="replace").splitlines(), damaged))


def _complaints(lines: Iterable[str], damaged: Collection[str]) -> Iterator[str]:
    failing: str | None = None
    for line in lines:
        found = _LINE.search(line)
        event = found[3] if found else ""
        if event == FAILING and any(word in line for word in SHORTAGE):
            failing = line
        elif event == RECOVERED:
            failing = None
        elif (event == DAMAGED and any(f"key={key} " in line for key in damaged)) or _ACCESS.match(
            line
        ):
            continue
        elif found is None or found[2] in _GRAVE or "Traceback" in line:
            # A node should write only structured log lines, so any other output indicates a bug.
            yield line
    if failing is not None:
        yield f"not recovered: {failing}"
