"""What a watch follows: keys or members. No I/O."""

from abc import ABC, abstractmethod
from collections.abc import Hashable, Iterator
from dataclasses import replace
from typing import Any, Generic, TypeVar

from gossipnode.client.calls import PAGE, Call, Page, change, checked_key, members, page
from gossipnode.client.events import Event
from gossipnode.client.known import Known
from gossipnode.client.values import Change, Member

T = TypeVar("T")


class Subject(ABC, Generic[T]):
    """Finds what to report in the events of a node, and in readings of its present state."""

    def __init__(self, name: str, query: dict[str, str]) -> None:
        self.name = name
        self.query = query
        """Selects the events."""
        self.to_read: Call[Any] | None = None
        """The call to make before reading on from the stream."""
        self.is_small = True
        """Whether the last reading took one request."""

    @abstractmethod
    def begin_reading(self, node: Hashable) -> None:
        """Set `to_read` to the first call of a reading at this node."""

    @abstractmethod
    def take(self, read: Any) -> Iterator[T]:
        """Yield the news in the answer to `to_read`, and set that to the next call or None."""

    @abstractmethod
    def hear(self, event: Event) -> T | None:
        """Return the news in an event, if any."""


class Keys(Subject[Change]):
    """The keys with a prefix, or with `exact` only the key of that name."""

    def __init__(self, prefix: str, *, current: bool, exact: bool, nodes: int) -> None:
        """`current`: begin with the current values; `nodes`: how many the client has."""
        query = {"types": "data_set,data_deleted", "prefix": prefix}
        # An older node ignores `key`, and selects by the prefix.
        super().__init__(prefix, query | {"key": checked_key(prefix)} if exact else query)
        self._tells = current
        self._exact = exact
        self._known = Known(several_nodes=nodes > 1)

    def begin_reading(self, node: Hashable) -> None:
        self._known.begin_reading(node)
        self.is_small = True
        self.to_read = page(self.name, limit=1 if self._exact else PAGE)

    def take(self, read: Page) -> Iterator[Change]:
        for each in read.changes:
            if self._concerns(each.key) and self._known.read(each, tells=self._tells):
                yield each
        if read.stale:
            self._known.infer_no_deletes()
        self.to_read = None if self._exact else read.next
        if self.to_read is not None:
            self.is_small = False
        else:
            yield from self._known.finish_reading()
            # From now on, every difference is a change.
            self._tells = True

    def hear(self, event: Event) -> Change | None:
        if event.kind not in {"data_set", "data_deleted"} or not self._concerns(event.data["key"]):
            return None
        told = change(event.data["key"], event.data)
        return told if self._known.hear(told) else None

    def _concerns(self, key: str) -> bool:
        return key == self.name or not self._exact


class Members(Subject[Member]):
    """The status and tags of each member. An event only names a member, so it starts a reading."""

    def __init__(self, *, current: bool) -> None:
        """`current`: begin with the current members."""
        # An older node refuses `peer_updated` among the `types`. So this takes all types, and keeps
        # the changes of keys away with a prefix that hardly any key has.
        super().__init__("members", {"prefix": "\x7f"})
        self._tells = current
        self._known: dict[str, Member] = {}
        self._node: Hashable = None
        self._last_node: Hashable = None

    def begin_reading(self, node: Hashable) -> None:
        self._node = node
        self.to_read = members("all")

    def take(self, read: list[Member]) -> Iterator[Member]:
        for member in read:
            old = self._known.get(member.node_id)
            self._known[member.node_id] = member
            if self._tells and (
                old is None or (old.status, old.tags) != (member.status, member.tags)
            ):
                yield member
        # Another node may not have met everybody yet: it has until its second reading.
        if self._node == self._last_node:
            for node_id in sorted(self._known.keys() - {member.node_id for member in read}):
                yield replace(self._known.pop(node_id), status="removed")
        self.to_read, self._tells, self._last_node = None, True, self._node

    def hear(self, event: Event) -> None:
        if event.kind.startswith("peer_"):
            self.begin_reading(self._node)
