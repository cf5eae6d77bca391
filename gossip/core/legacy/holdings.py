"""Decides which keys may be sent to a legacy node.

A legacy node has no quota, and crashes if its data grows too large. So while our data exceeds
`legacy_state_bytes`, a legacy node receives updates only for the keys that it already holds. These
are the keys that were sent to it earlier, and the keys that it sent to us.

A tombstone counts towards that size only if a legacy node holds its key. Clients can delete any
number of keys that never existed, and those tombstones must not keep new values from legacy nodes.
So tombstones may use an extra quarter of `legacy_state_bytes`. Once that room is used up, a legacy
node receives a tombstone only for a key that at least one legacy node is known to hold. If a legacy
node turns out to have a value for another deleted key, `state_sync` sends it the tombstone after
reading its state.

Each legacy member that holds a key is assigned one bit, and each of our keys has at most one mask
of those bits. Memory use therefore grows with our own data, which has a quota, and not with what
legacy nodes send.
"""

from collections.abc import Iterator

from gossip.core.health import Problem
from gossip.core.helpers.abbreviation import abbreviate
from gossip.core.machine.context import Context
from gossip.core.replica.state import StateMap, size_of

_TOMBSTONE_ALLOWANCE = 0.25
"""Extra room for tombstones on a legacy node, as a fraction of the `legacy_state_bytes` limit.

The fraction is small because it adds to the memory that a legacy node needs.
"""
_CLEAR_BATCH_SIZE = 10_000
"""The number of keys that `_clear` processes before it yields to other work.

One such chunk takes a few milliseconds.
"""


class Holdings:
    """Tracks which of our keys each legacy peer holds, and decides whether it may receive more."""

    def __init__(self, context: Context, state: StateMap) -> None:
        self._context = context
        self._state = state
        self._bits: dict[str, int] = {}
        """Maps each legacy peer's ID to the bit that represents that peer in `_masks`."""
        self._used = 0
        """The bits that are reserved for legacy peers, one bit per peer.

        A removed peer's bit stays reserved until it has been cleared for every key in `_masks`.
        Otherwise, a new peer could reuse the bit and appear to hold the removed peer's keys.
        """
        self._masks: dict[str, int] = {}
        """Maps each key to a bit mask of the legacy peers that hold that key."""
        self._tombstones: dict[str, int] = {}
        """The size in bytes of each tombstone whose key is held by a legacy peer."""
        self._tombstone_size = 0
        """The sum of the sizes in `_tombstones`."""
        self._allowance = int(context.config.legacy_state_bytes * _TOMBSTONE_ALLOWANCE)
        self.lacking: set[str] = set()
        """The legacy peers that may be missing keys because we had paused sending them new keys."""
        state.on_forget = self._forget_key

    @property
    def _too_large(self) -> bool:
        values = self._state.size - self._state.tombstone_size
        tombstones = max(0, self._tombstone_size - self._allowance)
        return values + tombstones > self._context.config.legacy_state_bytes

    @property
    def restricted(self) -> bool:
        """Whether legacy nodes currently receive only the keys that they already hold."""
        # Also hold back new keys while we are downloading the data from other gossipnode nodes,
        # because we don't know yet how large the data is.
        context = self._context
        return self._too_large or (context.phase.catching_up and bool(context.links.native()))

    def peers(self) -> list[str]:
        """Return the IDs of the legacy peers that have held a key, or that are in `lacking`."""
        return sorted(self._bits.keys() | self.lacking)

    def holds(self, peer: str, key: str) -> bool:
        """Whether this peer is known to hold the key."""
        return bool(self._masks.get(key, 0) & self._bits.get(peer, 0))

    def grant(self, peer: str, key: str) -> bool:
        """Return whether the key may be sent to this peer. If so, record that the peer holds it."""
        if not self.holds(peer, key):
            if self.restricted:
                self.lacking.add(peer)
                return False
            if self._exceeds_allowance(key):
                # Skip this tombstone, and don't retry it later. As far as we know, the peer doesn't
                # have the key, so there is nothing to delete.
                return False
        self.note(peer, key)
        return True

    def _exceeds_allowance(self, key: str) -> bool:
        """Return whether this key's tombstone would exceed the size limit for the tombstones that
        we send to legacy nodes.

        Return False if the key isn't deleted, or if a legacy peer already holds the key.
        """
        size = self._size_if_deleted(key)
        if size == 0 or self._masks.get(key):
            return False
        return self._tombstone_size + size > self._allowance

    def _size_if_deleted(self, key: str) -> int:
        entry = self._state.get(key)
        return size_of(entry) if entry is not None and entry.deleted else 0

    def _count_tombstone(self, key: str, size: int) -> None:
        """Update the total size of the tombstones that legacy peers hold.

        `size` is the size of this key's tombstone. Pass 0 to stop counting the key.
        """
        self._tombstone_size += size - self._tombstones.pop(key, 0)
        if size:
            self._tombstones[key] = size

    def note(self, peer: str, key: str) -> None:
        """Record that a connected legacy peer holds one of our keys."""
        if peer not in self._bits:
            # Assign the lowest bit that isn't in use.
            self._bits[peer] = ~self._used & (self._used + 1)
            self._used |= self._bits[peer]
        self._masks[key] = self._masks.get(key, 0) | self._bits[peer]
        self._count_tombstone(key, self._size_if_deleted(key))

    def forget(self, peer: str) -> None:
        """Forget which keys a legacy peer holds, because it has joined without data or is no longer
        a member.
        """
        self.lacking.discard(peer)
        bit = self._bits.pop(peer, 0)
        if bit and self._bits:
            self._context.work(self._clear(self._masks, bit))
        elif bit:
            self._masks, self._used = {}, 0
            self._tombstones, self._tombstone_size = {}, 0

    def _clear(self, masks: dict[str, int], bit: int) -> Iterator[None]:
        for count, key in enumerate(list(masks), 1):
            if key in masks:
                masks[key] &= ~bit
                if not self._masks.get(key):
                    self._count_tombstone(key, 0)
            if count % _CLEAR_BATCH_SIZE == 0:
                yield
        if masks is self._masks:
            self._used &= ~bit

    def _forget_key(self, key: str) -> None:
        self._masks.pop(key, None)
        self._count_tombstone(key, 0)

    def reasons(self) -> Iterator[str]:
        """Yield a health warning if our data is too large to send new keys to legacy peers."""
        peers = [link.peer for link in self._context.links.legacy()]
        if peers and self._too_large:
            names, limit = abbreviate(peers), self._context.config.legacy_state_bytes
            yield Problem.LEGACY_STATE.reason(
                f"The data exceeds GOSSIP_LEGACY_MAX_STATE_BYTES ({limit:,} bytes), so new keys"
                f" aren't sent to these legacy nodes: {names}. Delete large values."
            )
