"""The lock that allows one engine per data directory.

The workers of a node with Redis share it, because the lease and the epoch decide which of them is
active. Without Redis, the process that has it runs the engine.

It is an advisory lock of the kernel (`flock`), so a killed process leaves none behind; the text in
the file names the holder. Commands that run beside a node do not take it.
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

NO_PORT = 0
"""What `rungossip --no-web` writes into the lock file instead of a port, since it has none."""


class LockHolder(msgspec.Struct, frozen=True):
    """The process that runs the node, as it describes itself in the lock file."""

    pid: int
    port: int
    since: str
    """ISO 8601, UTC."""
    shared: bool = False
    """Whether it is a worker with Redis, which shares the lock with other workers."""
    url: str = ""
    """The public URL of its node."""
    development: bool = False
    """Whether it runs a development node, which releases the lock after `EngineLock.request`."""
    web: bool = False
    """Whether it is the `daphne` or `runserver` of a standalone node."""
    endpoint: str | None = None
    """The URL that it announces to peers."""
    joins: set[int] = set()
    """The ports of its bootstrap peers on this machine."""


class DirectoryTaken(ConfigurationError):
    """Another process runs the node of this directory."""

    def __init__(self, line: str, holder: LockHolder | None) -> None:
        """`holder`: that process, if the lock file names it."""
        super().__init__(line)
        self.holder = holder


_held: WeakSet["EngineLock"] = WeakSet()


def _release_after_fork() -> None:
    """Release the locks in a forked process: it must not keep those of its parent."""
    for lock in _held:
        lock.release()


os.register_at_fork(after_in_child=_release_after_fork)


class EngineLock:
    """The lock of one data directory."""

    def __init__(self, data_dir: Path) -> None:
        self.path = data_dir / "engine.lock"
        self._descriptor: int | None = None

    def acquire(self, port: int, *, shared: bool = False, **about: Any) -> None:
        """Take the lock, and write this process and its HTTP port into the file.

        `about` has further fields of `LockHolder`.

        Raises `ConfigurationError`, whose line names the process that has the lock, or the latest
        of those that share it.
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
            raise ConfigurationError(
                f"GOSSIP_DATA_DIR={self.path.parent}: {self.path.name} cannot be locked "
                f"({error.strerror})"
            ) from error

    def release(self) -> None:
        """Release the lock, if it is ours.

        The file stays: a process that has opened it already would lock a deleted file.
        """
        if self._descriptor is not None:
            os.close(self._descriptor)
            self._descriptor = None

    def request(self) -> None:
        """Ask a holder in development to release the lock. Repeat it until it has."""
        with suppress(OSError):
            os.utime(self.path)

    def last_request(self) -> int | None:
        """Return a number that changes with each `request`; None once the file is gone."""
        with suppress(OSError):
            return self.path.stat().st_mtime_ns
        return None

    def _lock(self, kind: int) -> int:
        # Programs that we start do not inherit it (PEP 446): they might outlive us and keep it.
        descriptor = os.open(self.path, os.O_RDWR | os.O_CREAT, 0o600)
        try:
            fcntl.flock(descriptor, kind | fcntl.LOCK_NB)
        except BlockingIOError:
            holder = os.read(descriptor, 4096)
            os.close(descriptor)
            raise self._taken(holder) from None
        return descriptor

    def _taken(self, text: bytes) -> DirectoryTaken:
        directory = f"GOSSIP_DATA_DIR={self.path.parent}"
        try:
            holder = msgspec.json.decode(text, type=LockHolder)
        except (msgspec.DecodeError, UnicodeDecodeError):
            # The other process has the lock, but has not written to the file yet.
            line = f"{directory} is in use by another process: set another GOSSIP_DATA_DIR"
            return DirectoryTaken(line, None)
        if holder.shared:
            return DirectoryTaken(
                f"{directory} is in use: process {holder.pid} is a worker of this node since"
                f" {holder.since}; stop the workers, or set GOSSIP_REDIS_URL as they do,"
                " or another GOSSIP_DATA_DIR",
                holder,
            )
        if holder.port == NO_PORT:
            line = (
                f"{directory} is in use: process {holder.pid} runs this node since {holder.since}"
            )
            return DirectoryTaken(line + ("; stop it" if holder.development else ""), holder)
        return DirectoryTaken(
            f"{directory} is in use: process {holder.pid} runs this node on port {holder.port} "
            f"since {holder.since}; use http://localhost:{holder.port}, "
            "or add a worker with `rungossip --no-web`. For a second node, set the variable PORT "
            "to a free port; it uses data/<PORT>, unless you set another GOSSIP_DATA_DIR",
            holder,
        )
