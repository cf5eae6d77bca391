"""What a watch follows, keys or members, and what it has reported of them. No I/O.

After a reconnect a watch reports only what changed. The node first replays the events that it
remembers. If these do not reach back far enough, the keys are read again and compared with what was
reported. A change that was found this way may come again as an event, and is then dropped.

A node that shows an older version, or lacks a key, usually lags: one of its processes by some
milliseconds, another node by any time. So the watch ignores that, and remembers deletes, so that an
older value cannot revive a key. It only notes that the node disputes the key.

But a node may also have lost changes, as in a restore, or dropped a tombstone. The witnesses of a
version are the URLs that have shown it, whichever node is there now. Once a witness has disputed a
key for `SETTLE` seconds without a `Gossip-Stale` mark, the watch reverts to the older state. If it
follows another node by then, it reads at the witness too, which makes the followed node a witness.
"""

import json
import logging
import math
import time
from abc import ABC, abstractmethod
from collections import OrderedDict
from collections.abc import Callable, Hashable, Iterator
from dataclasses import replace
from typing import Any, Final, Generic, NamedTuple, TypeVar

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
from gossipnode.client.models import Change, Member
from gossipnode.client.sse import ServerSentEvent

MAX_DELETES: Final = 100_000
"""Deletes that a watch remembers: as many as the old ones that a node keeps."""
SETTLE: Final = 30.0
"""Seconds after which we take a node's older state for the truth, not for lag. A node without a
mark catches up much sooner."""

T = TypeVar("T")

_log = logging.getLogger("gossipnode.client")


class _Seen(NamedTuple):
    version: int
    digest: int | None
    """The digest of the value; None for a delete."""
    witnesses: int
    """The nodes that have shown this version, as one bit for each URL."""


