"""Members and entries as rows of the page: visible texts of limited length, not yet HTML."""

from datetime import UTC, datetime, tzinfo
from typing import NamedTuple
from urllib.parse import quote

import msgspec
from django.conf import settings
from django.utils import timezone

from gossip.core.members.record import PeerRecord
from gossip.core.replica.entries import Entry
from gossip.core.stats import MemberView
from gossip.utils.escaping import in_text, visible

SHORT_ID = 20
"""Characters of the longest id that is shown in full; ours have 66."""
PREVIEW = 120
"""Characters of a value that are shown beside its key."""
SHOWN = 16_384
"""Bytes of a value that are shown when it is opened; a page has 25 values."""
STATUS_TEXTS = {"active": "active", "suspected": "suspected", "lost": "lost", "inactive": "left"}
"""What the pages call each status of a member."""
_LAST = 253_402_300_799_000
"""The last second of the year 9999, in milliseconds; Python has no later dates."""
_DATA = {None: "", True: "in sync", False: "differs"}
_LINK = {None: "", "keys": "encrypted", "tls": "TLS", "none": "not encrypted"}


class MemberTableRow(NamedTuple):
    node_id: str
    name: str
    """See `display_name`."""
    status: str
    status_text: str
    since: str
    """ISO 8601: its last sign of life."""
    ago: str
    address: str
    href: str
    """The address, if it may be a link."""
    region: str
    software: str
    tags: list[str]
    data: str
    """Whether it holds the same data, as of the last comparison."""
    link: str
    """How our link to it is encrypted; empty without a link."""


class EntryTableRow(NamedTuple):
    key: str
    preview: str
    value: str
    rest: str
    """Says how much of a long value is shown; that value cannot be changed on the page."""
    href: str
    tag: str
    """The tag of this version, for `If-Match` when somebody changes it."""
    ttl: int
    """Seconds until it expires; 0 if it does not."""


def with_this_node(me: PeerRecord, others: list[MemberView]) -> list[MemberView]:
    """Return all members, beginning with this node: the services list only the others."""
    return [MemberView(record=me, status="active", heartbeat_count=0, linked=False), *others]


def member_row(view: MemberView, now: int) -> MemberTableRow:
    """`now` is the node's wall clock in milliseconds."""
    record = view.record
    address = record.api_endpoint or record.gossip_endpoint or ""
    since = last_sign(view)
    return MemberTableRow(
        node_id=record.node_id,
        name=display_name(record),
        status=view.status,
        status_text=STATUS_TEXTS[view.status],
        since=iso(since),
        ago=ago(now - since),
        address=visible(address),
        href=address if address.startswith(("http://", "https://")) else "",
        region=visible(record.region),
        software=visible(record.software or f"protocol {record.version}"),
        tags=shown_tags(record),
        data=_DATA[view.same_data],
        link=_LINK[view.encryption],
    )


def tag_texts(record: PeerRecord) -> list[str]:
    """Return each tag as people search for it: `name=value`."""
    return [f"{name}={value}" for name, value in record.tags.items()]


def shown_tags(record: PeerRecord) -> list[str]:
    """Return each tag as pages show it."""
    return [visible(text) for text in tag_texts(record)]


def last_sign(view: MemberView) -> int:
    """Return when a member last showed life, in milliseconds: a suspicion begins seconds later."""
    return min(filter(None, (view.record.last_seen, view.silent_since)), default=0)


def entry_row(entry: Entry, now: int) -> EntryTableRow:
    """`entry` has a value; `now` is the wall clock in milliseconds."""
    text = entry.value or b""
    whole = len(text) <= SHOWN
    shown = msgspec.json.format(text, indent=2) if whole else text[:SHOWN]
    if whole and len(shown) > 2 * SHOWN:
        # Deep nesting can make it thirty times as long.
        shown = text
    return EntryTableRow(
        key=visible(entry.key),
        preview=preview(text, PREVIEW),
        value=in_text(shown.decode(errors="ignore")),
        rest="" if whole else f"Showing the first {SHOWN:,} of {len(text):,} bytes.",
        href=path_of(entry.key),
        tag=entry.tag,
        ttl=0 if entry.expires_at is None else max(1, (entry.expires_at - now) // 1000),
    )


def preview(value: bytes, length: int) -> str:
    """Return the first characters of a value, and `…` if it has more."""
    text = value[: 4 * (length + 1)].decode(errors="ignore")
    return in_text(text if len(text) <= length else f"{text[:length]}…")


def path_of(key: str) -> str:
    """Return the path of a key in the HTTP interface, as a browser can send it."""
    # Browsers resolve the segments `.` and `..`, even as `%2E`. The node decodes the slash.
    slash = "%2F" if key in {".", ".."} else "/"
    return f"gossip/data{slash}{quote(key, safe='')}"


def display_name(record: PeerRecord) -> str:
    """Return the name of a node, else its host and port, else its shortened id."""
    return short_id(record.node_id) if record.called == record.node_id else visible(record.called)


def short_id(node_id: str) -> str:
    """Shorten an id to its two ends, which people compare."""
    return visible(node_id if len(node_id) <= SHORT_ID else f"{node_id[:10]}…{node_id[-6:]}")


def ago(millis: int) -> str:
    """Return how long ago, in words. A time ahead, by the clock of another node, is now."""
    seconds = max(0, millis // 1000)
    return "just now" if seconds < 2 else f"{duration(seconds)} ago"


def duration(seconds: int) -> str:
    """Return a time span in its two largest units."""
    minutes, hours, days = seconds // 60, seconds // 3_600, seconds // 86_400
    if days:
        return f"{days} d {hours % 24} h"
    if hours:
        return f"{hours} h {minutes % 60} min"
    return f"{minutes} min {seconds % 60} s" if minutes else f"{seconds} s"


def size(count: int) -> str:
    """Return a number of bytes in the largest unit that fits."""
    for unit, scale in (("GiB", 2**30), ("MiB", 2**20), ("KiB", 2**10)):
        if count >= scale:
            return f"{count / scale:,.1f} {unit}"
    return f"{count:,} bytes"


def iso(millis: int) -> str:
    """Return the time as ISO 8601 in UTC, for scripts."""
    moment = datetime.fromtimestamp(max(0, millis) / 1000, UTC)
    return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def clock(millis: int) -> str:
    """Return the time of day, for people."""
    return f"{datetime.fromtimestamp(max(0, millis) / 1000, _zone()):%H:%M:%S %Z}"


def moment(millis: int) -> str:
    """Return the day and the time, for people; the number itself if it is no likely time."""
    if not 0 < millis <= _LAST:
        return f"{millis} ms"
    return f"{datetime.fromtimestamp(millis / 1000, _zone()):%Y-%m-%d %H:%M:%S %Z}"


def _zone() -> tzinfo:
    """Return the `TIME_ZONE` of a standalone node. Within a site, our pages show UTC."""
    return UTC if settings.GOSSIP.embedded else timezone.get_current_timezone()
