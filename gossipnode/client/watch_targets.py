"""Tracks the keys or members that a watch has reported, to avoid repeating them. No I/O.

After reconnecting, a watch reports only what has changed. If possible, the node replays the events
that the watch missed. If it can't, or if the watch has switched nodes, the watch lists the keys
again (a "reading") and compares them with what it has reported. If a change that was found this way
later arrives as an event, the event is dropped.

When a node has an older version of a key, or doesn't have the key, it is usually just lagging.
Another process of the same node can lag by milliseconds, and another node by any amount. The watch
therefore doesn't report the older state, and only records that the node "disputes" the key. It also
remembers deletes, so that an older value can't bring a key back.

However, a node may really have lost changes, for example after a restore from a backup, or may have
discarded a tombstone. Lag can't explain why a node no longer has a version that it served earlier.
So for each key, the watch remembers which nodes have served the latest version, and calls them the
"witnesses" of that version. Nodes are identified by URL, so a replacement node at the same URL is
still a witness. If the current node is a witness, and keeps returning older data for `SETTLE_TIME`
seconds without a `Gossip-Stale` header, the watch reports the older data as a change.

If the current node has older data but isn't a witness, it may just be lagging, so the watch also
lists the keys on the witnesses. If one of them has lost the version too, by the same rule, the
watch treats the current node as the witness from then on, and so can accept its older data.
"""

import json
import logging
import math
import time
from abc import ABC, abstractmethod
from collections import OrderedDict
from collections.abc import Callable, Hashable, Iterator
from dataclasses import replace
from typing import Any, Final, NamedTuple

from gossipnode.client.arguments import checked_text
from gossipnode.client.endpoints import (
    PAGE,
    Call,
    KeyPage,
    Roster,
    change,
    checked_key,
    page,
    roster,
)
from gossipnode.client.errors import Refused, with_hint
from gossipnode.client.models import Change, Member
from gossipnode.client.sse import ServerSentEvent

MAX_DELETES: Final = 100_000
"""The number of deletes that a watch remembers, which equals a node's limit of old tombstones."""
SETTLE_TIME: Final = 30.0
"""How many seconds a node must keep returning outdated data before the watch concludes that the
node has lost changes. A healthy node that is just lagging catches up much sooner.
"""
_MEMBER_EVENTS: Final = (
    "peer_joined,peer_suspected,peer_refuted,peer_left,peer_removed,peer_updated"
)


_log = logging.getLogger("gossipnode.client")


class _Seen(NamedTuple):
    version: int
    digest: int | None
    """The digest of the value; None for a delete."""
    witnesses: int
    """A bitmask of the nodes that have served this version. Bit 0 stands for the first URL."""


