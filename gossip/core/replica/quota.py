"""The quota: bounds the memory of the state.

Theory of operation. Clients' writes may grow the values up to the quota. Tombstones have extra room
beside the quota, and may also use what the values leave free. So an operator who deletes keys can
write others at once. Entries from peers may exceed both bounds by a margin: nodes accept writes
concurrently, and must still converge. An update that does not grow the state is always accepted.
Nothing is evicted to make room, since a dropped tombstone would revive its key.

Deleting a key that the node doesn't have adds a tombstone without freeing anything. Such tombstones
may use only a part of the extra room, so that they can't fill the space for values.
"""

from collections.abc import Iterator
from math import inf

from gossip.core.context import Context
from gossip.core.effects import NoticeKind
from gossip.core.errors import WriteRefused
from gossip.core.health import Problem
from gossip.core.replica.entries import Entry
from gossip.core.replica.state import StateMap

_WITH_TOMBSTONES = 1.5
"""The bound of values and tombstones together, as a multiple of the quota."""
_FOR_PEERS, _FOR_PEERS_WITH_TOMBSTONES = 1.5, 1.75
"""The bounds for entries of peers, as multiples of the quota: of the values, and of values and
tombstones together."""
_OLD_TOMBSTONES = 0.25
"""Fraction of the quota that tombstones past their grace may take."""
_FOR_MISSING_KEYS = 0.4
"""The fraction of the quota that all tombstones may take before deletes of missing keys stop adding
more. It is below the tombstones' extra room of 0.5, because other nodes add some concurrently."""
_SKIP_WARNING_INTERVAL = 60.0
"""The minimum number of seconds between two warnings about skipped tombstones."""
_WARNING = 0.8
"""Fraction of the quota from which health warns."""
_ABOVE_INHERITED = 1.5
"""The least default quota, as a multiple of the state that an earlier release left."""
_SHORTFALL_FOR = 120.0
"""Seconds after refusing an entry for which we assume that we still lack it. A peer that has it
offers it again within that time."""


