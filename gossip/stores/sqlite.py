"""Django's connections to SQLite.

Only the journal's connection makes checkpoints, which move commits from the write-ahead log into
the database. Before SQLite 3.51.3, the database may be damaged if one connection begins a
checkpoint just after another has ended one, while a third writes
(<https://sqlite.org/wal.html#walresetbug>); and the admin and commands write beside the journal.
If no node runs, the last connection to close makes the checkpoint, which is safe: it is alone.

No connection may cross a fork (<https://sqlite.org/howtocorrupt.html>). SQLite in the child would
believe that it has the parent's locks, and take none, even for a new connection. It would read old
values, and delete the log with another process's commits when it closes. So we close what we can
before a fork. A child that inherits a connection all the same never touches that file again.
"""

import ctypes
import os
import sqlite3
import threading
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Any, Final
from weakref import WeakSet

from django.db import connections

from gossip.stores.files import keep_private
from gossip.stores.pinned_file import connections_to, is_lost

CHECKPOINT: Final = 1_000
"""Pages in the log at which a commit of the journal ends with a checkpoint: SQLite's own default.
The writer then waits for it."""
EARLIER: Final = 50
"""After so many changed rows, the journal makes a checkpoint early, while no writer waits."""

_FORKED: Final = (
    "this process was forked while its parent had the file open, so SQLite would lose writes here:"
    " run the node in a process of its own, with `manage.py rungossip --no-web`"
)
_LOST: Final = "the file was deleted or replaced, and only a restart opens what is there now"
_NOT_COMMITTED: Final = ("SQLITE_FULL", "SQLITE_IOERR_WRITE", "SQLITE_BUSY")
"""After these errors the log lacks the page that marks the commit, which SQLite writes last."""

_creating = threading.Lock()
_open: Final["WeakSet[Connection]"] = WeakSet()
"""The connections to files."""
_inherited: Final[set["Connection"]] = set()


class Connection(sqlite3.Connection):
    """Makes no checkpoints by default, and closes itself if its setup fails.

    It keeps its file from other users. A database that a host project defines does not use it.

    Django runs its first statements when it opens a connection. If one fails, as on a full disk,
    Django forgets the connection, which is in a reference cycle with its statement cache. Each try
    then left files open until a full garbage collection, and kept SQLite from closing those of
    later connections. Statements after the setup use cursors, not `execute`.
    """

    def __init__(self, database: str | Path, *arguments: Any, **options: Any) -> None:
        self.open_cursors = WeakSet[sqlite3.Cursor]()
        self._same_file = WeakSet[sqlite3.Connection]()
        if not str(database).startswith(("file:", ":memory:")):
            self.file = file = Path(database)
            if is_inherited(file):
                raise sqlite3.OperationalError(_FORKED)
            if is_lost(file):
                raise sqlite3.OperationalError(_LOST)
            self._same_file = connections_to(file)
            # First, because another thread may fork while SQLite opens the file.
            _open.add(self)
            _make_private(file)
            if is_read_only(file):
                database = uri_to_read(file)
        try:
            super().__init__(database, *arguments, **options)
        except sqlite3.Error:
            _open.discard(self)
            raise
        self._same_file.add(self)
        self.checkpoint_at(0)
        self._moved = 0
        """Rows that had changed by the last early checkpoint."""

    def cursor(self, factory: Any = sqlite3.Cursor) -> Any:
        self.open_cursors.add(made := super().cursor(_tracked(factory)))
        return made

    @property
    def in_use(self) -> bool:
        """Whether it has a transaction or an open cursor, for which SQLite would delay a close."""
        return self.in_transaction or bool(self.open_cursors)

    def close(self) -> None:
        if self not in _inherited:
            super().close()
            self._same_file.discard(self)
            _open.discard(self)

    def checkpoint_at(self, pages: int) -> None:
        """Make a checkpoint after a commit that leaves this many pages in the log; 0: never."""
        self.execute(f"PRAGMA wal_autocheckpoint = {pages:d}")

    def checkpoint_early(self) -> None:
        """Make a checkpoint now, if it is worth it. It waits for no other connection."""
        if self.total_changes - self._moved >= EARLIER:
            self._moved = self.total_changes
            # If it fails, the next commit does so as well, and its writer gets the error.
            with suppress(sqlite3.Error):
                self.cursor().execute("PRAGMA wal_checkpoint(PASSIVE)")

    def execute(self, sql: str, parameters: Any = (), /) -> sqlite3.Cursor:
        """Run a statement; close the connection if it fails."""
        try:
            return super().execute(sql, parameters)
        except sqlite3.Error:
            self.close()
            raise