class SeenVersions:
    """Tracks the latest version of each watched key, and which nodes return an older version."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._values: dict[str, _Seen] = {}
        self._deletes: OrderedDict[str, _Seen] = OrderedDict()
        self._unreported: dict[str, Hashable] = {}
        """The keys that already existed when the watch started, and weren't reported to the caller.
        Each maps to the identity of the node that listed it. The first event for such a key is
        reported even if the listing had the same version.
        """
        self._node = 0
        """The node that the event stream is connected to."""
        self.source: Hashable = None
        """Identifies the current run of the connected node."""
        self._disputes: dict[int, dict[str, float]] = {}
        """For each node and key, when the watch first found the key outdated or missing there."""
        self._unmarked_since: dict[int, float] = {}
        self._reading_node, self._reading_began = 0, 0.0
        self._unseen: set[str] = set()
        self._reverted = 0

    @property
    def is_disputed(self) -> bool:
        """Whether the connected node returns older data than the watch has already reported."""
        return bool(self._disputes.get(self._node))

    def witnesses(self) -> list[int]:
        """Return the nodes that have served a newer version of a key than the connected node has.

        The watch lists their keys to check whether that version still exists. This check is skipped
        for versions that the connected node once served itself.
        """
        bits = 0
        for key in self._disputes.get(self._node, ()):
            if (seen := self._seen(key)) and not seen.witnesses >> self._node & 1:
                bits |= seen.witnesses
        return [node for node in range(bits.bit_length()) if bits >> node & 1]

    def connect(self, node: int, source: Hashable) -> None:
        """Record that the event stream is now connected to `node`.

        `source` identifies one run of the node, so it changes when the node restarts.
        """
        if source != self.source:
            self._node, self.source = node, source
            self._disputes.clear()

    def distrust(self, node: int) -> None:
        """Record that a node has failed or sent a stale response.

        The node must then be healthy for `SETTLE_TIME` seconds before the watch accepts older data
        from it.
        """
        self._unmarked_since.pop(node, None)

    def trust(self, node: int) -> None:
        """Record that a node has returned a listing without a `Gossip-Stale` header."""
        self._unmarked_since.setdefault(node, self._clock())

    def on_event(self, change: Change) -> bool:
        """Compare an event's change with the known version, and return whether to report it."""
        was_unreported = change.key in self._unreported
        # The watch's first listing may already include writes whose events the same node hasn't
        # delivered yet. If the listed key wasn't reported to the caller, report its event even if
        # the listing had a newer version.
        is_early = was_unreported and self._unreported[change.key] == self.source
        if self._is_outdated(change) and not is_early:
            if change.key in self._values or not change.deleted:
                self._dispute(self._node, change.key)
            return False
        self._unreported.pop(change.key, None)
        return self._record(change) or was_unreported

    def begin_reading(self, node: int) -> None:
        """Prepare to list all keys, on the connected node or on another node for comparison."""
        self._reading_node, self._reading_began = node, self._clock()
        self._unseen = set(self._disputes.get(self._node, ()))
        if node == self._node:
            self._unseen.update(self._values)

    def read(self, change: Change, *, reports_new: bool) -> bool:
        """Record a key from a listing, and return whether to report it as a change.

        If `reports_new` is false, a key that the watch sees for the first time isn't reported.
        """
        key, had_value = change.key, change.key in self._values
        if self._reading_node != self._node:
            if not self._is_outdated(change):
                self._unseen.discard(key)
                self._agree(self._reading_node, key)
            return False
        self._unseen.discard(key)
        if self._is_outdated(change):
            if change.deleted and not had_value:
                self._agree(self._node, key)
                return False
            if not self._settles(key):
                return False
            self._reverted += 1
        is_new = self._record(change)
        if is_new and not had_value and not reports_new:
            self._unreported[key] = self.source
        return is_new and (had_value or (reports_new and not change.deleted))

    def finish_reading(self) -> list[Change]:
        """Finish a listing, and return deletes for the missing keys that now count as lost."""
        gone: list[Change] = []
        for key in sorted(self._unseen):
            table = self._values if key in self._values else self._deletes
            if self._reading_node != self._node:
                if self._settles(key):
                    table[key] = table[key]._replace(witnesses=1 << self._node)
            elif table is self._deletes:
                self._agree(self._node, key)
            elif self._settles(key):
                gone.append(Change(key, deleted=True))
                self._forget(key)
        if count := self._reverted + len(gone):
            _log.warning(
                "The node is missing earlier changes, for example because it was restored from a"
                " backup. Reporting the current state of the %d affected key(s).",
                count,
            )
        self._unseen, self._reverted = set(), 0
        return gone

    def _seen(self, key: str) -> _Seen | None:
        return self._values.get(key) or self._deletes.get(key)

    def _is_outdated(self, change: Change) -> bool:
        if (seen := self._seen(change.key)) is None:
            return False
        # A delete wins over a value of the same version.
        return (change.version or 0, change.deleted) < (seen.version, seen.digest is None)

    def _dispute(self, node: int, key: str) -> float:
        return self._disputes.setdefault(node, {}).setdefault(key, self._clock())

    def _agree(self, node: int, key: str) -> None:
        self._disputes.get(node, {}).pop(key, None)

    def _settles(self, key: str) -> bool:
        """Record that the node whose keys we are listing doesn't have a key's latest version.

        Return whether that version counts as lost. It does if the node once served the version, and
        has now been healthy but without the version for `SETTLE_TIME` seconds.
        """
        node, seen = self._reading_node, self._seen(key)
        since = max(self._dispute(node, key), self._unmarked_since.get(node, math.inf))
        is_witness = seen is not None and bool(seen.witnesses >> node & 1)
        return is_witness and self._reading_began - since >= SETTLE_TIME

    def _record(self, change: Change) -> bool:
        """Remember a change; return whether it is new."""
        key, old = change.key, self._seen(change.key)
        # Also compare a hash of the value, because two nodes may write different values with the
        # same version.
        state = change.version or 0, None if change.deleted else hash(json.dumps(change.value))
        witnesses, is_new = 1 << self._node, True
        if old is not None and (old.version, old.digest) == state:
            witnesses, is_new = witnesses | old.witnesses, False
            self._agree(self._node, key)
        else:
            self._forget(key)
        (self._deletes if change.deleted else self._values)[key] = _Seen(*state, witnesses)
        if len(self._deletes) > MAX_DELETES:
            self._forget(next(iter(self._deletes)))
        return is_new

    def _forget(self, key: str) -> None:
        self._values.pop(key, None)
        self._deletes.pop(key, None)
        self._unreported.pop(key, None)
        for keys in self._disputes.values():
            keys.pop(key, None)


