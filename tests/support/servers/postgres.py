"""A real, durable PostgreSQL server in a temporary directory."""

import os
import pwd
import shutil
import signal
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from pathlib import Path
from typing import Final

from tests.support import system
from tests.support.child_process import Process, run_command, start_process, stop_process
from tests.support.network.ports import free_port
from tests.support.waiting import eventually

ROLE: Final = "gossip"
PASSWORD: Final = "p@ss/word"
"""A password with characters that must be percent-encoded in a URL."""


class Postgres:
    """A server on loopback that a test can stop, kill and start again."""

    def __init__(self, directory: Path, programs: Path) -> None:
        self.port = free_port()
        self.log = directory / "log"
        self._directory = directory
        self._programs = programs
        self._process: Process | None = None
        self._names = count(1)
        password = directory / "password"
        password.write_text(PASSWORD)
        _give_away(directory)
        initdb = [
            *_as_nobody(),
            *(
                programs / "initdb",
                "--pgdata",
                str(directory / "data"),
                "--no-sync",
                "--encoding=UTF8",
            ),
            "--wal-segsize=1",
            *("--locale=C.UTF-8", "--auth=scram-sha-256", "--username", ROLE),
            *("--pwfile", str(password)),
        ]
        run_command(initdb, cwd=directory)

    def url(self, name: str, query: str = "") -> str:
        """The value of `DATABASE_URL` for this database."""
        return f"postgres://{ROLE}:p%40ss%2Fword@127.0.0.1:{self.port}/{name}{query}"

    @property
    def is_running(self) -> bool:
        """Whether the server runs."""
        return self._process is not None and self._process.poll() is None

    def start(self) -> None:
        """Start the server and wait until it answers."""
        command = [
            *_as_nobody(),
            *(str(self._programs / "postgres"), "-D", str(self._directory / "data")),
            *("-p", str(self.port), "-c", "listen_addresses=127.0.0.1"),
            *("-c", "unix_socket_directories=", "-c", "shared_buffers=16MB"),
            # After a crash, sync the file system once instead of file by file, which is slow. No
            # commit depends on it: each is flushed already.
            *("-c", "recovery_init_sync_method=syncfs"),
        ]
        self._process = start_process(command, cwd=self._directory, log=self.log)
        eventually(self._answers)

    def crash(self) -> None:
        """End all processes at once, without a shutdown, if the server runs."""
        stop_process(self._process, signal.SIGQUIT, 30)

    def stop(self) -> None:
        """Shut the server down, even if clients are connected."""
        stop_process(self._process, signal.SIGINT, 30)

    def execute(self, sql: str, database: str = "postgres") -> list[tuple[object, ...]]:
        """Run one statement outside any transaction; return its rows."""
        import psycopg

        with psycopg.connect(self.url(database), autocommit=True) as connection:
            cursor = connection.execute(sql.encode())
            return cursor.fetchall() if cursor.description else []

    def new_database(self, options: str = "") -> str:
        """Create an empty database; return its name."""
        name = f"node_{next(self._names)}"
        self.execute(f"CREATE DATABASE {name} {options}")
        return name

    def _answers(self) -> bool:
        assert self._process is not None
        assert self._process.poll() is None, self.log.read_text()
        ready = [str(self._programs / "pg_isready"), "-q", "-h", "127.0.0.1", "-p", str(self.port)]
        return run_command(ready, status=None).returncode == 0


@contextmanager
def postgres() -> Iterator[Postgres]:
    """Run a server during the block. Skips the test if PostgreSQL is missing."""
    programs = _programs()
    system.needs("PostgreSQL", programs)
    # Don't use pytest's temporary directory, which the server's user may be unable to read.
    with tempfile.TemporaryDirectory(prefix="gossip-postgres-") as directory:
        server = Postgres(Path(directory), programs)
        server.start()
        try:
            yield server
        finally:
            server.crash()


def _programs() -> Path | None:
    found = sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"))
    on_path = shutil.which("initdb")
    if found:
        return found[-1].parent
    return None if on_path is None else Path(on_path).resolve().parent


def _as_nobody() -> tuple[str, ...]:
    """A prefix to run a command as `nobody`, because the server refuses to run as root."""
    if os.geteuid() != 0:
        return ()
    return ("setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups", "--")


def _give_away(directory: Path) -> None:
    if os.geteuid() != 0:
        return
    nobody = pwd.getpwnam("nobody")
    for path in (directory, *directory.iterdir()):
        os.chown(path, nobody.pw_uid, nobody.pw_gid)
