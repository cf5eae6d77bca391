"""The quota: limits the memory that a node's data may use.

Clients may write values until the values fill the quota. Tombstones have extra room in addition to
the quota, and may also use any room that values leave free. So an operator who deletes keys can
normally write others immediately. Entries from peers may exceed both limits by a margin, because
nodes accept writes concurrently and must still converge. An update that doesn't increase the size
is always accepted. Nothing is evicted to make room, because evicting a tombstone would let its key
come back.

Deleting a key that the node doesn't have adds a tombstone without freeing anything. Such deletes
are refused earlier than writes, so that they leave some room for values.
"""

from collections.abc import Iterator
from math import inf

from gossip.core.errors import WriteRefused
from gossip.core.health import Problem
from gossip.core.machine.context import Context
from gossip.core.replica.entries import Entry
from gossip.core.replica.state import StateMap

QUOTA_TOO_SMALL = (
    "the node is behind, because keys from its peers didn't fit into its storage quota"
    " (GOSSIP_MAX_STATE_BYTES)"
)

_WITH_TOMBSTONES = 1.5
"""The limit on values and tombstones together for local writes, as a multiple of the quota."""
_FOR_PEERS, _FOR_PEERS_WITH_TOMBSTONES = 1.5, 1.75
"""The limits for entries from peers, as multiples of the quota. The first applies to values, and
the second to values and tombstones together.
"""
_OLD_TOMBSTONES = 0.25
"""The fraction of the quota that tombstones may use after their grace period has ended.

The `tombstones` module also uses this fraction in two other ways. It stops restarting grace periods
once all tombstones together reach this size. It also limits the hashes of discarded tombstones to
this size.
"""
_FOR_MISSING_KEYS = 1.4
"""Once tombstones take the data to this multiple of the quota, deletes of missing keys are refused.

Stopping below `_WITH_TOMBSTONES` leaves room for values, and for the tombstones that other nodes
add at the same time.
"""
_TOMBSTONE_WARNING = 1.3
"""The health check warns once tombstones take the data to this multiple of the quota.

It must exceed 1 + `_OLD_TOMBSTONES`, because tombstones settle at that size on any long-lived node.
"""
_WARNING_FRACTION = 0.8
"""The health check warns once this fraction of the quota is in use."""
_ABOVE_INHERITED = 1.5
"""After an upgrade from a release without a quota, the default quota is raised to at least the size
of the existing data, multiplied by this number.
"""
_SHORTFALL_FOR = 120.0
"""For this many seconds after the quota rejects a peer's entry, assume that we are still missing
the entry. The time starts again with each rejection, for example when anti-entropy retries.
"""


