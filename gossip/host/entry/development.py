"""Starts a node in a background thread when a site in development makes its first write.

This node doesn't open a port or connect to peers. It runs until the process exits, or until a
server requests the lock on the data directory. The server takes priority because it has its own
settings, and may have peers.
"""

import asyncio
import atexit
import os
import time
from dataclasses import replace
from threading import Event, Lock, Thread
from typing import Final

from django.conf import settings
from django.db import connections

from gossip.conf import NodeSettings
from gossip.core.errors import GossipError, Unavailable
from gossip.host.election.election import POLL_INTERVAL
from gossip.host.launch import Role
from gossip.host.runner import STOP_TIMEOUT, Runner
from gossip.logs.logger import get_logger
from gossip.runtime import registry
from gossip.stores import sqlite
from gossip.stores.files import is_missing
from gossip.stores.lock import DirectoryTaken, EngineLock
from gossip.stores.pinned_file import path_of

START_TIMEOUT: Final = 10.0
"""Seconds that a write waits for the node to start. A first start takes less than a second."""
_POLL_INTERVAL: Final = 0.02
"""Seconds between checks of whether the node has started."""
_WATCH_EVERY: Final = 0.1
"""Seconds between checks of whether the node should stop."""

_log = get_logger()
_starting: Final[dict[int, Lock]] = {}
_threads: Final[dict[int, _NodeThread]] = {}
"""The thread that runs the development node, by process ID.

A forked child inherits this dictionary but not the thread. The locks in `_starting` are keyed by
process ID too.
"""


def start() -> registry.NodeHandle:
    """Start a node in this process, unless another process starts one first, and return the node.

    Raises `Unavailable` if the node fails to start, or doesn't start in time.
    """
    pid, deadline = os.getpid(), time.monotonic() + START_TIMEOUT
    error: GossipError | None = None
    while (node := registry.running()) is None:
        if time.monotonic() > deadline:
            raise Unavailable(f"the node has not started: {error or 'it is still loading'}")
        with _starting.setdefault(pid, Lock()):
            if (thread := _threads.get(pid)) is None or not thread.is_alive():
                thread = _threads[pid] = _NodeThread()
                thread.start()
        thread.join(_POLL_INTERVAL)
        # Keep trying if another process has locked the data directory. That process may be about to
        # start serving, or to exit. Give up after any other error.
        if (error := thread.error or error) and not isinstance(error, DirectoryTaken):
            raise Unavailable(f"the node cannot start: {error}") from error
    return node


def refuse_if_forked() -> None:
    """Raise `Unavailable` if this process may have inherited the node's SQLite connection."""
    connection = connections[settings.GOSSIP.database_alias]
    if connection.settings_dict["OPTIONS"].get("factory") is sqlite.Connection:
        inherited = sqlite.is_inherited(connection.settings_dict["NAME"])
    else:
        # This database doesn't use our connection class, so its connections aren't tracked. Assume
        # that one was inherited if a parent process started a development node.
        inherited = connection.vendor == "sqlite" and bool(_threads.keys() - {os.getpid()})
    if inherited:
        raise Unavailable(
            "a node here would lose writes, because this process was forked from one that used"
            " the database: run `manage.py rungossip --no-web`"
        )


@atexit.register
def _stop() -> None:
    if (thread := _threads.get(os.getpid())) is not None:
        thread.ending.set()
        thread.join(STOP_TIMEOUT)


class _NodeThread(Thread):
    """A thread that runs the development node until it stops or fails, without restarting it."""

    def __init__(self) -> None:
        super().__init__(name="gossip node", daemon=True)
        self.ending = Event()
        self.error: GossipError | None = None

    def run(self) -> None:
        try:
            asyncio.run(self._run())
        except GossipError as error:
            self.error = error
        else:
            # A server may have requested the lock. Give it time to take the lock before the next
            # write starts another node here.
            self.ending.wait(2 * POLL_INTERVAL)

    async def _run(self) -> None:
        node = replace(settings.GOSSIP, gossip_public_url=None)
        runner = Runner(node, Role.DEVELOPMENT)
        running = asyncio.create_task(runner.run())
        while not (running.done() or runner.started.is_set() or self.ending.is_set()):
            await asyncio.wait((running,), timeout=_POLL_INTERVAL)
        if runner.started.is_set():
            # Log this as a warning, because a new Django project hides lower log levels.
            detail = (
                "DEBUG is on and no node is running, so this process started a development node,"
                " which has no peers. This is normal in development. To connect to peers, run"
                " `manage.py rungossip`."
            )
            _log.warning("development_node", data_dir=str(node.data_dir), detail=detail)
            lock = EngineLock(node.data_dir)
            before = lock.last_request()
            while not (running.done() or self.ending.is_set()) and lock.last_request() == before:
                await asyncio.wait((running,), timeout=_WATCH_EVERY)
        runner.stop()
        await running
        if runner.started.is_set():
            _warn_if_data_is_gone(node)


def _warn_if_data_is_gone(node: NodeSettings) -> None:
    """Explain that the node has stopped because its directory and its SQLite file were deleted."""
    is_sqlite = connections[node.database_alias].vendor == "sqlite"
    files = (EngineLock(node.data_dir).path, path_of(node.database_alias))
    if is_sqlite and all(map(is_missing, files)):
        detail = (
            f"The data directory {node.data_dir} was deleted or moved, so the development node has"
            " stopped and its keys are gone. The next write starts a new, empty node. If you need"
            " the old keys, restore the directory from a backup."
        )
        _log.warning("data_dir_lost", data_dir=str(node.data_dir), detail=detail)
