"""Parses the status page's query parameters, and filters, sorts and paginates the members."""

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple
from urllib.parse import urlencode

from django.http import QueryDict

from gossip.core.stats import MemberView
from gossip.dashboard.rows import MemberTableRow, display_name, member_row, tag_texts, version_order
from gossip.texts.escaping import literal

ROWS: Final = 25
"""The number of rows on one page of a list, which keeps the page readable in a large cluster."""
MAX_SEARCH_LENGTH: Final = 512
"""The maximum length of a search text, in characters. No key or node ID is longer than this."""
PREFIX: Final = 6 * MAX_SEARCH_LENGTH
"""The maximum length of the `prefix` parameter. An escaped byte takes up to six characters."""
VIEWS: Final = {
    "overview": "Overview",
    "members": "Members",
    "services": "Services",
    "keys": "Entries",
    "history": "History",
    "counters": "Counters",
}
"""The title of each view (tab) of the status page.

The `view` query parameter selects a view. Separate URL paths could clash with those of the site
that includes the page.
"""
STATUSES: Final = ("all", "active", "suspected", "lost", "inactive")
WORST_FIRST: Final = {"lost": 0, "suspected": 1, "inactive": 2, "unknown": 3, "active": 4}
_ORDERS: Final[dict[str, Callable[[MemberView], object]]] = {
    "trouble": lambda view: (WORST_FIRST[view.status], -(view.silent_since or 0)),
    "name": lambda _: 0,
    "seen": lambda view: view.record.last_seen,
    "software": version_order,
    "data": lambda view: view.same_data is not False,
}
"""The sort key for each value of the `sort` parameter. Members that tie are sorted by name."""
SORTS: Final = tuple(_ORDERS)


class PageParams(NamedTuple):
    """The query parameters of the status page. `parse` truncates or replaces invalid values."""

    view: str = "overview"
    prefix: str = ""
    after: str = ""
    flat: bool = False
    """Whether to list all keys that have the prefix, instead of grouping them into folders."""
    tag: str = ""
    member: str = ""
    status: str = "all"
    sort: str = "trouble"
    page: int = 1
    before: int = 0
    """The History view shows only events with a lower record number than this. 0 means no limit."""

    def link(self, **changes: str | int) -> str:
        """Return the current page's query string, with the given parameters changed."""
        wanted = self._asdict() | changes
        default = PageParams()._asdict()
        given = {name: 1 if v is True else v for name, v in wanted.items() if v != default[name]}
        return f"?{urlencode(given)}"


@dataclass(frozen=True)
class Page[Row]:
    """One page of a list."""

    rows: list[Row]
    found: int
    first: int
    last: int
    previous: str
    """The query string of the previous page, or an empty string on the first page."""
    next: str


def parse(given: QueryDict) -> PageParams:
    status, sort = given.get("status", "all"), given.get("sort", "trouble")
    view = given.get("view", "")
    return PageParams(
        view=view if view in VIEWS else "overview",
        prefix=given.get("prefix", "")[:PREFIX],
        after=given.get("after", "")[:MAX_SEARCH_LENGTH],
        flat=given.get("flat") == "1",
        tag=given.get("tag", "")[:MAX_SEARCH_LENGTH],
        member=given.get("member", "")[:MAX_SEARCH_LENGTH],
        status=status if status in STATUSES else "all",
        sort=sort if sort in _ORDERS else "trouble",
        page=_number(given.get("page", ""), 7) or 1,
        before=_number(given.get("before", ""), 16),
    )


def paged[Item, Row](
    query: PageParams, found: Sequence[Item], row: Callable[[Item], Row]
) -> Page[Row]:
    """Return the requested page of `found`, or the last page if the page number is too high."""
    pages = max(1, -(-len(found) // ROWS))
    number = min(query.page, pages)
    first = ROWS * (number - 1)
    rows = [row(item) for item in found[first : first + ROWS]]
    return Page(
        rows=rows,
        found=len(found),
        first=min(first + 1, len(found)),
        last=first + len(rows),
        previous=query.link(page=number - 1) if number > 1 else "",
        next=query.link(page=number + 1) if number < pages else "",
    )


def members(query: PageParams, all_members: list[MemberView], now: int) -> Page[MemberTableRow]:
    """Return one page of the members that match the status filter and the search.

    The search looks in each member's name, ID, URLs and tags. A search such as `role=` finds only
    the members that have the tag `role`, and not those that have `db_role`.
    """
    found = [view for view in all_members if _matches(view, query)]
    found.sort(key=lambda view: display_name(view.record).lower())
    found.sort(key=_ORDERS[query.sort])  # type: ignore[arg-type]  # every sort key is comparable
    return paged(query, found, lambda view: member_row(view, now))


def _matches(view: MemberView, query: PageParams) -> bool:
    if query.status not in {"all", view.status}:
        return False
    text = literal(query.member).casefold()
    record = view.record
    if tag := re.fullmatch(r"([\w.-]+)=", text):
        return any(name.casefold() == tag[1] for name in record.tags)
    texts = (record.name, record.node_id, record.api_endpoint or "", record.gossip_endpoint or "")
    return any(text in each.casefold() for each in (*texts, *tag_texts(record)))


def _number(text: str, digits: int) -> int:
    """Parse a non-negative integer. Return 0 if it is invalid or has `digits` or more digits."""
    return int(text) if text.isascii() and text.isdigit() and len(text) < digits else 0
