"""The query of the status page, and the members and the data that match it."""

from collections.abc import Callable
from typing import Final, NamedTuple
from urllib.parse import urlencode

from django.http import QueryDict

from gossip import services
from gossip.core.replica.entries import Entry
from gossip.core.stats import MemberView
from gossip.dashboard.rows import (
    EntryTableRow,
    MemberTableRow,
    display_name,
    entry_row,
    member_row,
    tag_texts,
)
from gossip.utils.escaping import literal

ROWS: Final = 25
"""Rows of a list on one page, so that it stays readable in a cluster of any size."""
TEXT: Final = 512
"""Characters of a filter that are used: no key and no id is longer."""
PREFIX: Final = 6 * TEXT
"""Characters of a prefix that are used: it may be a key of nothing but escapes."""
STATUSES: Final = ("all", "active", "suspected", "lost", "inactive")
_WORST_FIRST: Final = {"lost": 0, "suspected": 1, "inactive": 2, "active": 3}
_ORDERS: Final[dict[str, Callable[[MemberView], object]]] = {
    "trouble": lambda view: (_WORST_FIRST[view.status], -(view.silent_since or 0)),
    "name": lambda _: 0,
    "seen": lambda view: view.record.last_seen,
    "software": lambda view: (view.record.software, view.record.version),
    "data": lambda view: view.same_data is not False,
}
"""The orders of members; equal ones are in order of names."""
SORTS: Final = tuple(_ORDERS)


class PageParams(NamedTuple):
    """The query parameters of the page; invalid ones count as not given."""

    prefix: str = ""
    after: str = ""
    member: str = ""
    status: str = "all"
    sort: str = "trouble"
    page: int = 1
    before: int = 0
    """The number of a record; the history continues with older ones."""

    def link(self, **changes: str | int) -> str:
        """Return the query string of this page with these changes."""
        wanted = self._asdict() | changes
        default = PageParams()._asdict()
        return "?" + urlencode({name: v for name, v in wanted.items() if v != default[name]})


class MembersPage(NamedTuple):
    rows: list[MemberTableRow]
    found: int
    first: int
    last: int
    pages: int


class DataPage(NamedTuple):
    rows: list[EntryTableRow]
    next_after: str
    """The key after which the next page begins; empty on the last page."""
    refusal: str = ""
    """Why the node lists nothing now."""


def parse(given: QueryDict) -> PageParams:
    status, sort = given.get("status", "all"), given.get("sort", "trouble")
    return PageParams(
        prefix=given.get("prefix", "")[:PREFIX],
        after=given.get("after", "")[:TEXT],
        member=given.get("member", "")[:TEXT],
        status=status if status in STATUSES else "all",
        sort=sort if sort in _ORDERS else "trouble",
        page=_number(given.get("page", ""), 7) or 1,
        before=_number(given.get("before", ""), 16),
    )


def members(query: PageParams, all_members: list[MemberView], now: int) -> MembersPage:
    """Return one page of the members whose name, id, address or one tag contains the text."""
    found = [view for view in all_members if _matches(view, query)]
    found.sort(key=lambda view: display_name(view.record).lower())
    found.sort(key=_ORDERS[query.sort])  # type: ignore[arg-type]  # each order compares with itself
    pages = max(1, -(-len(found) // ROWS))
    first = ROWS * (min(query.page, pages) - 1)
    rows = [member_row(view, now) for view in found[first : first + ROWS]]
    return MembersPage(rows, len(found), min(first + 1, len(found)), first + len(rows), pages)


async def data(query: PageParams, now: int) -> DataPage:
    """Return one page of the data; other tasks run meanwhile."""
    prefix = literal(query.prefix)[:TEXT]
    steps = services.aslices(prefix=prefix, after=query.after, limit=ROWS + 1)
    found: list[Entry] = []
    async for step in steps:
        found += step
    more = len(found) > ROWS
    rows = [entry_row(entry, now) for entry in found[:ROWS]]
    return DataPage(rows, found[ROWS - 1].key if more else "")


def _matches(view: MemberView, query: PageParams) -> bool:
    if query.status not in {"all", view.status}:
        return False
    text = literal(query.member).casefold()
    record = view.record
    texts = (record.name, record.node_id, record.api_endpoint or "", record.gossip_endpoint or "")
    return any(text in each.casefold() for each in (*texts, *tag_texts(record)))


def _number(text: str, digits: int) -> int:
    """Return the number; 0 if it is none, or has `digits` digits or more."""
    return int(text) if text.isascii() and text.isdigit() and len(text) < digits else 0
