"""Files that an operator may change while the node runs: keys, members, tokens, certificates."""

from collections.abc import Callable, Sequence
from pathlib import Path
from stat import S_ISREG
from typing import Final, Generic, TypeVar

from gossip.core.errors import ConfigurationError
from gossip.utils.secrecy import named_file
from gossip.utils.texts import Undecodable, utf8

T = TypeVar("T")

POLL_INTERVAL: Final = 2.0
"""Seconds between two polls of a file. A change applies once two polls in a row find it."""
LONGEST: Final = 16 * 1024 * 1024
"""Maximum bytes of a file: enough for all members, with the longest ids and short comments."""


class UnusableFile(Exception):
    """A file cannot be used. The message says why, and never quotes the file's content."""


class WatchedFiles(Generic[T]):
    """Files that are reloaded together. An invalid change leaves the old content in use."""

    def __init__(self, paths: Sequence[Path], load: Callable[[], T]) -> None:
        """`load` reads the files, now and after each change. It raises `ConfigurationError`."""
        self._paths = paths
        self._load = load
        # Taken before reading, so that a write in between counts as a change.
        self._seen = self._read = [_stamp(path) for path in paths]
        self.content = load()
        self.problem = ""

    def poll(self) -> bool:
        """Read the files if one has changed; return whether their content has."""
        before, self._seen = self._seen, [_stamp(path) for path in self._paths]
        if self._seen != before or (before == self._read and not self.problem):
            return False
        try:
            content = self._load()
        except ConfigurationError as error:
            self.problem = f"{error}; what it held before stays in force"
            return False
        self._read, self.problem = before, ""
        changed = content != self.content
        self.content = content
        return changed


class WatchedFile(WatchedFiles[T]):
    """One text file, whose content is what `parse` makes of it."""

    def __init__(self, name: str, path: Path, parse: Callable[[str], T]) -> None:
        """`name` is the environment variable. Raises `ConfigurationError`."""

        def load() -> T:
            try:
                return parse(_text(path))
            except UnusableFile as unusable:
                raise ConfigurationError(f"{named_file(name, path)}: {unusable}") from None

        super().__init__([path], load)


def _stamp(path: Path) -> tuple[int, ...] | None:
    """Return what changes when a file is written, replaced or made readable; None if missing."""
    try:
        now = path.stat()
    except OSError:
        return None
    return now.st_dev, now.st_ino, now.st_size, now.st_mtime_ns, now.st_ctime_ns


def _text(path: Path) -> str:
    try:
        # Reading a pipe may block for ever, and finds nothing the second time.
        if not S_ISREG(path.stat().st_mode):
            raise UnusableFile("it is not a regular file")
        with path.open("rb") as file:
            data = file.read(LONGEST + 1)
    except OSError as error:
        raise UnusableFile(f"it cannot be read ({error.strerror})") from None
    if len(data) > LONGEST:
        raise UnusableFile(f"it has more than {LONGEST:,} bytes")
    try:
        return utf8(data).decode()
    except Undecodable as error:
        raise UnusableFile(str(error)) from None
