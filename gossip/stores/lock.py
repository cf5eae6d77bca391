"""A file lock that prevents two nodes from running in the same data directory.

Without Redis, the process that holds the lock runs the node. With Redis, the workers share the
lock. A lease in Redis then selects the active worker, and a fencing token in the database (the
epoch) stops the others from writing. An import that writes directly to the database also holds the
lock, to keep the node from starting.

This is an advisory lock (`flock`), so the kernel releases it when a process is killed. The lock
file describes the last process that acquired the lock.
"""

import fcntl
import os
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from weakref import WeakSet

import msgspec

from gossip.core.errors import ConfigurationError
from gossip.stores.files import write_advice

NO_PORT = 0
"""A placeholder port number in the lock file, for a process that doesn't serve the node's API.

It is written by `rungossip --no-web` without Redis, and by the node that a site starts
automatically in development.
"""
_STOP_OR_MOVE = "Stop that process, or set another GOSSIP_DATA_DIR."


class LockHolder(msgspec.Struct, frozen=True):
    """The process that holds the lock, as it describes itself in the lock file.

    Data imports and workers that use Redis set only `pid`, `port`, `since` and `shared`.
    """

    pid: int
    port: int
    since: str
    """When the process acquired the lock, in ISO 8601 format and UTC."""
    shared: bool = False
    """Whether the process is a worker that uses Redis, and shares the lock with other workers."""
    url: str = ""
    """The node's public URL."""
    development: bool = False
    """Whether a site started this node automatically in development.

    Such a node releases the lock when another process calls `EngineLock.request`.
    """
    web: bool = False
    """Whether the process is a standalone node that was started by `daphne` or `runserver`."""
    endpoint: str | None = None
    """The URL that the node announces to its peers."""
    joins: set[int] = set()
    """The ports of the node's bootstrap peers, excluding peers on other machines."""


class DirectoryTaken(ConfigurationError):
    """Raised when another process holds the lock on the data directory."""

    def __init__(self, line: str, holder: LockHolder | None) -> None:
        """`holder` describes the other process, or is None if the lock file couldn't be parsed."""
        super().__init__(line)
        self.holder = holder


_held: WeakSet[EngineLock] = WeakSet()


def _release_after_fork() -> None:
    """Close the inherited lock files in a forked child, so that it doesn't keep them locked."""
    for lock in _held:
        lock.release()


os.register_at_fork(after_in_child=_release_after_fork)


class EngineLock:
    """The lock of one data directory."""

    def __init__(self, data_dir: Path) -> None:
        self.path = data_dir / "engine.lock"
        self._descriptor: int | None = None

    def acquire(self, port: int, *, shared: bool = False, **about: Any) -> None:
        """Acquire the lock, and write this process's ID and HTTP port to the lock file.

        `about` provides further fields of `LockHolder`.

        Raises:
            ConfigurationError: The lock can't be acquired. If it is taken, the message normally
                identifies the last process that acquired it.
        """
        try:
            self._descriptor = self._lock(fcntl.LOCK_SH if shared else fcntl.LOCK_EX)
            now = datetime.now(UTC).isoformat(timespec="seconds")
            holder = msgspec.json.encode(LockHolder(os.getpid(), port, now, shared, **about))
            os.ftruncate(self._descriptor, 0)
            os.pwrite(self._descriptor, holder, 0)
            _held.add(self)
        except OSError as error:
            self.release()
            advice = write_advice(
                error,
                "Check that this user can write to it, and that the disk supports file locks.",
            )
            raise ConfigurationError(
                f"The file {self.path.name} in GOSSIP_DATA_DIR={self.path.parent} cannot be locked"
                f" ({error.strerror}). {advice}"
            ) from error

    def release(self) -> None:
        """Release the lock, if it is ours.

        This doesn't delete the file. Another process may already have opened it, and would then
        lock a deleted file.
        """
        if self._descriptor is not None:
            os.close(self._descriptor)
            self._descriptor = None

    def request(self) -> None:
        """Ask the lock's holder to release it. Call this repeatedly until the lock is free.

        Only a node that a site started automatically in development responds to this request.
        """
        with suppress(OSError):
            os.utime(self.path)

    def last_request(self) -> int | None:
        """Return the lock file's modification time, or None if the file is gone or inaccessible.

        Another process updates this time by calling `request`, to ask for the lock.
        """
        with suppress(OSError):
            return self.path.stat().st_mtime_ns
        return None

    def last_holder(self) -> LockHolder | None:
        """Return the last process that acquired the lock, if known. It may have exited."""
        with suppress(OSError, msgspec.DecodeError, UnicodeDecodeError):
            return msgspec.json.decode(self.path.read_bytes(), type=LockHolder)
        return None

    def _lock(self, kind: int) -> int:
        # Programs that we start don't inherit this descriptor (PEP 446). That matters because they
        # could outlive this process and keep the lock.
        descriptor = os.open(self.path, os.O_RDWR | os.O_CREAT, 0o600)
        try:
            fcntl.flock(descriptor, kind | fcntl.LOCK_NB)
        except BlockingIOError:
            os.close(descriptor)
            raise self._taken() from None
        return descriptor

    def _taken(self) -> DirectoryTaken:
        directory = f"GOSSIP_DATA_DIR={self.path.parent}"
        if (holder := self.last_holder()) is None:
            # The other process has the lock, but has not written to the file yet.
            line = f"{directory} is in use by another process. {_STOP_OR_MOVE}"
            return DirectoryTaken(line, None)
        taken = f"{directory} is in use: process {holder.pid}"
        if holder.shared:
            return DirectoryTaken(
                f"{taken} is a worker of this node, and uses Redis. Set the same GOSSIP_REDIS_URL"
                " to join it. For a second node, set another GOSSIP_DATA_DIR.",
                holder,
            )
        if holder.port == NO_PORT:
            line = f"{taken} runs this node, and started at {holder.since}. {_STOP_OR_MOVE}"
            return DirectoryTaken(line, holder)
        return DirectoryTaken(
            f"{taken} runs this node on port {holder.port}. Stop it, or add a worker with"
            " `rungossip --no-web`. A second node needs a free PORT and another GOSSIP_DATA_DIR.",
            holder,
        )
