"""Notices that the node's SQLite file was deleted or replaced.

SQLite does not: an open connection goes on committing to a file that no start will find, and a new
one opens whatever has the name. A copy *onto* the file keeps its inode, so we cannot see that.
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from django.db import connections

_pinned: Final[dict[Path, "PinnedFile"]] = {}


class PinnedFile:
    """The first file that is found under the name of this database. A server has none to lose."""

    def __init__(self, alias: str) -> None:
        self.path = Path(connections[alias].settings_dict["NAME"] or "")
        self._is_sqlite = connections[alias].vendor == "sqlite"
        self._first: os.stat_result | None = None
        self._lost = False
        self.is_lost()

    def is_lost(self) -> bool:
        """Look at the file. A loss is final, because a later file may get the same inode."""
        if self._is_sqlite and not self._lost:
            try:
                found = self.path.stat()
            except (FileNotFoundError, NotADirectoryError):
                self._lost = self._first is not None
            except OSError:
                # This proves no loss, and SQLite reports a disk that fails.
                pass
            else:
                self._first = self._first or found
                if not os.path.samestat(self._first, found):
                    self._lost = True
        return self._lost


@contextmanager
def pinned(alias: str, *, final: bool) -> Iterator[PinnedFile]:
    """Keep this process to one file during the block. `final`: after a loss, until it ends."""
    file = PinnedFile(alias)
    file = _pinned.setdefault(file.path, file)
    try:
        yield file
    finally:
        if not (final and file.is_lost()):
            _pinned.pop(file.path, None)


def is_lost(file: Path) -> bool:
    """Whether the node of this process has lost the file of this name."""
    return (known := _pinned.get(file)) is not None and known.is_lost()
