"""Reads and appends to JSON Lines files that hold one result for each finished run."""

from pathlib import Path

import msgspec


def read[L: msgspec.Struct](record: Path, line: type[L]) -> list[L]:
    """Return all results in the file, oldest first, or an empty list if it doesn't exist.

    A damaged line raises `msgspec.DecodeError` instead of being skipped, so that a person decides
    which results are still valid.
    """
    if not record.exists():
        return []
    return [msgspec.json.decode(text, type=line) for text in record.read_bytes().splitlines()]


def keep(line: msgspec.Struct, record: Path) -> None:
    """Append one line."""
    record.parent.mkdir(parents=True, exist_ok=True)
    with record.open("ab") as lines:
        lines.write(msgspec.json.encode(line) + b"\n")