class Quota:
    """Decides whether a write or a peer's entry fits within the limit on the size of the data.

    A node has a *shortfall* while it is missing entries from peers because they didn't fit.
    """

    def __init__(self, context: Context, state: StateMap) -> None:
        self._context = context
        self._state = state
        self.limit = context.config.max_state_bytes
        """The quota in bytes."""
        self._refused_at = -inf
        self._refused: Entry | None = None
        """The last entry that did not fit."""
        self._offered_at = -inf
        """When a peer last sent an entry that didn't fit in the quota, in monotonic seconds.

        Unlike `_refused_at`, this isn't moved forward while the node is full or cut off.
        """

    def start(self) -> None:
        """Restore the saved quota status, including whether we are missing entries that didn't fit.

        Also raise the default quota if necessary, to fit data from a release that had no quota.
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
        """Update and save the flag that shows that the quota made us reject entries from peers.

        `cut_off` is True if we have lost contact with all peers.
        """
        # While this node is full or cut off, keep reporting the rejected entries as missing, even
        # if no peer sends them again. The node that has them may be offline.
        if self.has_shortfall and (cut_off or self.used >= 1):
            self._refused_at = self._context.now.monotonic
        self._context.remember(shortfall=self.has_shortfall)

    @property
    def _values(self) -> int:
        return self._state.size - self._state.tombstone_size

    @property
    def _with_tombstones(self) -> int:
        # Leave out values beyond the quota. A node that is too full for its peers' keys must still
        # be able to delete them.
        return min(self._values, self.limit) + self._state.tombstone_size

    @property
    def for_old_tombstones(self) -> int:
        """The number of bytes that tombstones may use after their grace period has ended."""
        return int(self.limit * _OLD_TOMBSTONES)

    @property
    def used(self) -> float:
        """The fraction of the quota in use. At 1 or above, writes that add data are rejected."""
        return max(self._values, self._state.size / _WITH_TOMBSTONES) / self.limit

    def check_write(self, key: str, growth: int, pending: int) -> None:
        """Raise `WriteRefused` unless `growth` bytes fit on top of `pending` uncommitted bytes."""
        if growth <= 0:
            return
        if self._values + pending + growth > self.limit:
            advice = "Delete keys"
        elif self._state.size + pending + growth > self.limit * _WITH_TOMBSTONES:
            advice = f"Wait until {self._discarding()}"
        else:
            return
        raise WriteRefused(
            "quota",
            f"the data would exceed GOSSIP_MAX_STATE_BYTES ({self.limit:,} bytes). {advice}, or"
            " raise that setting on all nodes.",
            key,
        )

    def check_missing_key(self, key: str, growth: int) -> None:
        """Raise `WriteRefused` unless deletes of missing keys may add `growth` bytes."""
        if self._with_tombstones + growth > self.limit * _FOR_MISSING_KEYS:
            raise WriteRefused(
                "quota",
                f"the delete of {key!r} can't be stored. This node doesn't have the key, and"
                f" values and tombstones use {_FOR_MISSING_KEYS:.0%} of GOSSIP_MAX_STATE_BYTES"
                f" ({self.limit:,} bytes). Raise that setting on all nodes, or wait until"
                f" {self._discarding()}.",
                key,
            )

    def _discarding(self) -> str:
        # Tombstones are discarded in the first scan after their grace period.
        hours = (self._context.config.tombstone_grace + self._context.config.tombstone_look) / 3600
        return f"earlier deletes are {hours:.3g} h old (an hour more than GOSSIP_TOMBSTONE_GRACE)"

    def try_admit(self, entry: Entry, growth: int) -> bool:
        """Return whether a peer's entry fits. If it doesn't, record that we are missing it."""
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
        """Whether this node assumes that it is missing entries that didn't fit in the quota."""
        return self._context.now.monotonic - self._refused_at < _SHORTFALL_FOR

    def on_equal_peer(self) -> None:
        """Recheck whether rejected entries count as missing, now that a synced peer matches us."""
        # Keep reporting missing entries if we recently rejected one that we still need. The peer's
        # data may equal ours only because its quota is full too. Ignore an older rejection, because
        # that entry may no longer exist on any node.
        refused = self._refused
        offered = self._context.now.monotonic - self._offered_at < _SHORTFALL_FOR
        if not (offered and refused and refused.supersedes(self._state.get(refused.key))):
            self._refused, self._refused_at = None, -inf

    def reasons(self) -> Iterator[str]:
        """Yield health warnings if room is running out, or entries from peers didn't fit."""
        usage = f"The data uses {self.used:.0%} of GOSSIP_MAX_STATE_BYTES ({self.limit:,} bytes)"
        remedy = "Delete keys that you no longer need, or raise that setting on all nodes."
        if self.has_shortfall:
            if self.used < 1:
                remedy = "There is room now, so check that the node is connected to a peer."
            yield Problem.QUOTA.reason(
                f"{usage}, and this node is missing updates from peers that didn't fit. {remedy}"
            )
        elif self.used >= _WARNING_FRACTION:
            deletes = len(self._state) - self._state.live
            if self._state.size > self._values * _WITH_TOMBSTONES:
                remedy = f"Raise that setting on all nodes, or wait until {self._discarding()}."
            yield Problem.QUOTA.reason(
                f"{usage}, for {self._state.live:,} keys and {deletes:,} remembered deletes."
                f" At 100%, writes that add data fail. {remedy}"
            )
        if (share := self._with_tombstones / self.limit) >= _TOMBSTONE_WARNING:
            yield Problem.TOMBSTONES.reason(
                f"Deleted and expired keys take the data to {share:.0%} of GOSSIP_MAX_STATE_BYTES"
                f" ({self.limit:,} bytes). At {_FOR_MISSING_KEYS:.0%}, deleting a missing key"
                " fails."
            )
