"""How the node's SQLite connections handle checkpoints, forks and read-only files."""

import os
import sqlite3
from contextlib import closing
from weakref import WeakSet

import pytest
from django.db import connections, transaction

from gossip.stores import sqlite
from gossip.stores.sqlite import EARLY_CHECKPOINT_ROWS, Connection, empty_log, is_inherited
from tests.support.child_process import run_python


@pytest.fixture
def writer(file):
    """A connection to a database in WAL mode, which has the table `notes`."""
    with closing(Connection(file, isolation_level=None, timeout=0)) as connection:
        connection.execute("PRAGMA synchronous = OFF")
        connection.execute("PRAGMA journal_mode = WAL")
        connection.execute("CREATE TABLE notes (text)")
        yield connection


@pytest.fixture
def isolated_registry(monkeypatch):
    """Keep the fork handlers away from connections that other tests have opened."""
    monkeypatch.setattr(sqlite, "_open", WeakSet())
    monkeypatch.setattr(sqlite, "_inherited", set())


def insert(connection, text, count=1):
    connection.executemany("INSERT INTO notes VALUES (?)", [(text,)] * count)


def test_early_checkpoint_counts_rows_since_last_checkpoint(writer, file):
    for text in "first round", "second round":
        insert(writer, text, EARLY_CHECKPOINT_ROWS - 1)
        writer.checkpoint_early()
        assert text.encode() not in file.read_bytes()
        insert(writer, text)
        writer.checkpoint_early()
        assert text.encode() in file.read_bytes()


def test_empty_log_fails_until_reader_has_finished(writer, file):
    with closing(sqlite3.connect(file, isolation_level=None)) as reader:
        reader.execute("BEGIN")
        reader.execute("SELECT * FROM notes").fetchall()
        insert(writer, "note")
        with pytest.raises(sqlite3.OperationalError, match="a reader keeps the write-ahead log"):
            empty_log(writer)
    empty_log(writer)
    assert file.with_name(f"{file.name}-wal").stat().st_size == 0


def test_failed_statement_raises_and_closes_connection(writer):
    with pytest.raises(sqlite3.OperationalError, match="no such table"):
        writer.execute("SELECT * FROM missing")
    with pytest.raises(sqlite3.ProgrammingError, match="closed database"):
        writer.cursor()


@pytest.mark.usefixtures("isolated_registry")
def test_forked_child_refuses_only_database_that_parent_had_open(file, tmp_path):
    Connection(tmp_path / "closed").close()
    with pytest.raises(sqlite3.OperationalError, match="unable to open"):
        Connection(tmp_path / "missing" / "database")
    inherited = Connection(file)
    try:
        # Python calls this in the child after a fork.
        sqlite._keep_inherited()
        with pytest.raises(sqlite3.OperationalError, match="forked while its parent had the file"):
            Connection(file)
        Connection(tmp_path / "closed").close()
        # Closing an inherited connection would delete the parent's write-ahead log.
        inherited.close()
        assert inherited.execute("SELECT 1").fetchone() == (1,)
    finally:
        sqlite3.Connection.close(inherited)


@pytest.mark.usefixtures("isolated_registry")
def test_only_idle_connection_is_closed_before_fork(empty):
    connection = connections[empty]
    with connection.cursor():
        sqlite._close_before_fork()
        assert connection.connection is not None
    with transaction.atomic(using=empty):
        sqlite._close_before_fork()
        connection.cursor().close()
    sqlite._close_before_fork()
    assert connection.connection is None


def test_read_only_database_is_read_without_creating_files(writer, file, monkeypatch):
    insert(writer, "note")
    writer.close()
    # Root ignores permissions, so simulate a read-only file system.
    access = os.access
    monkeypatch.setattr(os, "access", lambda path, mode: mode != os.W_OK and access(path, mode))
    with closing(Connection(file, uri=True)) as reader:
        assert reader.execute("SELECT * FROM notes").fetchall() == [("note",)]
        assert list(file.parent.iterdir()) == [file]


def test_existing_database_is_made_private(file):
    file.touch()
    file.chmod(0o644)
    Connection(file).close()
    assert file.stat().st_mode & 0o777 == 0o600


def is_inherited_after_fork(file):
    if (pid := os.fork()) == 0:
        status = 2
        try:
            status = int(is_inherited(file))
        finally:
            os._exit(status)
    return {0: False, 1: True}[os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])]


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning")
def test_database_is_inherited_only_until_connection_is_closed(file):
    with closing(Connection(file)) as connection:
        assert is_inherited_after_fork(file)
    # The closed connection is still referenced, so garbage collection can't have removed it.
    assert not is_inherited_after_fork(connection.file)


WITHOUT_DESCRIPTORS = """
import os, resource, sys
import django.db
from django.conf import settings
from gossip.stores.sqlite import Connection, is_inherited

settings.configure()
connections = [Connection(file) for file in sys.argv[1:]]
django.db.connections.all()
resource.setrlimit(resource.RLIMIT_NOFILE, (0, 0))
if os.fork() == 0:
    print(all(map(is_inherited, sys.argv[1:])), flush=True)
    os._exit(0)
os.wait()
"""


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning")
def test_child_without_free_descriptors_protects_every_database(tmp_path):
    done = run_python("-c", WITHOUT_DESCRIPTORS, tmp_path / "one", tmp_path / "two")
    assert (done.stdout, done.stderr) == ("True\n", "")
