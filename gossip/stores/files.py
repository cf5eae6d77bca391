"""File helpers: the data directory, `fsync`, atomic creation and private permissions."""

import fcntl
import os
import stat
import tempfile
from contextlib import suppress
from pathlib import Path

from gossip.core.errors import ConfigurationError


def prepare_directory(data_dir: Path) -> None:
    """Create the data directory, for its owner alone, and check that it is writable.

    Raises `ConfigurationError`.
    """
    try:
        with suppress(FileExistsError):
            data_dir.mkdir(mode=0o700, parents=True)
            # The directory will hold a private key. An existing one may have the user's files too.
            create_once(data_dir / ".gitignore", b"*\n")
        with tempfile.TemporaryFile(dir=data_dir):
            pass
    except OSError as error:
        raise ConfigurationError(
            f"GOSSIP_DATA_DIR={data_dir} cannot be written ({error.strerror}): "
            "name a directory that this user may create or write"
        ) from error


def sync(descriptor: int) -> None:
    """Return once the content of an open file or directory survives a power failure."""
    # On macOS `fsync` leaves the data in the drive's cache. Some file systems lack the alternative.
    if (full := getattr(fcntl, "F_FULLFSYNC", None)) is not None:
        with suppress(OSError):
            fcntl.fcntl(descriptor, full)
            return
    os.fsync(descriptor)


def sync_path(path: Path) -> None:
    """Like `sync`. Not for a database that this process has open, which would lose its locks."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        sync(descriptor)
    finally:
        os.close(descriptor)


def create_once(path: Path, content: bytes) -> None:
    """Create a private file atomically and durably.

    An existing file stays: several workers of one node may start for the first time together.
    """
    # The temporary file has a unique name and mode 0600.
    with tempfile.NamedTemporaryFile(
        dir=path.parent, prefix=f"{path.stem}-", suffix=".new"
    ) as file:
        file.write(content)
        file.flush()
        sync(file.fileno())
        with suppress(FileExistsError):
            # Unlike a rename, a link replaces nothing.
            os.link(file.name, path)
    sync_path(path.parent)


def keep_private(*files: Path) -> None:
    """Remove the permissions of group and others. Skips files that are missing or not ours."""
    for file in files:
        with suppress(OSError):
            mode = file.stat().st_mode
            if stat.S_ISREG(mode) and mode & 0o077:
                file.chmod(mode & 0o700)
