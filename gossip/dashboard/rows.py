"""Formats members, entries, times and sizes for display.

The results are plain text, not HTML. Invisible characters are escaped in keys and names, and long
values are truncated.
"""

import re
from datetime import UTC, datetime
from typing import NamedTuple
from urllib.parse import quote

import msgspec
from django.conf import settings
from django.utils import timezone

from gossip.core.members.record import PeerRecord
from gossip.core.replica.entries import Entry
from gossip.core.stats import MemberView
from gossip.texts.escaping import in_text, visible

SHORT_ID = 20
"""The maximum length of a node ID that is shown in full. Generated IDs have 66 characters."""
PREVIEW_LENGTH = 120
"""The number of characters of a value that are shown next to its key."""
MAX_SHOWN = 16_384
"""The size in bytes above which an expanded row truncates its value. A page has up to 25 values."""
STATUS_TEXTS = {"active": "active", "suspected": "suspected", "lost": "lost", "inactive": "left"}
"""The label that the pages show for each member status."""
UNKNOWN = "unknown"
"""The status that the pages show for every member while the worker doesn't respond."""
_MAX_TIMESTAMP = 253_402_300_799_000
"""The last second of the year 9999, in Unix milliseconds. `datetime` supports nothing later."""
_DATA = {None: "", True: "in sync", False: "differs"}
_LINK = {None: "", "keys": "encrypted", "tls": "TLS", "none": "not encrypted"}


class MemberTableRow(NamedTuple):
    node_id: str
    name: str
    """The member's display name, from `display_name()`."""
    status: str
    status_text: str
    since: str
    """When the member was last seen, in ISO 8601 format."""
    ago: str
    address: str
    href: str
    """The member's address if it is an HTTP URL that can be linked to, or else an empty string."""
    region: str
    software: str
    tags: list[str]
    data: str
    """Whether the member has the same data as this node: `in sync`, `differs`, or "" if unknown.

    A difference that has lasted less than 10 seconds is shown as `in sync`, because writes may
    still be in transit.
    """
    link: str
    """The connection's encryption: `encrypted`, `TLS`, `not encrypted`, or "" if not connected."""


class EntryTableRow(NamedTuple):
    key: str
    preview: str
    value: str
    rest: str
    """A note that the value is truncated, or an empty string. Truncated values can't be edited."""
    href: str
    tag: str
    """The entry's ETag, which the page sends as `If-Match` when the user changes the entry."""
    ttl: int
    """The number of seconds until the entry expires, or 0 if it never expires."""


def with_this_node(me: PeerRecord, others: list[MemberView]) -> list[MemberView]:
    """Return this node followed by `others`, because `services.members()` omits this node."""
    return [MemberView(record=me, status="active", heartbeat_count=0, linked=False), *others]


def as_unknown(view: MemberView) -> MemberView:
    """Return a member without the facts that only a running worker keeps up to date."""
    return MemberView(record=view.record, status=UNKNOWN, heartbeat_count=0, linked=False)


