"""One page of keys, as a flat list or as the folders that `/` makes of them.

The first key of a folder shows that it exists. The listing then continues behind the folder, so a
page costs the same however many keys its folders hold.
"""

import time
from typing import Final, NamedTuple

from gossip.core.replica.entries import Entry
from gossip.dashboard.queries import ROWS, TEXT, PageParams
from gossip.dashboard.rows import EntryTableRow, entry_row
from gossip.services.data import Listing, aslices_of
from gossip.utils.escaping import literal, visible

SEPARATOR: Final = "/"
MAX_SCANNED: Final = 50_000
"""Entries that one page reads at most. Only deleted and expired keys take it that far."""
_LAST: Final = "\U0010ffff"


class Link(NamedTuple):
    text: str
    href: str


class KeysPage(NamedTuple):
    folders: tuple[Link, ...] = ()
    rows: tuple[EntryTableRow, ...] = ()
    next_after: str = ""
    """The key after which the next page begins; empty on the last page."""
    cut_short: bool = False
    """Whether the page ends early, at `MAX_SCANNED`."""
    refusal: str = ""
    """Why the node lists nothing now."""


class _Scan:
    """Collects one page from entries in the order of their keys."""

    def __init__(self, query: PageParams, now: int) -> None:
        self.prefix, self.after = literal(query.prefix)[:TEXT], query.after
        self.folders: list[str] = []
        self.entries: list[Entry] = []
        self.scanned = 0
        self.full = False
        self._flat, self._now = query.flat, now

    async def run(self) -> None:
        while await self._read_to_a_large_folder():
            pass

    async def _read_to_a_large_folder(self) -> bool:
        """Read until a step ends inside a listed folder. Returns whether to skip to its end."""
        # The page says so if keys may be missing.
        wanted = Listing(self.prefix, self.after, tombstones=True, partial=True)
        async for step in aslices_of(wanted):
            self.scanned += len(step)
            for entry in step:
                self._add(entry)
                if self.full:
                    return False
            if self.scanned >= MAX_SCANNED:
                return False
            if self.after > step[-1].key:
                return True
        return False

    def _add(self, entry: Entry) -> None:
        if entry.key <= self.after:
            return
        if not entry.lasts(self._now):
            self.after = entry.key
        elif len(self.folders) + len(self.entries) == ROWS:
            self.full = True
        elif self._flat or (end := entry.key.find(SEPARATOR, len(self.prefix))) < 0:
            self.entries.append(entry)
            self.after = entry.key
        else:
            self.folders.append(entry.key[: end + 1])
            # The greatest key that the folder can hold.
            self.after = self.folders[-1].ljust(TEXT, _LAST)


async def page(query: PageParams, now: int) -> KeysPage:
    """Return one page of folders and keys; other tasks run meanwhile. Raises `Unavailable`."""
    # `now` is old in a process that has lost its worker, and keys go on expiring.
    scan = _Scan(query, max(now, time.time_ns() // 1_000_000))
    await scan.run()
    cut_short = not scan.full and scan.scanned >= MAX_SCANNED
    return KeysPage(
        tuple(Link(visible(name), _link(query, name)) for name in scan.folders),
        tuple(entry_row(entry, now) for entry in scan.entries),
        _shortened(scan) if scan.full or cut_short else "",
        cut_short,
    )


def breadcrumbs(query: PageParams) -> list[Link]:
    """Return the root, and each folder of the prefix."""
    links, path = [Link("All keys", _link(query, ""))], ""
    for name in literal(query.prefix)[:TEXT].split(SEPARATOR)[:-1]:
        path += name + SEPARATOR
        links.append(Link(visible(name + SEPARATOR), _link(query, path)))
    return links


def _link(query: PageParams, prefix: str) -> str:
    return query.link(prefix=visible(prefix), after="")


def _shortened(scan: _Scan) -> str:
    """Return where the scan ended, short enough for a URL.

    At worst the next page repeats the last folder, if a name in it begins with U+10FFFF.
    """
    if scan.folders and scan.after.startswith(scan.folders[-1]):
        return scan.after[: len(scan.folders[-1]) + 1]
    return scan.after
