"""Imports the lines of an export into a database, without the command around it."""

from collections.abc import Iterable, Iterator

from gossip.core.limits import Limits
from gossip.formats.detection import Format
from gossip.formats.reading import Reader
from gossip.stores.archive import ImportProgress, merge

LINE = Limits().value + 8_192
"""The maximum size of an export line in bytes: the largest value, plus the other fields."""


def read(
    lines: Iterable[bytes], limits: Limits, latest: int, *, alias: str
) -> Iterator[ImportProgress]:
    """Merge the lines of an export, whose versions go up to `latest`. Raises `ArchiveFault`."""
    texts = (line.decode(errors="replace") for line in lines)
    placed = Reader(texts, limits, latest, known=Format.EXPORT)
    yield from merge((entry for _, entry in placed), alias=alias)
