"""Detects that the node's SQLite file was deleted or replaced.

SQLite doesn't detect this itself. An open connection keeps committing to a file that the next start
won't find, and a new connection opens whichever file has the name now. So the runner *pins* the
file, which records its inode. The journal and new connections then call `is_lost` before they use
the file.

The path may also be missing only for a moment, as when a deployment recreates a symlink above the
data directory. Finding the same inode afterwards doesn't prove that it is the same file, because a
new file can reuse the inode of a deleted one. An inode cannot be reused while a process has the
file open, however. So the file is accepted again only if one of this process's SQLite connections
has stayed open. Don't open the file here to keep its inode in use: closing any descriptor of a file
releases all the locks that SQLite holds on it in this process.

If the directory exists but no longer has the pinned file, the loss is final. Whoever moved the file
may also have removed its `-wal` and `-shm` files. The open connections would keep using the removed
ones, so this process and others would overwrite each other's commits.

Copying another database onto the file keeps the inode, so that cannot be detected.
"""

import os
import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final
from weakref import WeakSet

from django.db import connections

_pinned: Final[dict[Path, _Pin]] = {}


class _Pin:
    """Remembers the first file that is found at a path."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._first: os.stat_result | None = None
        self._lost = False
        self.connections = WeakSet[sqlite3.Connection]()
        """The open connections to the file. The set is cleared if the file is permanently gone."""

    def is_lost(self) -> bool:
        # If the directory exists without the original file, treat the file as permanently gone.
        # Check the file a second time, because the directory may have reappeared, with the file in
        # it, just after the first check.
        if self._check() and os.access(self._path.parent, os.F_OK) and self._check():
            self.connections.clear()
        return self._lost

    def _check(self) -> bool:
        try:
            found = self._path.stat()
        except FileNotFoundError, NotADirectoryError:
            self._lost = self._first is not None
        except OSError:
            # Keep the previous result, because other errors don't mean that the file is gone. If
            # the disk is failing, SQLite reports that itself.
            pass
        else:
            self._first = self._first or found
            may_be_reused = self._lost and not self.connections
            self._lost = may_be_reused or not os.path.samestat(self._first, found)
        return self._lost


def path_of(alias: str) -> Path:
    """Return the database's `NAME` setting as a path, which is meaningful only for SQLite."""
    return Path(connections[alias].settings_dict["NAME"] or "")


@contextmanager
def pinned(alias: str, *, remember_loss: bool) -> Iterator[None]:
    """Pin the SQLite file for the block: record its inode, so that a replacement is rejected.

    If the file doesn't exist yet, the first one that appears is pinned. This does nothing for a
    database on a server.

    Args:
        alias: The alias of the node's database.
        remember_loss: If the file is lost when the block ends, keep it pinned, so that a later
            block doesn't accept the file that has replaced it.
    """
    path = path_of(alias)
    if connections[alias].vendor == "sqlite":
        # The first check records the inode.
        _pinned.setdefault(path, _Pin(path)).is_lost()
    try:
        yield
    finally:
        if not (remember_loss and is_lost(path)):
            _pinned.pop(path, None)


def is_lost(path: Path) -> bool:
    """Return True if the file that `pinned()` recorded at this path was deleted or replaced."""
    return (pin := _pinned.get(path)) is not None and pin.is_lost()


def connections_to(path: Path) -> WeakSet[sqlite3.Connection]:
    """Return the set of open connections to this pinned file. Each new connection must add itself.

    If the file disappears and comes back, it is used again only if a connection has stayed open.
    """
    return pin.connections if (pin := _pinned.get(path)) else WeakSet()
