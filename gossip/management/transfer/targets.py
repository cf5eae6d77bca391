"""The file that an export writes."""

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from tempfile import NamedTemporaryFile
from typing import BinaryIO

from gossip.management.transfer.options import STDIO
from gossip.stores.files import sync, sync_path
from gossip.utils.escaping import in_text


@contextmanager
def atomic_write(file: str) -> Iterator[BinaryIO]:
    """Yield a new file, which replaces the old one once it is complete and on disk.

    A link stays, and leads to the new file. A device or a pipe, such as `/dev/stdout`, stays too.
    """
    if file == STDIO:
        yield sys.stdout.buffer
        sys.stdout.buffer.flush()
        return
    path = Path(file)
    if path.exists() and not path.is_file():
        with path.open("wb") as target:
            yield target
        return
    path = path.resolve()
    with NamedTemporaryFile(dir=path.parent, prefix=f".{path.name}.", delete=False) as new:
        try:
            yield new  # type: ignore[misc]  # writes as a file does
            new.flush()
            sync(new.fileno())
            Path(new.name).replace(path)
        except BaseException:
            Path(new.name).unlink(missing_ok=True)
            raise
    # A directory that we may write to but not list cannot be flushed.
    with suppress(PermissionError):
        sync_path(path.parent)


def writer(target: BinaryIO) -> Callable[[bytes], object]:
    """Return what writes lines of an export: exactly, or for a terminal with more escapes.

    JSON allows some control characters in a string. Their escapes mean the same.
    """
    if not target.isatty():
        return target.write
    return lambda lines: target.write(in_text(lines.decode(errors="surrogateescape")).encode())
