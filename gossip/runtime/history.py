"""The node's event history of the last few days, which the journal saves across restarts."""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Final

import msgspec

MAX_RECORDS: Final = 20_000
"""The maximum number of records, which use about 5 MB.

That is enough for almost two weeks of samples, or for three days with 200 other records an hour.
"""
SAMPLE: Final = "sample"
"""The `kind` of the records that summarize one minute. Their `detail` is a `Sample` as JSON."""


class Record(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One event in the node's history, as returned by `history`."""

    number: int
    """A sequence number, which is higher than that of every earlier record."""
    at: int
    """When the event happened, as Unix time in milliseconds."""
    kind: str
    """The type of event, such as `"started"`, `"peer_joined"` or `"trouble"`."""
    subject: str = ""
    """What the event is about, such as a node ID, a URL, a release or a health problem's name."""
    name: str = ""
    """The display name of the node that the event is about, if any."""
    detail: str = ""
    """Further information, whose form depends on `kind`."""


class Sample(msgspec.Struct, frozen=True):
    """A summary of one minute of the node's activity.

    To get one, call `history(SAMPLE)` and decode a record with
    `msgspec.json.decode(record.detail, type=Sample)`.
    """

    writes: float
    """The number of local writes per second."""
    frames: float
    """The number of valid frames received from other nodes per second."""
    commit: float | None
    """The 99th percentile of commit times in milliseconds, or `None` if none were measured."""
    lag: float | None
    """The 99th percentile of the delay of the node's timers, in milliseconds."""
    members: int
    """The number of other members that were active."""
    keys: int
    """The number of keys."""


class History:
    """The most recent history records, including those from before the node's last restart."""

    def __init__(self, store: Callable[[Record], None]) -> None:
        """Create an empty history, which calls `store` to save each new record."""
        self._store = store
        self._records: deque[Record] = deque(maxlen=MAX_RECORDS)

    def restore(self, records: Iterable[Record]) -> None:
        """Add the records of earlier runs, oldest first."""
        self._records.extend(records)

    def add(self, at: int, kind: str, subject: str = "", name: str = "", detail: str = "") -> None:
        """Add and save a record of an event. `at` is its Unix time in milliseconds."""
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
