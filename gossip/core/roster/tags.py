"""Tags: key-value metadata in a member's record, as in Serf.

Tags from the settings are permanent. A tag set at run time overrides a configured tag with the same
name. When a tag expires, its own node publishes a new record without it, so expiry doesn't depend
on the clocks of other nodes.
"""

import re
from collections.abc import Callable, Mapping
from math import inf
from typing import NamedTuple

import msgspec

from gossip.core.errors import ConfigurationError, EntryFault, WriteRefused
from gossip.core.fields import to_json
from gossip.core.limits import Limits
from gossip.core.machine.context import Context
from gossip.core.machine.effects import Notice, NoticeKind
from gossip.core.members.record import LEGACY_DIGITS, MAX_LEGACY_PEERS, PeerRecord
from gossip.core.replica.entries import MAX_VERSION

MAX_JSON_BYTES = 1_024
"""The maximum size of a member's tags as compact JSON, in bytes. It is small because every change
sends all the tags to every member."""
_NAME = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,63}")
"""Valid tag names. They need no escaping in a URL, a shell or `GOSSIP_TAGS`."""
_MAX_DETAIL = 200
"""The maximum length of the description of a tag change in the log and the history."""
_LIMITS = Limits()


def checked_name(name: object) -> str:
    """Validate and return a tag name. Raises `EntryFault("tag")` if it is invalid."""
    if not (isinstance(name, str) and _NAME.fullmatch(name)):
        raise EntryFault(
            "tag",
            "a tag's name must consist of 1 to 64 ASCII letters, digits, '_', '.' or '-',"
            " and must not begin with '.' or '-'",
        )
    return name


def checked_value(value: object) -> str:
    """Validate and return a tag value. Raises `EntryFault("tag")` if it is invalid."""
    if not isinstance(value, str):
        raise EntryFault("tag", f"a tag's value must be a string, not {type(value).__name__}")
    try:
        value.encode()
    except UnicodeEncodeError:
        raise EntryFault("tag", "the value of a tag is not valid Unicode") from None
    # Convert to a plain string, because the JSON encoder rejects some `str` subclasses.
    # `str(value)` would call the subclass's own `__str__`.
    return str.__str__(value)


def notify_change(context: Context, before: dict[str, str], record: PeerRecord) -> None:
    """Emit a notice for the log and for watchers if the record's tags differ from `before`."""
    after = record.tags
    if after == before:
        return
    changed = (f"{name}={value}" for name, value in after.items() if before.get(name) != value)
    removed = (f"{name} removed" for name in before if name not in after)
    detail = ", ".join((*changed, *removed))
    if len(detail) > _MAX_DETAIL:
        detail = f"{detail[:_MAX_DETAIL]}…"
    context.emit(Notice(NoticeKind.PEER_UPDATED, record.node_id, detail, record.called, after))


class _RuntimeTag(NamedTuple):
    """A tag that was set at run time."""

    value: str
    ends: float
    """When the tag expires, in monotonic seconds."""


class OwnTags:
    """Keeps this node's tags in its record (`context.me`), and calls `renew` to publish them."""

    def __init__(self, context: Context, renew: Callable[[], None]) -> None:
        """Raises `ConfigurationError` if `GOSSIP_TAGS` is too large for our member record."""
        self._context = context
        self._renew = renew
        self._settings = context.config.tags
        self._runtime_tags: dict[str, _RuntimeTag] = {}
        if self._settings and (why := _too_large(context.me, self._settings)):
            raise ConfigurationError(f"GOSSIP_TAGS: {why}. Remove some tags, or shorten them.")
        self._put_into_record()

    def check(self, name: str, value: str | None, pending: Mapping[str, str]) -> None:
        """Raise `WriteRefused` if this tag change isn't allowed. None means removing the tag.

        `pending` has the tags that will be set before this change, and that need space too.
        """
        if value is None:
            if name in self._settings and name not in self._runtime_tags:
                raise WriteRefused("setting", f"the tag '{name}' is set in GOSSIP_TAGS")
            return
        tags = {**self._context.me.tags, **pending, name: value}
        # Reserve space for each configured tag even while it is overridden, because its value
        # returns when the override ends.
        for each, lasting in self._settings.items():
            tags[each] = max(tags[each], lasting, key=lambda text: len(to_json(text)))
        if why := _too_large(self._context.me, tags):
            raise WriteRefused("tags", why)

    def change(self, name: str, value: str | None, lifetime: int | None) -> None:
        """Set a tag, or remove it if `value` is None.

        The tag expires after `lifetime` milliseconds. If that is None, it never expires. The
        caller must have validated the name and the value. A change that `check` refuses is ignored.
        """
        try:
            self.check(name, value, {})
        except WriteRefused:
            return
        if value is None:
            self._runtime_tags.pop(name, None)
        else:
            seconds = inf if lifetime is None else lifetime / 1000
            self._runtime_tags[name] = _RuntimeTag(value, self._context.now.monotonic + seconds)
        self._update()

    def _update(self) -> None:
        """Remove expired tags, set a timer for the next expiry, and publish any change."""
        context, now = self._context, self._context.now.monotonic
        self._runtime_tags = {
            name: tag for name, tag in self._runtime_tags.items() if tag.ends > now
        }
        if (first := min((tag.ends for tag in self._runtime_tags.values()), default=inf)) < inf:
            # Wait at least a millisecond. Otherwise, rounding could make the timer fire early in an
            # endless loop.
            context.set_timer("tags", max(first - now, 0.001), self._update)
        self._put_into_record()
        self._renew()

    def _put_into_record(self) -> None:
        tags = {**self._settings, **{name: tag.value for name, tag in self._runtime_tags.items()}}
        context = self._context
        context.me = msgspec.structs.replace(context.me, tags=dict(sorted(tags.items())))


def _too_large(me: PeerRecord, tags: dict[str, str]) -> str | None:
    """Return an error message if these tags don't fit into the node's record, or None.

    Members reject a record that exceeds `Limits.record`, so the tags must leave room for fields
    that can grow while the node runs.

    The `founders` field (30 bytes of JSON) isn't counted. It still fits, because this reserves room
    for the names of 32 cluster keys, and a key file can hold only 16.
    """
    size = len(to_json(tags))
    largest = msgspec.structs.replace(
        me,
        tags=tags,
        node_key="0" * 64,
        cluster_keys=("0" * 8,) * _LIMITS.capabilities,
        legacy="0" * LEGACY_DIGITS * MAX_LEGACY_PEERS,
        witness="" if me.gossip_endpoint else "0" * _LIMITS.node_id,
        incarnation=MAX_VERSION,
        started=MAX_VERSION,
        left=MAX_VERSION,
    )
    room = min(MAX_JSON_BYTES, max(0, _LIMITS.record - len(to_json(largest)) + size))
    if size <= room:
        return None
    return f"the tags would take {size:,} bytes as JSON, but this node's limit is {room:,}"
