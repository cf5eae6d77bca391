"""Extends the node's real state machine (the core), so that tests can restore an earlier state."""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from random import SystemRandom
from typing import NamedTuple

import msgspec

from gossip.core.machine.config import Config
from gossip.core.machine.effects import Effect, Reply
from gossip.core.machine.events import (
    Event,
    Instant,
    RequestId,
    Restored,
    Started,
    TagRequested,
    WriteRequested,
)
from gossip.core.node import Node
from gossip.core.replica.entries import Entry
from gossip.core.roster.member import Status
from gossip.core.stats import MemberFilter, MemberView, Overview

NODE_ID = "test-node"
_CONFIG = Config(
    node_id=NODE_ID,
    public_key="",
    gossip_endpoint=None,
    # Use the host name of Django's test client, so that code that requests this URL can't reach a
    # real node.
    api_endpoint="http://testserver",
)


class SavedState(NamedTuple):
    """The entries, fake members and tags that are restored after a test."""

    entries: Mapping[str, Entry] = {}
    """The entries by key, including tombstones."""
    members: Mapping[str, MemberView] = {}
    """The fake members that a test has added, by node ID. They aren't in the real member table."""
    tags: Mapping[str, tuple[TagRequested, Instant]] = {}
    """For each tag name, the latest request to set or remove the tag, and when it was made."""

    def lasting_tags(self, now: Instant) -> Iterator[TagRequested]:
        """Yield requests that restore the unexpired tags with their remaining lifetimes."""
        for request, at in self.tags.values():
            passed = round((now.monotonic - at.monotonic) * 1000)
            if request.lifetime is None:
                yield request
            elif request.lifetime > passed:
                yield TagRequested(request.name, request.value, request.lifetime - passed)


class ResettableNode(Node):
    """The node's state machine (the core), with fake members and a way to start afresh.

    Writing the old values back would not be enough, because they would get new versions.
    """

    def __init__(self) -> None:
        super().__init__(_CONFIG, SystemRandom())
        self.fakes: Mapping[str, MemberView] = {}
        """The fake members, by node ID. Replace this mapping instead of modifying it, because a
        `SavedState` may refer to it.
        """
        self._tags: Mapping[str, tuple[TagRequested, Instant]] = {}
        self._confirmations: dict[RequestId, Reply] = {}
        """How the fake members respond to each unfinished write that asked for copies."""

    @property
    def state(self) -> SavedState:
        entries = {entry.key: entry for entry in self.entries()}
        return SavedState(entries, self.fakes, self._tags)

    def reset(self, state: SavedState, now: Instant) -> Started:
        """Rebuild the state machine from `state`, and return the event that starts it.

        Entries and fake members are restored here. The caller must set the tags again.
        """
        super().__init__(_CONFIG, SystemRandom())
        self.fakes, self._tags = state.members, {}
        self.handle(Restored(tuple(state.entries.values())), now)
        return Started(incarnation=now.wall)

    def handle(self, event: Event, now: Instant) -> list[Effect]:
        if isinstance(event, TagRequested):
            self._tags = {**self._tags, event.name: (event, now)}
        elif isinstance(event, WriteRequested) and event.copies != 1:
            reply = self._ask_fakes(event)
            if reply.refused is not None:
                return [reply]
            self._confirmations[event.request] = reply
            event = msgspec.structs.replace(event, copies=1)
        return [self._with_confirmations(effect) for effect in super().handle(event, now)]

    def _ask_fakes(self, write: WriteRequested) -> Reply:
        """Return the outcome that a write would have if the fake members were real nodes."""
        copies = 1 + sum(view.status == Status.ACTIVE for view in self.fakes.values())
        if isinstance(write.copies, int):
            if write.copies <= copies:
                return Reply(write.request, copies=write.copies)
            detail = (
                f"{write.copies} copies were asked for, but only {copies} can be confirmed. Add"
                " active members to the in-memory test node with set_member()."
            )
            return Reply(write.request, refused="copies", detail=detail)
        down = [
            view.record.called
            for view in self.fakes.values()
            if view.status in {Status.SUSPECTED, Status.LOST}
        ]
        if not down:
            return Reply(write.request, copies=copies)
        if len(down) >= copies:
            detail = "at least half of the members are suspected or lost"
            return Reply(write.request, refused="copies", detail=detail)
        detail = f"the write is stored, but was not confirmed by {', '.join(down)}"
        return Reply(write.request, detail=detail, copies=copies, confirmed=False)

    def _with_confirmations(self, effect: Effect) -> Effect:
        if isinstance(effect, Reply):
            reply = self._confirmations.pop(effect.request, None)
            if reply is not None and effect.refused is None:
                return msgspec.structs.replace(reply, entries=effect.entries)
        return effect

    def members(self) -> list[MemberView]:
        everybody = (*super().members(), *self.fakes.values())
        return sorted(everybody, key=lambda view: view.record.node_id)

    def find_members(self, wanted: MemberFilter) -> list[MemberView]:
        return wanted.select(self.members())

    def overview(self, now: Instant) -> Overview:
        return with_member_counts(super().overview(now), self.members())

    def unreachable(self, to: str) -> str | None:
        if to not in self.fakes:
            return super().unreachable(to)
        return None if self.fakes[to].status in {Status.ACTIVE, Status.SUSPECTED} else "gone"


def with_member_counts(seen: Overview, members: Iterable[MemberView]) -> Overview:
    """Return a copy of the overview whose member counts are computed from `members`."""
    of = Counter(view.status for view in members)
    return msgspec.structs.replace(
        seen,
        active=of["active"],
        suspected=of["suspected"],
        listed=of.total() - of["lost"],
        lost=of["lost"],
    )
