"""The real core, which can be reset to an earlier state."""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from random import SystemRandom
from typing import NamedTuple

import msgspec

from gossip.core.config import Config
from gossip.core.effects import Effect
from gossip.core.events import Event, Instant, Restored, Started
from gossip.core.node import Node
from gossip.core.replica.entries import Entry
from gossip.core.stats import MemberView, Overview

_CONFIG = Config(
    node_id="test-node",
    public_key="",
    gossip_endpoint=None,
    # The host of Django's test client: a program that follows this must not find a real node.
    api_endpoint="http://testserver",
)


class State(NamedTuple):
    """The state that a test may change."""

    entries: Mapping[str, Entry] = {}
    """By key, tombstones included."""
    members: Mapping[str, MemberView] = {}
    """By node id: the members that a test has set. The core does not know them."""


class ResettableNode:
    """A `gossip.runtime.driver.Core` that replaces its core to reset it.

    Writing the old values back would not be enough: they would get new versions.
    """

    def __init__(self) -> None:
        self._core = _core()
        self.listed: Mapping[str, MemberView] = {}
        """Replaced but never modified, so that a `State` may keep it."""

    @property
    def state(self) -> State:
        return State({entry.key: entry for entry in self._core.entries()}, self.listed)

    def reset(self, state: State, now: Instant) -> Started:
        """Replace everything by this state. Returns the event that the new core needs next."""
        self._core, self.listed = _core(), state.members
        self._core.handle(Restored(tuple(state.entries.values())), now)
        return Started(incarnation=now.wall)

    def handle(self, event: Event, now: Instant) -> list[Effect]:
        return self._core.handle(event, now)

    def get(self, key: str) -> Entry | None:
        return self._core.get(key)

    def entries(self, prefix: str = "", after: str = "") -> Iterator[Entry]:
        return self._core.entries(prefix, after)

    def members(self) -> list[MemberView]:
        everybody = (*self._core.members(), *self.listed.values())
        return sorted(everybody, key=lambda view: view.record.node_id)

    def absent(self) -> list[MemberView]:
        return self._core.absent()

    def overview(self, now: Instant) -> Overview:
        return counting(self._core.overview(now), self.members())

    def unsure(self, key: str | None = None) -> str | None:
        return self._core.unsure(key)

    def check_tag(self, name: str, value: str | None) -> None:
        self._core.check_tag(name, value)

    def unreachable(self, to: str) -> str | None:
        return self._core.unreachable(to)

    @property
    def congested(self) -> bool:
        return False

    @property
    def catching_up(self) -> bool:
        return self._core.catching_up


def counting(seen: Overview, members: Iterable[MemberView]) -> Overview:
    """Return the overview with the numbers of these members."""
    of = Counter(view.status for view in members)
    return msgspec.structs.replace(
        seen, active=of["active"], suspected=of["suspected"], listed=of.total() - of["lost"]
    )


def _core() -> Node:
    return Node(_CONFIG, SystemRandom())