class Quota:
    """Says whether the state may grow."""

    def __init__(self, context: Context, state: StateMap) -> None:
        self._context = context
        self._state = state
        self.limit = context.config.max_state_bytes
        """Bytes."""
        self._refused_at = -inf
        self._refused: Entry | None = None
        """The last entry that did not fit."""
        self._offered_at = -inf
        """When that entry came. Unlike `_refused_at`, no tick renews it."""
        self._skip_warned_at = -inf

    def start(self) -> None:
        """Restore a stored shortfall, and raise a default quota above an inherited state.

        An inherited state is one that grew under a release without a quota.
        """
        if self._context.sync_status.shortfall and self._context.sync_status.complete:
            self._refused_at = self._context.now.monotonic
        inherited = self._context.sync_status.inherited
        if inherited is None:
            inherited = self._state.size
            self._context.remember(inherited=inherited)
        if self._context.config.max_state_is_default:
            self.limit = max(self.limit, int(inherited * _ABOVE_INHERITED))

    def tick(self, *, cut_off: bool) -> None:
        """Store whether we lack entries. `cut_off`: no peer could offer them again now."""
        # A full node keeps its shortfall even if nobody offers the entries: their holder may be
        # away.
        if self.has_shortfall and (cut_off or self.used >= 1):
            self._refused_at = self._context.now.monotonic
        self._context.remember(shortfall=self.has_shortfall)

    @property
    def _values(self) -> int:
        return self._state.size - self._state.tombstone_size

    @property
    def for_old_tombstones(self) -> int:
        """Bytes that tombstones past their grace may take."""
        return int(self.limit * _OLD_TOMBSTONES)

    @property
    def used(self) -> float:
        """How full the state is: from 1 on, writes that grow it are refused."""
        return max(self._values, self._state.size / _WITH_TOMBSTONES) / self.limit

    def check_write(self, key: str, growth: int, pending: int) -> None:
        """Raise `WriteRefused` unless a write fits, beside `pending` uncommitted bytes."""
        if growth <= 0:
            return
        if self._values + pending + growth > self.limit:
            advice = "delete keys"
        elif self._state.size + pending + growth > self.limit * _WITH_TOMBSTONES:
            hours = self._context.config.tombstone_grace / 3600
            advice = f"wait until the deletes are {hours:.3g} h old (GOSSIP_TOMBSTONE_GRACE)"
        else:
            return
        raise WriteRefused(
            "quota",
            f"the state would grow beyond GOSSIP_MAX_STATE_BYTES ({self.limit} bytes):"
            f" {self._usage_text()}; {advice}, or raise the setting on all nodes",
            key,
        )

    def fits_missing_key(self, growth: int) -> bool:
        """Return whether deletes of missing keys may add `growth` bytes of tombstones."""
        return self._state.tombstone_size + growth <= self.limit * _FOR_MISSING_KEYS

    def missing_key_refusal(self, key: str) -> WriteRefused:
        """Return the error for a delete whose tombstone doesn't fit and must not be skipped."""
        detail = f"the delete of {key!r} can't be stored. {self._no_room_text()}"
        return WriteRefused("quota", detail, key)

    def warn_of_skipped_tombstone(self, key: str) -> None:
        """Log that the tombstone of a missing key didn't fit, at most once a minute."""
        now = self._context.now.monotonic
        if now - self._skip_warned_at >= _SKIP_WARNING_INTERVAL:
            self._skip_warned_at = now
            detail = (
                "The delete wrote no tombstone, so the key survives if it was just set on another"
                f" node. {self._no_room_text()}. This warning is logged at most once a minute."
            )
            self._context.notice(NoticeKind.TOMBSTONE_SKIPPED, key, detail)

    def _no_room_text(self) -> str:
        hours = self._context.config.tombstone_grace / 3600
        return (
            "This node doesn't have the key, and tombstones have reached"
            f" {_FOR_MISSING_KEYS:.0%} of GOSSIP_MAX_STATE_BYTES ({self.limit} bytes). Raise that"
            f" setting on all nodes, or wait until earlier deletes are {hours:.3g} h old"
            " (GOSSIP_TOMBSTONE_GRACE)"
        )

    def _usage_text(self) -> str:
        state = self._state
        return (
            f"{state.live} keys take {self._values} bytes, and"
            f" {len(state) - state.live} remembered deletes {state.tombstone_size}"
        )

    def try_admit(self, entry: Entry, growth: int) -> bool:
        """Return whether a peer's entry fits, and note a shortfall if it does not."""
        if growth <= 0 or (
            self._values + growth <= self.limit * _FOR_PEERS
            and self._state.size + growth <= self.limit * _FOR_PEERS_WITH_TOMBSTONES
        ):
            return True
        self._refused = entry
        self._offered_at = self._refused_at = self._context.now.monotonic
        return False

    @property
    def has_shortfall(self) -> bool:
        """Whether we lack entries of peers, because they did not fit."""
        return self._context.now.monotonic - self._refused_at < _SHORTFALL_FOR

    def on_equal_peer(self) -> None:
        """End the shortfall, since we equal a peer that says that it has everything."""
        # A peer that is as full as we are may lack the same entries, and not have said so yet.
        # But an entry that nobody offers any more may be gone from all nodes.
        refused = self._refused
        offered = self._context.now.monotonic - self._offered_at < _SHORTFALL_FOR
        if not (offered and refused and refused.supersedes(self._state.get(refused.key))):
            self._refused, self._refused_at = None, -inf

    def reasons(self) -> Iterator[str]:
        """The health reason about a state that is nearly too large, or too large."""
        used = f"the state takes {self.used:.0%} of GOSSIP_MAX_STATE_BYTES ({self.limit})"
        if self.has_shortfall:
            yield Problem.QUOTA.reason(f"{used}; this node lacks entries of peers that did not fit")
        elif self.used >= _WARNING:
            yield Problem.QUOTA.reason(
                f"{used}: {self._usage_text()}; at 100% writes that grow it are refused"
            )
