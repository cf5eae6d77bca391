"""The writes of this node's clients.

Theory of operation. A request is a batch of writes; a single write is a batch of one. Each write
becomes an entry, and one refusal refuses them all. The entries wait until the journal has committed
them together. Only then are they merged, pushed and acknowledged, within one event. A batch that
needs copies is acknowledged later: see `copies`.

A write always beats the entry that it replaces: it gets a higher version than the one that this
node holds, whatever the clock says. So a version from the future is overwritten like any other, and
no version is ever changed because of a clock. An imported entry keeps its own version instead.
"""

from collections.abc import Iterable
from typing import NamedTuple

from gossip.core.context import Context
from gossip.core.effects import Commit, Reply
from gossip.core.errors import WriteRefused
from gossip.core.events import KEEP_EXPIRY, KeyWrite, RequestId, WriteRequested
from gossip.core.members.clock_skew import Clocks
from gossip.core.replica.conditions import Absent, All, Condition
from gossip.core.replica.copies import CopyRequests
from gossip.core.replica.entries import Entry
from gossip.core.replica.owned_keys import forgery
from gossip.core.replica.replica import Replica, unsure_text
from gossip.core.replica.state import size_of

_NEW_ONLY = (Absent(), All((Absent(),)))
"""The conditions of a write that must not replace a value."""


class _Batch(NamedTuple):
    """Writes that wait for their commit."""

    entries: tuple[Entry, ...]
    growth: int
    """The bytes by which they grow the state."""
    began: float
    """Monotonic seconds."""


