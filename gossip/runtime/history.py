"""The history of this node for the last days. The journal keeps it across restarts."""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Final

import msgspec

MAX_RECORDS: Final = 20_000
"""Maximum number of records, some 5 MB: the samples of two weeks, or three days in which 25 members
flap ten times an hour.
"""
SAMPLE: Final = "sample"
"""The kind of a record that sums up one minute; its detail is a `Sample`."""


class Record(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One event in the history."""

    number: int
    """Greater than the numbers of all earlier records."""
    at: int
    """Wall time in milliseconds."""
    kind: str
    subject: str = ""
    """What it is about: a node id, a URL, a release, or the first word of a health reason."""
    name: str = ""
    """The display name of that node."""
    detail: str = ""


class Sample(msgspec.Struct, frozen=True):
    """Sums up one minute of the node."""

    writes: float
    """Local writes per second."""
    frames: float
    """Received frames per second."""
    commit: float | None
    """Milliseconds within which 99 % of the commits were durable; None without local writes."""
    lag: float | None
    """Milliseconds of delay that 99 % of the node's timers did not exceed."""
    members: int
    """Other members that were active."""
    keys: int


class History:
    """The records of this run of the node and of earlier ones."""

    def __init__(self, store: Callable[[Record], None]) -> None:
        """`store` hands a record to the journal."""
        self._store = store
        self._records: deque[Record] = deque(maxlen=MAX_RECORDS)

    def restore(self, records: Iterable[Record]) -> None:
        """Add the records of earlier runs, oldest first."""
        self._records.extend(records)

    def add(self, at: int, kind: str, subject: str = "", name: str = "", detail: str = "") -> None:
        """Record something that happened at `at`, in milliseconds."""
        number = self._records[-1].number + 1 if self._records else 1
        record = Record(number, at, kind, subject, name, detail)
        self._records.append(record)
        self._store(record)

    def page(
        self, kind: str = "", before: int | None = None, limit: int | None = None
    ) -> list[Record]:
        """Return the records of this kind whose number is below `before`, newest first.

        Without a kind, return all kinds but `SAMPLE`.
        """
        return list(islice(self._matching(kind, before), limit))

    def _matching(self, kind: str, before: int | None) -> Iterator[Record]:
        for record in reversed(self._records):
            if before is not None and record.number >= before:
                continue
            if record.kind == kind or (not kind and record.kind != SAMPLE):
                yield record
