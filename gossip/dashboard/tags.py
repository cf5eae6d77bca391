"""The Services view of the status page, which groups members by tag name and tag value."""

from collections import defaultdict
from typing import Final, NamedTuple

from gossip.core.stats import MemberView
from gossip.dashboard.queries import WORST_FIRST, Page, PageParams, paged
from gossip.dashboard.rows import display_name
from gossip.dashboard.summaries import by_status
from gossip.texts.escaping import literal, visible

MAX_SHOWN: Final = 6
"""The maximum number of values shown for each tag, and of members shown for each value.

The Members view lists the rest.
"""


class Holder(NamedTuple):
    """A member that has a tag."""

    name: str
    status: str


class TagValue(NamedTuple):
    value: str
    holders: list[Holder]
    left_out: int


class Service(NamedTuple):
    """A tag name, with its values and the members that have them."""

    name: str
    counts: str
    """Member counts by status, as in `2 active, 1 suspected`.

    A member is counted if it has this tag, and its `name=value` matches the search.
    """
    status: str
    """The worst status among the members that have this tag and match the search."""
    values: list[TagValue]
    left_out: int
    href: str
    """The URL of the Members view, with a search for the tag's name followed by `=`."""


def services(query: PageParams, all_members: list[MemberView]) -> Page[Service]:
    """Return one page of the tags whose `name=value` contains the search text, sorted by name.

    Members that have left are ignored.
    """
    text = literal(query.tag).casefold()
    members = [(view.record, view.status) for view in all_members if view.status != "inactive"]
    found = defaultdict[str, dict[str, list[Holder]]](dict)
    for record, status in members:
        holder = Holder(display_name(record), status)
        for name, value in record.tags.items():
            if text in f"{name}={value}".casefold():
                found[name].setdefault(value, []).append(holder)
    return paged(query, sorted(found), lambda name: _service(name, found[name]))


def _service(name: str, values: dict[str, list[Holder]]) -> Service:
    # Failed members come first, so that a truncated list still shows them.
    for holders in values.values():
        holders.sort(key=lambda holder: (WORST_FIRST[holder.status], holder.name.lower()))
    ordered = sorted(values.items(), key=lambda item: (WORST_FIRST[item[1][0].status], item[0]))
    shown = [
        TagValue(visible(value), holders[:MAX_SHOWN], len(holders[MAX_SHOWN:]))
        for value, holders in ordered[:MAX_SHOWN]
    ]
    return Service(
        name=visible(name),
        counts=by_status(holder.status for holders in values.values() for holder in holders),
        status=shown[0].holders[0].status,
        values=shown,
        left_out=len(ordered[MAX_SHOWN:]),
        href=PageParams(view="members", member=visible(f"{name}=")).link(),
    )