class LocalWrites:
    """Validates local writes, and keeps them until their commit ends."""

    def __init__(
        self, context: Context, replica: Replica, clocks: Clocks, copies: CopyRequests
    ) -> None:
        self._context = context
        self._replica = replica
        self._state = replica.broadcaster.state
        self._clocks = clocks
        self._copies = copies
        self._pending: dict[RequestId, _Batch] = {}
        self._pending_keys: dict[str, Entry] = {}
        """The greatest waiting entry of each key."""
        self._pending_entries = 0
        self._pending_growth = 0

    def begin(self, event: WriteRequested) -> None:
        """Begin a batch. `committed` or `failed` ends it, unless it gets its reply at once."""
        request, plain = event.request, event.copies == 1
        try:
            entries, growth = self._new_entries(event.writes)
            stored = entries if plain else self._copies.admit(event, entries)
        except WriteRefused as refusal:
            self._refuse(request, refusal)
            return
        if plain and not entries:
            self._context.emit(Reply(request))
            return
        self._pending[request] = _Batch(entries, growth, self._context.now.monotonic)
        self._pending_entries += len(entries)
        self._pending_growth += growth
        for entry in entries:
            if entry.supersedes(self._pending_keys.get(entry.key)):
                self._pending_keys[entry.key] = entry
        self._context.emit(Commit(request, stored))

    def committed(self, requests: Iterable[RequestId]) -> None:
        """Merge, push and acknowledge batches that are durable, in the order of the commits."""
        batches = {each: self._settle(each) for each in requests if each in self._pending}
        self._replica.adopt([entry for entries in batches.values() for entry in entries])
        for request, entries in batches.items():
            self._context.stats.writes += len(entries)
            if not self._copies.committed(request):
                self._context.emit(Reply(request, entries))

    def failed(self, requests: Iterable[RequestId], detail: str) -> None:
        """Refuse batches that were not stored. Nobody has seen them."""
        for request in requests:
            if request in self._pending:
                self._settle(request)
                self._copies.failed(request)
                self._refuse(request, WriteRefused("journal", detail))

    def _settle(self, request: RequestId) -> tuple[Entry, ...]:
        entries, growth, began = self._pending.pop(request)
        self._replica.broadcaster.pacer.committed(self._context.now.monotonic - began)
        self._pending_entries -= len(entries)
        self._pending_growth -= growth
        for entry in entries:
            if self._pending_keys.get(entry.key) is entry:
                del self._pending_keys[entry.key]
        return entries

    def _refuse(self, request: RequestId, refusal: WriteRefused) -> None:
        self._context.stats.writes_refused += 1
        self._context.emit(Reply(request, (), refusal.reason, str(refusal), refusal.key))

    # Validation. It changes nothing, and raises `WriteRefused`.

    def _new_entries(self, writes: tuple[KeyWrite | Entry, ...]) -> tuple[tuple[Entry, ...], int]:
        """Return the entries of a batch, and the bytes that they add."""
        self._check_node(len(writes))
        # Our clock may disagree with the majority's. Check expiries by the earlier time, and set
        # them by the later one, so that no lease ends early: neither ours nor another node's.
        earlier, later = sorted((self._context.now.wall, self._clocks.majority_time()))
        entries: list[Entry] = []
        total = 0
        for write in writes:
            held = self._latest(write.key)
            if isinstance(write, Entry):
                entry = self._imported(write)
            else:
                entry = self._written(write, held, earlier, later)
            if entry is None:
                continue
            # The quota never refuses a delete. It may refuse an imported tombstone of a new key.
            if entry is write or not entry.deleted:
                growth = max(0, size_of(entry) - size_of(held))
                self._replica.quota.check_write(entry.key, growth, self._pending_growth + total)
                total += growth
            entries.append(entry)
        return tuple(entries), total

    def _check_node(self, count: int) -> None:
        if self._context.stopping:
            raise WriteRefused("stopping", "the node is stopping")
        if self._clocks.is_skewed():
            raise WriteRefused("clock", "this node's clock is off from most of its peers")
        if self._pending_entries + count > self._context.config.limits.pending_writes:
            raise WriteRefused("overloaded", "too many writes wait for the journal")

    def _latest(self, key: str) -> Entry | None:
        """The entry that the key has once the waiting writes are committed."""
        held, pending = self._replica.get(key), self._pending_keys.get(key)
        return pending if pending is not None and pending.supersedes(held) else held

    def _imported(self, entry: Entry) -> Entry | None:
        """Return the entry if it beats ours. A waiting write does not count, since it may fail."""
        key, held = entry.key, self._replica.get(entry.key)
        if not entry.supersedes(held):
            return None
        match self._replica.rejection_reason(entry, held):
            case "owner":
                raise forgery(key)
            case "version":
                raise WriteRefused("clock", f"the version of {key!r} is too far ahead", key)
            case "floor":
                return None
        return entry

    def _written(
        self, write: KeyWrite, held: Entry | None, earlier: int, later: int
    ) -> Entry | None:
        """Return the entry of a write; None for a delete that has nothing to do."""
        key, owners = write.key, self._replica.owners
        if write.only_if is not None:
            self._check_condition(key, write.only_if, held, earlier)
        if write.skip_absent and self._is_absent(key, earlier):
            return None
        if not owners.may_write(key):
            raise WriteRefused("owner", f"{key!r} belongs to the node whose id is in it", key)
        version = max(later, self._version_above(held))
        if version > self._replica.horizon:
            # Peers would refuse it, so we must not acknowledge it.
            why = "the stored version is too far ahead of this node's clock"
            raise WriteRefused("clock", why, key)
        if write.lifetime == KEEP_EXPIRY:
            expires_at = None if held is None else held.expires_at
        else:
            expires_at = None if write.lifetime is None else later + write.lifetime
        origin = self._context.config.node_id
        return owners.sign(Entry(key, version, write.value, expires_at, later, origin))

    def _check_condition(self, key: str, only_if: Condition, held: Entry | None, wall: int) -> None:
        if reason := self._replica.unsure(key):
            raise WriteRefused(reason, unsure_text(reason, key), key)
        if self._replica.quota.has_shortfall:
            raise WriteRefused("behind", "this node lacks entries of peers that did not fit", key)
        if not self._context.phase.caught_up:
            raise WriteRefused("behind", "this node may lack the state of its cluster", key)
        if not only_if.holds(held, wall):
            why = "has a value" if only_if in _NEW_ONLY else "does not have the expected version"
            raise WriteRefused("condition", f"{key!r} {why}", key)

    def _is_absent(self, key: str, wall: int) -> bool:
        """Whether the key has no value, however the commits under way end."""
        if key in self._pending_keys or not Absent().holds(self._replica.get(key), wall):
            return False
        reason = self._replica.unsure(key)
        if reason == "behind":
            raise WriteRefused(reason, unsure_text(reason, key), key)
        # A delete is how an operator gets rid of a damaged key that no peer has. And it must reach
        # a key that only this node lacks.
        return reason is None and self._replica.complete

    def _version_above(self, held: Entry | None) -> int:
        """Return the least version that beats this entry and all that nodes may derive from it.

        Resolving a tie adds one to a version, and an expiry adds another. A dropped tombstone may
        have had any version up to the floor.
        """
        if held is None:
            return self._state.floor + 2
        return max(self._state.floor, held.version) + (2 if held.expires_at is None else 3)