@cache
def _tracked(base: type[sqlite3.Cursor]) -> type[sqlite3.Cursor]:
    """Return a subclass that reports its `close`: a cursor does not show whether it is closed."""

    def close(cursor: Any) -> None:
        base.close(cursor)
        cursor.connection.open_cursors.discard(cursor)

    return type(base.__name__, (base,), {"close": close})


def is_inherited(file: str | Path) -> bool:
    """Whether this process was forked while its parent had this database open."""
    return any(connection.file == Path(file) for connection in _inherited)


def _close_before_fork() -> None:
    """Close what the forking thread has left open, as after a query of our models."""
    # Without a connection, Django may have no settings yet.
    for each in connections.all(initialized_only=True) if _open else ():
        if each.connection in _open and not each.connection.in_use:
            each.close()


def _keep_inherited() -> None:
    for connection in _open:
        _inherited.add(connection)
        # Python would close it when the process exits, unless a reference stays for ever.
        ctypes.pythonapi.Py_IncRef(ctypes.py_object(connection))


os.register_at_fork(before=_close_before_fork, after_in_child=_keep_inherited)


def may_have_committed(error: Exception) -> bool:
    """Return whether a commit that Django failed with this error may yet appear in SQLite.

    If only the flush fails, the whole transaction is in the log, and the next recovery finds it.
    """
    cause = error.__cause__
    return isinstance(cause, sqlite3.Error) and not getattr(
        cause, "sqlite_errorname", ""
    ).startswith(_NOT_COMMITTED)


def empty_log(driver: sqlite3.Connection) -> None:
    """Move the whole log into the database, and flush that. Raises `sqlite3.Error`.

    After a failed flush the system may never write those pages of the log, although it still shows
    them. A power failure would then end the log there, and take all later commits with it.
    """
    [busy, *_] = driver.cursor().execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()
    if busy:
        raise sqlite3.OperationalError("a reader keeps the write-ahead log from being emptied")


def is_read_only(file: Path) -> bool:
    """Return whether this is a database that we cannot change, and that no process has open."""
    writable = os.access(file, os.W_OK) and os.access(file.parent, os.W_OK)
    return not writable and os.access(file, os.R_OK) and not os.access(f"{file}-wal", os.F_OK)


def uri_to_read(file: Path) -> str:
    """Return the URI that opens an existing database, also a backup in a read-only place."""
    # Unless it is `immutable`, a database in WAL mode needs two more files even to be read. For the
    # same reason `mode=ro` would leave these behind.
    return f"{file.absolute().as_uri()}?{'immutable=1' if is_read_only(file) else 'mode=rw'}"


def files_of(database: Path) -> tuple[Path, ...]:
    """Return the file of a database, and those that SQLite may keep beside it."""
    return database, *(Path(f"{database}-{ending}") for ending in ("wal", "shm", "journal"))


def _make_private(file: Path) -> None:
    """SQLite would create a file that others can read. Its other files get this one's mode."""
    # Closing a file ends all locks that the process has on it: no thread may have opened it yet.
    with _creating, suppress(OSError):
        file.touch(mode=0o600, exist_ok=False)
    keep_private(*files_of(file))
