"""What a watch follows: keys or members. No I/O."""

import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Hashable, Iterator
from dataclasses import replace
from typing import Any, Generic, TypeVar

from gossipnode.client.calls import PAGE, Call, KeyPage, Roster, change, checked_key, page, roster
from gossipnode.client.events import ServerSentEvent
from gossipnode.client.known import SeenVersions
from gossipnode.client.values import Change, Member

T = TypeVar("T")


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
        """Yield the news in the answer to `to_read`, and set that to the next call or None."""

    @abstractmethod
    def on_event(self, event: ServerSentEvent) -> T | None:
        """Return the news in an event, if any."""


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
        self._tells = current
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
        self.to_read = page(self.name, limit=1 if self._exact else PAGE)

    def take(self, read: KeyPage) -> Iterator[Change]:
        (self._known.distrust if read.stale else self._known.trust)(self._reading_node)
        for each in read.changes:
            if self._concerns(each.key) and self._known.read(each, tells=self._tells):
                yield each
        self.to_read = None if self._exact else read.next
        if self.to_read is not None:
            self.is_small = False
        else:
            yield from self._known.finish_reading()
            # From now on, every difference is a change.
            self._tells = True

    def on_event(self, event: ServerSentEvent) -> Change | None:
        if event.kind not in {"data_set", "data_deleted"} or not self._concerns(event.data["key"]):
            return None
        told = change(event.data["key"], event.data)
        return told if self._known.on_event(told) else None

    def _concerns(self, key: str) -> bool:
        return key == self.name or not self._exact


class MembersTarget(WatchTarget[Member]):
    """The status and tags of each member. An event only names a member, so it starts a reading."""

    def __init__(self, *, current: bool) -> None:
        """`current`: begin with the current members."""
        # An older node refuses `peer_updated` among the `types`. So this takes all types, and keeps
        # the changes of keys away with a prefix that hardly any key has.
        super().__init__("members", {"prefix": "\x7f"})
        self._tells = current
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
            if self._tells and (
                old is None or (old.status, old.tags) != (member.status, member.tags)
            ):
                yield member
        # Another node may not have met everybody yet: it has until its second reading.
        if self._source == self._last_source and not read.stale:
            for node_id in sorted(self._known.keys() - {each.node_id for each in read.members}):
                yield replace(self._known.pop(node_id), status="removed")
        self.to_read, self._tells, self._last_source = None, True, self._source

    def on_event(self, event: ServerSentEvent) -> None:
        if event.kind.startswith("peer_"):
            self.to_read = roster()
