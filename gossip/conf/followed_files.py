"""Files that an operator may change while the node runs: keys, members, tokens, certificates."""

from collections.abc import Callable, Sequence
from pathlib import Path
from stat import S_ISREG
from typing import Final, Generic, TypeVar

from gossip.core.errors import ConfigurationError
from gossip.utils.charsets import Undecodable, utf8
from gossip.utils.redaction import named_file

T = TypeVar("T")

POLL_INTERVAL: Final = 2.0
"""Seconds between polls of the tokens file and the TLS files. A change is applied once two
consecutive polls see it.
"""
MAX_TEXT_SIZE: Final = 16 * 1024 * 1024
"""The maximum size of a watched text file, in bytes.

This leaves room for the maximum number of members in a members file, each with a long node ID and a
short comment.
"""


class UnusableFile(Exception):
    """A file cannot be used.

    Neither text quotes a line or a value from the file.

    Args:
        summary: The problem, as a running node reports it in a health reason. Those reasons are
            also part of the `message` of `/readyz`, so this wording must not change.
        explanation: The problem and its remedy in full sentences, for an error at startup.
    """

    def __init__(self, summary: str, explanation: str) -> None:
        super().__init__(explanation)
        self.summary = summary


class _FileError(ConfigurationError):
    """An `UnusableFile` error whose texts start with the file's variable and path."""

    def __init__(self, file: str, unusable: UnusableFile) -> None:
        super().__init__(f"{file} can't be used. {unusable}")
        self.summary = f"{file}: {unusable.summary}"


class WatchedFiles(Generic[T]):
    """Files that are reloaded together. An invalid change leaves the old content in use."""

    def __init__(self, paths: Sequence[Path], load: Callable[[], T]) -> None:
        """Call `load` to read the files, now and after each change.

        `load` must raise `ConfigurationError` if the files are invalid.
        """
        self._paths = paths
        self._load = load
        # Record the files' metadata before reading, so that a write in between is seen as a change.
        self._seen = self._read = [_stamp(path) for path in paths]
        self.content = load()
        self.problem = ""

    def poll(self) -> bool:
        """Reload the files if needed, and return True if the content has changed.

        The first poll that sees a modification doesn't reload, because the write may still be in
        progress. The next poll reloads the files, unless they have been modified again.
        """
        before, self._seen = self._seen, [_stamp(path) for path in self._paths]
        if self._seen != before or (before == self._read and not self.problem):
            return False
        try:
            content = self._load()
        except ConfigurationError as error:
            why = error.summary if isinstance(error, _FileError) else str(error)
            self.problem = f"{why}; what it held before stays in force"
            return False
        self._read, self.problem = before, ""
        changed = content != self.content
        self.content = content
        return changed


class WatchedFile(WatchedFiles[T]):
    """A single text file that `poll` parses again after it has changed."""

    def __init__(self, name: str, path: Path, parse: Callable[[str], T]) -> None:
        """Read the file that the environment variable `name` points to.

        Raises `ConfigurationError` if the file is unreadable or invalid.
        """

        def load() -> T:
            try:
                return parse(_text(path))
            except UnusableFile as unusable:
                raise _FileError(named_file(name, path), unusable) from None

        super().__init__([path], load)


def _stamp(path: Path) -> tuple[int, ...] | None:
    """Return metadata that changes whenever the file is written, replaced or made readable.

    Returns None if the file is missing or inaccessible.
    """
    try:
        now = path.stat()
    except OSError:
        return None
    return now.st_dev, now.st_ino, now.st_size, now.st_mtime_ns, now.st_ctime_ns


def _text(path: Path) -> str:
    try:
        # Reject pipes. Reading one may block forever, and its content can't be read a second time.
        if not S_ISREG(path.stat().st_mode):
            raise UnusableFile(
                "it is not a regular file",
                "It is not a regular file. Set the variable to the path of a file, rather than a"
                " directory or a pipe.",
            )
        with path.open("rb") as file:
            data = file.read(MAX_TEXT_SIZE + 1)
    except OSError as error:
        raise UnusableFile(
            f"it cannot be read ({error.strerror})",
            f"The file can't be read ({error.strerror}). Check the path, and that the user who"
            " runs the node has permission to read the file.",
        ) from None
    if len(data) > MAX_TEXT_SIZE:
        raise UnusableFile(
            f"it has more than {MAX_TEXT_SIZE:,} bytes",
            f"The file is larger than the limit of {MAX_TEXT_SIZE:,} bytes. Check that the path"
            " points to the right file.",
        )
    try:
        return utf8(data).decode()
    except Undecodable as error:
        raise UnusableFile(str(error), f"The file can't be decoded, because {error}.") from None