class WatchTarget[T](ABC):
    """Decides what to report from a node's events and from listings of its current data."""

    def __init__(
        self, name: str, query: dict[str, str], clock: Callable[[], float] = time.monotonic
    ) -> None:
        self.name = name
        self.versions = SeenVersions(clock)
        """The versions of the watched keys. A watch of members uses only its `source`."""
        self.query = query
        """The query parameters that filter the event stream."""
        self.to_read: Call[Any] | None = None
        """The request to send before processing more of the stream, if any."""
        self.is_small = True
        """Whether the last listing of the watched keys or members needed only one request."""
        self.readable: list[str] = []
        """The watched prefixes that the token may read, or an empty list if they aren't known."""

    def note_scope(self, hello: dict[str, Any]) -> bool:
        """Record the token's scope, and return True if it is unchanged.

        Raises `Refused` if the token has lost access to some of the watched keys.
        """
        before, self.readable = self.readable, hello.get("readable", self.readable)
        if lost := [each for each in before if not each.startswith(tuple(self.readable))]:
            error = Refused(f"The token may no longer read all keys that start with {lost[0]!r}.")
            raise with_hint(error, "Restore the token's scope, or start the watch again.")
        return bool(self.readable == before)

    @abstractmethod
    def begin_reading(self, node: int) -> None:
        """Start listing the keys or members on this node, by setting `to_read` to a request."""

    @abstractmethod
    def take(self, read: Any) -> Iterator[T]:
        """Yield the changes in a response, and set `to_read` to the next request or `None`."""

    @abstractmethod
    def on_event(self, event: ServerSentEvent) -> T | None:
        """Return the change in an event, if any."""


class KeysTarget(WatchTarget[Change]):
    """Watches the keys that start with `prefix`. With `exact`, `prefix` is the only key watched."""

    def __init__(
        self,
        prefix: str,
        *,
        current: bool,
        exact: bool,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        """With `current`, the existing values are reported first."""
        prefix = checked_text("key" if exact else "prefix", prefix)
        query = {"key": checked_key(prefix)} if exact else {"prefix": prefix}
        super().__init__(prefix, query | {"types": "data_set,data_deleted"}, clock)
        self._reports_new = current
        self._exact = exact
        self._reading_node = 0

    def begin_reading(self, node: int) -> None:
        self.versions.begin_reading(node)
        self._reading_node, self.is_small = node, True
        self.to_read = page(
            self.name, limit=1 if self._exact else PAGE, partial=True, watching=True
        )

    def take(self, read: KeyPage) -> Iterator[Change]:
        (self.versions.distrust if read.stale else self.versions.trust)(self._reading_node)
        for each in read.changes:
            # For an exact key that doesn't exist, the listing can have a longer key instead.
            is_watched = each.key == self.name or not self._exact
            if is_watched and self.versions.read(each, reports_new=self._reports_new):
                yield each
        self.to_read = None if self._exact else read.next
        if self.to_read is not None:
            self.is_small = False
        else:
            yield from self.versions.finish_reading()
            # The first listing is complete, so report any new key that a later listing finds.
            self._reports_new = True

    def on_event(self, event: ServerSentEvent) -> Change | None:
        if event.kind not in {"data_set", "data_deleted"}:
            return None
        found = change(event.data["key"], event.data)
        return found if self.versions.on_event(found) else None


class MembersTarget(WatchTarget[Member]):
    """Watches the status and tags of each member.

    An event doesn't contain the member's full record, so member events trigger a new listing.
    """

    def __init__(self, *, current: bool) -> None:
        """With `current`, the existing members are reported first."""
        super().__init__("members", {"types": _MEMBER_EVENTS})
        self._reports_new = current
        self._known: dict[str, Member] = {}
        self._last_source: Hashable = None

    def begin_reading(self, node: int) -> None:  # noqa: ARG002
        self.to_read = roster()

    def take(self, read: Roster) -> Iterator[Member]:
        for member in read.members:
            old = self._known.get(member.node_id)
            self._known[member.node_id] = member
            if self._reports_new and (
                old is None or (old.status, old.tags) != (member.status, member.tags)
            ):
                yield member
        # After a failover, the new node may not know every member yet. Don't report removals until
        # we list that node's members for the second time.
        if self.versions.source == self._last_source and not read.stale:
            for node_id in sorted(self._known.keys() - {each.node_id for each in read.members}):
                yield replace(self._known.pop(node_id), status="removed")
        self.to_read, self._reports_new, self._last_source = None, True, self.versions.source

    def on_event(self, event: ServerSentEvent) -> None:
        if event.kind.startswith("peer_"):
            self.to_read = roster()
