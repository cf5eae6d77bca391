"""Unix sockets whose paths may be longer than the operating system accepts.

The limit applies only to the path that is passed to `bind()` or `connect()`. A socket in a deep
directory can therefore be reached through a shorter path, which only has to exist during that call.
"""

import errno
import fcntl
import os
import socket
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

MAX_PATH_BYTES: Final = 103
"""The longest socket path, in bytes, that Linux, macOS and the BSDs all accept."""
DESCRIPTORS: Final = Path("/proc/self/fd")
"""The directory in which Linux provides a path for each open file of the process."""
LINKS: Final = Path("/tmp")  # noqa: S108  # `short_path` creates a private directory in it.
"""The directory for temporary symlinks on systems without `/proc`.

We don't use `TMPDIR`, because its path may itself be too long for a socket.
"""


@contextmanager
def short_path(path: Path) -> Iterator[str]:
    """Provide a path to the same socket that is short enough for `bind()` and `connect()`.

    The path is only valid inside the block. Keep the block brief, because on a system without
    `/proc`, a process that is killed inside it leaves a link behind.

    Raises:
        OSError: The socket's directory can't be opened, or the link can't be created.
    """
    if len(os.fsencode(path)) <= MAX_PATH_BYTES:
        yield str(path)
    elif DESCRIPTORS.is_dir():
        # This also works in a container that has no writable temporary directory.
        descriptor = os.open(path.parent, os.O_RDONLY | os.O_DIRECTORY)
        try:
            yield str(DESCRIPTORS / str(descriptor) / path.name)
        finally:
            os.close(descriptor)
    else:
        # The new directory has a random name and only its owner can enter it, so other users can
        # neither create the link in advance nor redirect it.
        with TemporaryDirectory(prefix="gossip-", dir=LINKS) as private:
            link = Path(private, "link")
            link.symlink_to(path.parent.absolute())
            yield str(link / path.name)


def private_socket(path: Path) -> socket.socket:
    """Return a socket that is bound to `path`, and to which only its owner may connect.

    The socket isn't listening yet. That prevents other users from connecting before its file has
    been restricted, which a permissive umask would otherwise allow.

    Raises:
        OSError: The socket can't be created, or other users would be able to connect to it.
    """
    sock = socket.socket(socket.AF_UNIX)
    try:
        with short_path(path) as short:
            sock.bind(short)
        try:
            path.chmod(0o600)
        except OSError:
            # Some file systems can't change the mode of a socket. It is still private if only its
            # owner has write permission, which `connect()` requires.
            if path.stat().st_mode & 0o022:
                path.unlink()
                raise
    except BaseException:
        sock.close()
        raise
    return sock


def claim(path: Path) -> bool:
    """Reserve `path` until this process ends, and remove a socket that was abandoned there.

    Returns False if another process has claimed the path, or has bound a socket to it.

    Raises:
        OSError: The lock file can't be created, or the socket can't be examined or removed.
    """
    # The lock keeps two starting processes from removing each other's new socket. We never close
    # or delete the file. The kernel releases the lock on exit, and forks don't inherit it.
    lock = os.open(f"{path}.claim", os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW, 0o600)
    with suppress(BlockingIOError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as probe:
        fcntl.lockf(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        # Other programs don't use our lock. A datagram probe fails with EPROTOTYPE as soon as a
        # server has called `bind()`, whereas a stream probe would be refused until `listen()`.
        if path.is_socket() and probe.connect_ex(str(path)) == errno.ECONNREFUSED:
            path.unlink()
        return not path.is_socket()
    return False


def connected_socket(path: str) -> socket.socket:
    """Return a non-blocking socket that is connected to the Unix socket at `path`.

    This never waits, because the kernel accepts or refuses a local connection immediately, even if
    the server is paused.

    Raises:
        OSError: No server is listening there, or its queue of new connections is full.
    """
    sock = socket.socket(socket.AF_UNIX)
    try:
        sock.setblocking(False)
        with short_path(Path(path)) as short:
            sock.connect(short)
    except BaseException:
        sock.close()
        raise
    return sock