def member_row(view: MemberView, now: int) -> MemberTableRow:
    """Return the table row for a member. `now` is the node's Unix time in milliseconds."""
    record = view.record
    address = record.api_endpoint or record.gossip_endpoint or ""
    since = last_seen_at(view)
    return MemberTableRow(
        node_id=record.node_id,
        name=display_name(record),
        status=view.status,
        status_text=STATUS_TEXTS.get(view.status, UNKNOWN),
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
    """Return the member's tags as `name=value` strings, which is the form that searches match."""
    return [f"{name}={value}" for name, value in record.tags.items()]


def shown_tags(record: PeerRecord) -> list[str]:
    """Return the member's tags as `name=value` strings, with invisible characters escaped."""
    return [visible(text) for text in tag_texts(record)]


def last_seen_at(view: MemberView) -> int:
    """Return when a member was last seen, as Unix time in milliseconds.

    This is the earlier of `last_seen` and `silent_since`. `silent_since` alone could be too late,
    because a member becomes suspected only some seconds after its last message.
    """
    return min(filter(None, (view.record.last_seen, view.silent_since)), default=0)


def version_order(view: MemberView) -> tuple[list[int], str, str]:
    """Return a key that sorts members by version, so that 1.9.0 comes before 1.10.0.

    A peer can announce any text as its version, and a legacy node has only a protocol version.
    """
    numbers = [int(digits) for digits in re.findall("[0-9]+", view.record.software)]
    return numbers, view.record.software, view.record.version


def entry_row(entry: Entry, now: int) -> EntryTableRow:
    """Return the table row for an entry that has a value. `now` is Unix time in milliseconds."""
    text = entry.raw or b""
    whole = len(text) <= MAX_SHOWN
    shown = msgspec.json.format(text, indent=2) if whole else text[:MAX_SHOWN]
    if whole and len(shown) > 2 * MAX_SHOWN:
        # Indentation can make deeply nested JSON 30 times as long, so show the compact form.
        shown = text
    return EntryTableRow(
        key=visible(entry.key),
        preview=preview(text, PREVIEW_LENGTH),
        value=in_text(shown.decode(errors="ignore")),
        rest="" if whole else f"Showing the first {MAX_SHOWN:,} of {len(text):,} bytes.",
        href=path_of(entry.key),
        tag=entry.tag,
        ttl=0 if entry.expires_at is None else max(1, (entry.expires_at - now) // 1000),
    )


def preview(value: bytes, length: int) -> str:
    """Return the first characters of a value, and `…` if it has more."""
    text = value[: 4 * (length + 1)].decode(errors="ignore")
    return in_text(text if len(text) <= length else f"{text[:length]}…")


def path_of(key: str) -> str:
    """Return the relative URL of a key in the HTTP API, encoded so that browsers preserve it."""
    # Browsers resolve the path segments `.` and `..`, even if the dots are encoded as `%2E`. For
    # those keys, encode the preceding slash instead. The node decodes it.
    slash = "%2F" if key in {".", ".."} else "/"
    return f"gossip/data{slash}{quote(key, safe='')}"


def display_name(record: PeerRecord) -> str:
    """Return a node's name if it has one, or else its host and port, or else its shortened ID."""
    return short_id(record.node_id) if record.called == record.node_id else visible(record.called)


def short_id(node_id: str) -> str:
    """Abbreviate a long node ID to its first 10 and last 6 characters.

    People compare IDs by looking at the start and the end.
    """
    return visible(node_id if len(node_id) <= SHORT_ID else f"{node_id[:10]}…{node_id[-6:]}")


def ago(millis: int) -> str:
    """Format an age in milliseconds, as in `5 s ago`.

    A negative age, which occurs if another node's clock is ahead, is shown as `just now`.
    """
    seconds = max(0, millis // 1000)
    return "just now" if seconds < 2 else f"{duration(seconds)} ago"


def duration(seconds: int) -> str:
    """Format a duration using at most two units, as in `3 h 20 min`."""
    minutes, hours, days = seconds // 60, seconds // 3_600, seconds // 86_400
    if days:
        return f"{days} d {hours % 24} h"
    if hours:
        return f"{hours} h {minutes % 60} min"
    return f"{minutes} min {seconds % 60} s" if minutes else f"{seconds} s"


def size(count: int) -> str:
    """Format a number of bytes using the largest suitable unit, as in `1.5 MiB`."""
    for unit, scale in (("GiB", 2**30), ("MiB", 2**20), ("KiB", 2**10)):
        if count >= scale:
            return f"{count / scale:,.1f} {unit}"
    return f"{count:,} bytes"


def iso(millis: int) -> str:
    """Format Unix time in milliseconds as an ISO 8601 string in UTC, for the page's scripts."""
    moment = datetime.fromtimestamp(max(0, millis) / 1000, UTC)
    return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def clock(millis: int) -> str:
    """Format Unix time in milliseconds as a time of day, as in `06:03:21 UTC`."""
    return f"{_local(max(0, millis)):%H:%M:%S %Z}"


def moment(millis: int) -> str:
    """Format Unix time in milliseconds as a date and time, or as a number if it is out of range."""
    if not 0 < millis <= _MAX_TIMESTAMP:
        return f"{millis} ms"
    return f"{_local(millis):%Y-%m-%d %H:%M:%S %Z}"


def _local(millis: int) -> datetime:
    """Convert Unix time in milliseconds to Django's current time zone."""
    # Django has no default time zone in a project that sets `TIME_ZONE = None`.
    zone = timezone.get_current_timezone() if settings.TIME_ZONE else UTC
    try:
        return datetime.fromtimestamp(millis / 1000, zone)
    except OverflowError, ValueError:
        # East of Greenwich, the last hours of 9999 fall in the year 10000, so show them in UTC.
        return datetime.fromtimestamp(millis / 1000, UTC)