class SeenVersions:
    """The last version of each key, and the nodes that show an older one."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._values: dict[str, _Seen] = {}
        self._deletes: OrderedDict[str, _Seen] = OrderedDict()
        self._unreported: dict[str, Hashable] = {}
        """Keys that we read without reporting them, each with its source. An event for such a key
        is reported even if it brings nothing new."""
        self._node = 0
        """The node of the stream."""
        self._source: Hashable = None
        self._disputes: dict[int, dict[str, float]] = {}
        """By node and key: since when that node has shown an older state than we have reported."""
        self._unmarked_since: dict[int, float] = {}
        self._reading_node, self._reading_began = 0, 0.0
        self._unseen: set[str] = set()
        self._reverted = 0

    @property
    def is_disputed(self) -> bool:
        """Whether the node of the stream shows an older state than the watch has reported."""
        return bool(self._disputes.get(self._node))

    def witnesses(self) -> list[int]:
        """Return the other nodes that have shown the disputed versions, if this one has not."""
        bits = 0
        for key in self._disputes.get(self._node, ()):
            if (seen := self._seen(key)) and not seen.witnesses >> self._node & 1:
                bits |= seen.witnesses
        return [node for node in range(bits.bit_length()) if bits >> node & 1]

    def connect(self, node: int, source: Hashable) -> None:
        """Take events from this node. `source` changes with the node, and when that restarts."""
        if source != self._source:
            self._node, self._source = node, source
            self._disputes.clear()

    def distrust(self, node: int) -> None:
        """Restart the timer of a node's disputes: it has shown a mark, or has failed."""
        self._unmarked_since.pop(node, None)

    def trust(self, node: int) -> None:
        """Note a listing without a mark."""
        self._unmarked_since.setdefault(node, self._clock())

    def on_event(self, change: Change) -> bool:
        """Remember the change in an event; return whether to report it."""
        was_unreported = change.key in self._unreported
        # The first reading may be ahead of the events of its own node, which must be reported.
        is_early = was_unreported and self._unreported[change.key] == self._source
        if self._is_outdated(change) and not is_early:
            if change.key in self._values or not change.deleted:
                self._dispute(self._node, change.key)
            return False
        self._unreported.pop(change.key, None)
        return self._record(change) or was_unreported

    def begin_reading(self, node: int) -> None:
        """Prepare for a reading of all keys: at the node of the stream, or at a witness."""
        self._reading_node, self._reading_began = node, self._clock()
        self._unseen = set(self._disputes.get(self._node, ()))
        if node == self._node:
            self._unseen.update(self._values)

    def read(self, change: Change, *, reports_new: bool) -> bool:
        """Remember a change that was read; return whether to report it.

        Without `reports_new`, a key that is read for the first time is not reported.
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
            self._unreported[key] = self._source
        return is_new and (had_value or (reports_new and not change.deleted))

    def finish_reading(self) -> list[Change]:
        """Return the deletions of keys that are gone, without a tombstone in the state."""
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
            _log.warning("the node has lost or forgotten changes; keys that go back: %d", count)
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
        """Note that this reading has an older state of a key; return whether to go back to it."""
        node, seen = self._reading_node, self._seen(key)
        since = max(self._dispute(node, key), self._unmarked_since.get(node, math.inf))
        is_witness = seen is not None and bool(seen.witnesses >> node & 1)
        return is_witness and self._reading_began - since >= SETTLE

    def _record(self, change: Change) -> bool:
        """Remember a change; return whether it is new."""
        key, old = change.key, self._seen(change.key)
        # Two nodes may write different values with the same version.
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


class WatchTarget(ABC, Generic[T]):
    """Finds what to report in the events of a node, and in readings of its present state."""

    def __init__(self, name: str, query: dict[str, str]) -> None:
        self.name = name
        self.query = query
        """Selects the events."""
        self.to_read: Call[Any] | None = None
        """The call to make before reading on from the stream."""
        self.is_small = True
        """Whether the last reading took one request."""

    @property
    def is_disputed(self) -> bool:
        """Whether the node shows an older state than was reported, so that readings must go on."""
        return False

    def witnesses(self) -> list[int]:
        """Return the other nodes whose readings can settle that."""
        return []

    def distrust(self, node: int) -> None:
        """Note that a node has shown a mark, or has failed."""

    @abstractmethod
    def connect(self, node: int, source: Hashable) -> None:
        """Take events from this node. `source` changes with the node, and when that restarts."""

    @abstractmethod
    def begin_reading(self, node: int) -> None:
        """Set `to_read` to the first call of a reading at this node."""

    @abstractmethod
    def take(self, read: Any) -> Iterator[T]:
        """Yield the changes in the response to `to_read`, and set that to the next call or None."""

    @abstractmethod
    def on_event(self, event: ServerSentEvent) -> T | None:
        """Return the change in an event, if any."""


class KeysTarget(WatchTarget[Change]):
    """The keys with a prefix, or with `exact` only the key of that name."""

    def __init__(
        self,
        prefix: str,
        *,
        current: bool,
        exact: bool,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        """`current`: begin with the current values."""
        query = {"types": "data_set,data_deleted", "prefix": prefix}
        # An older node ignores `key`, and selects by the prefix.
        super().__init__(prefix, query | {"key": checked_key(prefix)} if exact else query)
        self._reports_new = current
        self._exact = exact
        self._known = SeenVersions(clock)
        self._reading_node = 0

    @property
    def is_disputed(self) -> bool:
        return self._known.is_disputed

    def witnesses(self) -> list[int]:
        return self._known.witnesses()

    def distrust(self, node: int) -> None:
        self._known.distrust(node)

    def connect(self, node: int, source: Hashable) -> None:
        self._known.connect(node, source)

    def begin_reading(self, node: int) -> None:
        self._known.begin_reading(node)
        self._reading_node, self.is_small = node, True
        self.to_read = page(self.name, limit=1 if self._exact else PAGE, partial=True)

    def take(self, read: KeyPage) -> Iterator[Change]:
        (self._known.distrust if read.stale else self._known.trust)(self._reading_node)
        for each in read.changes:
            if self._matches(each.key) and self._known.read(each, reports_new=self._reports_new):
                yield each
        self.to_read = None if self._exact else read.next
        if self.to_read is not None:
            self.is_small = False
        else:
            yield from self._known.finish_reading()
            # From now on, every difference is a change.
            self._reports_new = True

    def on_event(self, event: ServerSentEvent) -> Change | None:
        if event.kind not in {"data_set", "data_deleted"} or not self._matches(event.data["key"]):
            return None
        found = change(event.data["key"], event.data)
        return found if self._known.on_event(found) else None

    def _matches(self, key: str) -> bool:
        return key == self.name or not self._exact


class MembersTarget(WatchTarget[Member]):
    """The status and tags of each member. An event only names a member, so it starts a reading."""

    def __init__(self, *, current: bool) -> None:
        """`current`: begin with the current members."""
        # An older node refuses `peer_updated` among the `types`. So this takes all types, and keeps
        # the changes of keys away with a prefix that hardly any key has.
        super().__init__("members", {"prefix": "\x7f"})
        self._reports_new = current
        self._known: dict[str, Member] = {}
        self._source: Hashable = None
        self._last_source: Hashable = None

    def connect(self, node: int, source: Hashable) -> None:  # noqa: ARG002
        self._source = source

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
        # Another node may not have met everybody yet: it has until its second reading.
        if self._source == self._last_source and not read.stale:
            for node_id in sorted(self._known.keys() - {each.node_id for each in read.members}):
                yield replace(self._known.pop(node_id), status="removed")
        self.to_read, self._reports_new, self._last_source = None, True, self._source

    def on_event(self, event: ServerSentEvent) -> None:
        if event.kind.startswith("peer_"):
            self.to_read = roster()
