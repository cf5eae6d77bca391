"""Lists one page of keys, either flat or grouped into folders by the separator `/`.

When the scan finds the first live key in a folder, it lists the folder and skips to the folder's
end. This avoids reading all the keys of a large folder.
"""

import time
from typing import Final, NamedTuple

from gossip.core.replica.entries import Entry
from gossip.core.replica.folders import end_of, folder_of
from gossip.dashboard.queries import MAX_SEARCH_LENGTH, ROWS, PageParams
from gossip.dashboard.rows import EntryTableRow, entry_row
from gossip.services.reads import Listing, aslices_of
from gossip.texts.escaping import literal, visible

SEPARATOR: Final = "/"
MAX_SCANNED: Final = 50_000
"""The number of entries after which the scan for one page stops.

This limits the work if the scan has to skip many expired keys that have no tombstone yet. The scan
also has to skip tombstones if it reads from the database because the worker is down.
"""
_MORE: Final = 500
"""How many entries to request at a time if the first listing didn't fill the page."""


class Link(NamedTuple):
    text: str
    href: str


class KeysPage(NamedTuple):
    folders: tuple[Link, ...] = ()
    rows: tuple[EntryTableRow, ...] = ()
    next_after: str = ""
    """The key after which the next page begins, or an empty string on the last page."""
    cut_short: bool = False
    """Whether the page may be incomplete because the scan stopped after `MAX_SCANNED` entries."""
    refusal: str = ""
    """The reason why the node can't list keys at the moment, or an empty string."""


class _Scan:
    """Reads entries in key order, and collects the folders and keys for one page."""

    def __init__(self, query: PageParams, now: int) -> None:
        self.prefix, self.after = literal(query.prefix)[:MAX_SEARCH_LENGTH], query.after
        self.folders: list[str] = []
        self.entries: list[Entry] = []
        self.scanned = 0
        self.full = False
        self._separator, self._now = "" if query.flat else SEPARATOR, now

    async def run(self) -> None:
        # One listing is enough, unless keys have expired or the database doesn't skip folders.
        limit = ROWS + 1
        while await self._read(limit) == limit and not self.full and self.scanned < MAX_SCANNED:
            limit = min(_MORE, MAX_SCANNED - self.scanned)

    async def _read(self, limit: int) -> int:
        """Add up to `limit` more entries to the page, and return how many were read."""
        # Accept a partial listing, because the page shows a warning if keys may be missing.
        wanted = Listing(self.prefix, self.after, limit, partial=True, unfiltered=True)
        before = self.scanned
        async for step in aslices_of(wanted._replace(separator=self._separator)):
            self.scanned += len(step)
            for entry in step:
                self._add(entry)
            if self.full:
                break
        return self.scanned - before

    def _add(self, entry: Entry) -> None:
        if self.full or entry.key <= self.after:
            return
        if not entry.lasts(self._now):
            self.after = entry.key
        elif len(self.folders) + len(self.entries) == ROWS:
            self.full = True
        elif folder := folder_of(entry.key, self.prefix, self._separator):
            self.folders.append(folder)
            self.after = end_of(folder)
        else:
            self.entries.append(entry)
            self.after = entry.key


async def page(query: PageParams, now: int) -> KeysPage:
    """Return one page of folders and keys. Raise `Unavailable` if the node can't list keys."""
    # `now` was read before the members were fetched, which can take seconds. Use the current time
    # if it is later, so that keys that have expired in the meantime are hidden.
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
    """Return a link to the top level, followed by a link to each folder in the current prefix."""
    links, path = [Link("All keys", _link(query, ""))], ""
    for name in literal(query.prefix)[:MAX_SEARCH_LENGTH].split(SEPARATOR)[:-1]:
        path += name + SEPARATOR
        links.append(Link(visible(name + SEPARATOR), _link(query, path)))
    return links


def _link(query: PageParams, prefix: str) -> str:
    return query.link(prefix=visible(prefix), after="")


def _shortened(scan: _Scan) -> str:
    """Return the key at which the scan ended, shortened so that it fits in a URL.

    To skip a folder, the scan uses the folder's name padded to 512 characters with U+10FFFF, the
    highest code point. This function keeps only one padding character. The next page may therefore
    repeat the folder, but only if a name in the folder starts with U+10FFFF.
    """
    if scan.folders and scan.after.startswith(scan.folders[-1]):
        return scan.after[: len(scan.folders[-1]) + 1]
    return scan.after
