"""A PostgreSQL server that hangs: connections stay open and get no answers."""

import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from tests.support.nodes.node_process import suspend
from tests.support.servers.postgres import Postgres


@contextmanager
def hanging(server: Postgres) -> Iterator[None]:
    """Pause all processes of the server during the block (SIGSTOP)."""
    # Find the main server process as the parent of the checkpointer. The process that serves this
    # connection is no use, because it may exit before we can inspect it.
    ((writer,),) = server.execute(
        "SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'"
    )
    # Pause the main process first, so that it can't start any new children.
    first = int(_stat(str(writer))[1])
    stopped = [first]
    try:
        suspend(first)
        for pid in _children(first):
            stopped.append(pid)
            with suppress(ProcessLookupError):
                suspend(pid)
        yield
    finally:
        for pid in reversed(stopped):
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGCONT)


def _children(parent: int) -> Iterator[int]:
    for process in Path("/proc").glob("[0-9]*"):
        # The process may end between the two reads.
        with suppress(FileNotFoundError, ProcessLookupError):
            if int(_stat(process.name)[1]) == parent:
                yield int(process.name)


def _stat(pid: str) -> list[str]:
    """Return the fields of `/proc/<pid>/stat` after the name: state, parent PID and so on."""
    return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
