"""Shows a plain `rungossip` which other processes of its node are running or starting.

In a standalone node with Redis, each process holds a shared lock on one byte of a file in the data
directory. A web server locks the byte at the offset of its port, and a worker locks the byte at
`NO_PORT`. Unlike a key in Redis or an HTTP request, this works while Redis is down and while the
other process is still starting, and the kernel removes the lock when that process is killed. A
process that was started without `GOSSIP_REDIS_URL` uses the same locks to notice that mistake.

A web process needs no data directory. If the file can't be used, the process stays invisible.
"""

import fcntl
import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import cache
from pathlib import Path
from typing import Final

from gossip.conf import NodeSettings
from gossip.core.errors import ConfigurationError
from gossip.stores.files import prepare_directory

_FILE: Final = "processes.lock"
_TESTING: Final = 65_536
"""The byte that a process locks while it tests another byte.

A test briefly locks the byte in question, so two simultaneous tests would find each other.
"""


def announce(settings: NodeSettings, port: int) -> None:
    """Show that this process serves `port`, or is a worker (`NO_PORT`), until it exits."""
    if settings.redis_url is not None and not settings.embedded:
        with suppress(OSError, ConfigurationError):
            fcntl.lockf(_descriptor(settings.data_dir), fcntl.LOCK_SH, 1, port)


def is_announced(settings: NodeSettings, port: int, count: int = 1) -> bool:
    """Return True if another process has announced any of `count` ports, starting at `port`.

    This process must not have announced any of them.
    """
    with suppress(OSError, ConfigurationError), _locked(settings.data_dir, _TESTING):
        try:
            with _locked(settings.data_dir, port, fcntl.LOCK_NB, count):
                return False
        except BlockingIOError, PermissionError:
            return True
    return False


def lacks_redis(settings: NodeSettings) -> bool:
    """Return True if this process has no Redis, but a web server in its data directory has."""
    # Check that the file exists, because `is_announced` would create it.
    may_lack = settings.redis_url is None and (settings.data_dir / _FILE).exists()
    return may_lack and is_announced(settings, 1, count=_TESTING - 1)


@contextmanager
def _locked(data_dir: Path, offset: int, flags: int = 0, count: int = 1) -> Iterator[None]:
    fcntl.lockf(_descriptor(data_dir), fcntl.LOCK_EX | flags, count, offset)
    try:
        yield
    finally:
        fcntl.lockf(_descriptor(data_dir), fcntl.LOCK_UN, count, offset)


@cache
def _descriptor(data_dir: Path) -> int:
    """Open the file once, because closing any descriptor would release all of our locks."""
    prepare_directory(data_dir)
    return os.open(data_dir / _FILE, os.O_RDWR | os.O_CREAT, 0o600)
