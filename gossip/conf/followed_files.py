"""Files that an operator may change while the node runs: keys, members, tokens, certificates."""

from collections.abc import Callable, Sequence
from pathlib import Path
from stat import S_ISREG
from typing import Final

from gossip.core.errors import ConfigurationError
from gossip.stores.files import NOT_UTF8, decoded
from gossip.texts.redaction import named_file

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
    """A file can't be used. The message gives the problem and its remedy in full sentences.

    The message must not quote a line or a value from the file, which may be a secret. It becomes
    part of a health reason, which every client that may read can see.
    """


class WatchedFiles[T]:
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
            self.problem = f"{error} The node keeps using the previous contents."
            return False
        self._read, self.problem = before, ""
        changed = content != self.content
        self.content = content
        return changed


class WatchedFile[T](WatchedFiles[T]):
    """A single text file that `poll` parses again after it has changed."""

    def __init__(self, name: str, path: Path, parse: Callable[[str], T]) -> None:
        """Read the file that the environment variable `name` points to.

        Raises `ConfigurationError` if the file is unreadable or invalid.
        """

        def load() -> T:
            try:
                return parse(_text(path))
            except UnusableFile as unusable:
                raise file_error(named_file(name, path), str(unusable)) from None

        super().__init__([path], load)


def file_error(name: str, why: str) -> ConfigurationError:
    """Return the error for an unusable file. `name` comes from `named_file`."""
    return ConfigurationError(f"{name} can't be used. {why}")


def unreadable(error: OSError) -> str:
    """Return the problem and the remedy for a file that couldn't be opened or read."""
    return (
        f"The file can't be read ({error.strerror}). Check the path, and that the user who runs the"
        " node has permission to read the file."
    )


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
                "It is not a regular file. Set the variable to the path of a file, rather than a"
                " directory or a pipe."
            )
        with path.open("rb") as file:
            data = file.read(MAX_TEXT_SIZE + 1)
    except OSError as error:
        raise UnusableFile(unreadable(error)) from None
    if len(data) > MAX_TEXT_SIZE:
        raise UnusableFile(
            f"The file is larger than the limit of {MAX_TEXT_SIZE:,} bytes. Check that the path"
            " points to the right file."
        )
    try:
        return decoded(data)
    except UnicodeError:
        raise UnusableFile(f"The file {NOT_UTF8}") from None
