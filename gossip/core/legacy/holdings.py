"""Which keys a legacy node may get.

Theory of operation. A legacy node has no quota, and dies of a state that is too large. So while our
state is beyond `legacy_state_bytes`, it gets only the keys that it holds already: those that went
to it before, and those that came from it.

A tombstone counts towards that size only if a legacy node holds its key. Clients can delete any
number of keys that never existed, and those tombstones must not keep new values from legacy nodes.
So tombstones have an allowance in addition to the limit. Once it is used up, a legacy node receives
a tombstone only for a key that it is known to hold. If it turns out to have a value for another
deleted key, `state_sync` sends it the tombstone after reading its state.

Each listed legacy node has one bit, and each key of our state at most one mask of these. So the
memory grows with our state, which has a quota, and not with what legacy nodes say.
"""

from collections.abc import Iterator

from gossip.core.abbreviation import abbreviate
from gossip.core.context import Context
from gossip.core.health import Problem
from gossip.core.replica.state import StateMap, size_of

_TOMBSTONE_ALLOWANCE = 0.25
"""The size of the tombstones that legacy nodes may hold in addition to `legacy_state_bytes`, as a
fraction of that limit. It is small because it adds to the memory that a legacy node needs."""
_CLEARED = 10_000
"""Keys whose masks are cleared in one slice, which takes a few milliseconds."""


class Holdings:
    """Knows which legacy peer holds which of our keys."""

    def __init__(self, context: Context, state: StateMap) -> None:
        self._context = context
        self._state = state
        self._bits: dict[str, int] = {}
        """The bit that stands for each legacy peer in a mask."""
        self._used = 0
        """The bits that some mask may have."""
        self._masks: dict[str, int] = {}
        """By key: the bits of the peers that hold it."""
        self._tombstones: dict[str, int] = {}
        """The size in bytes of each tombstone whose key is held by a legacy peer."""
        self._tombstone_size = 0
        """The sum of those sizes."""
        self._allowance = int(context.config.legacy_state_bytes * _TOMBSTONE_ALLOWANCE)
        self.lacking: set[str] = set()
        """The peers that have not been sent some key, because the state was too large for them."""
        state.on_forget = self._forget_key

    @property
    def _too_large(self) -> bool:
        values = self._state.size - self._state.tombstone_size
        tombstones = max(0, self._tombstone_size - self._allowance)
        return values + tombstones > self._context.config.legacy_state_bytes

    @property
    def restricted(self) -> bool:
        """Whether legacy nodes get no new keys now."""
        # While we fetch the state of native nodes, we do not know how large it is.
        context = self._context
        return self._too_large or (context.phase.catching_up and bool(context.links.native()))

    def peers(self) -> list[str]:
        """The peers that hold or lack a key."""
        return sorted(self._bits.keys() | self.lacking)

    def holds(self, peer: str, key: str) -> bool:
        """Whether this peer is known to hold the key."""
        return bool(self._masks.get(key, 0) & self._bits.get(peer, 0))

    def grant(self, peer: str, key: str) -> bool:
        """Whether this peer may get the key. If so, it counts as a holder from now on."""
        if not self.holds(peer, key):
            if self.restricted:
                self.lacking.add(peer)
                return False
            if self._exceeds_allowance(key):
                # The peer isn't added to `lacking`, because it doesn't need this tombstone later.
                return False
        self.note(peer, key)
        return True

    def _exceeds_allowance(self, key: str) -> bool:
        """Return whether the key has a tombstone that no peer holds and that doesn't fit."""
        size = self._size_if_deleted(key)
        if size == 0 or self._masks.get(key):
            return False
        return self._tombstone_size + size > self._allowance

    def _size_if_deleted(self, key: str) -> int:
        entry = self._state.get(key)
        return size_of(entry) if entry is not None and entry.deleted else 0

    def _count_tombstone(self, key: str, size: int) -> None:
        """Record the size of a key's tombstone, or 0 if no legacy peer holds one."""
        self._tombstone_size += size - self._tombstones.pop(key, 0)
        if size:
            self._tombstones[key] = size

    def note(self, peer: str, key: str) -> None:
        """Note that a linked peer holds a key of our state."""
        if peer not in self._bits:
            # The lowest free bit.
            self._bits[peer] = ~self._used & (self._used + 1)
            self._used |= self._bits[peer]
        self._masks[key] = self._masks.get(key, 0) | self._bits[peer]
        self._count_tombstone(key, self._size_if_deleted(key))

    def forget(self, peer: str) -> None:
        """Forget what a peer holds: it is gone, or has restarted."""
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
            if count % _CLEARED == 0:
                yield
        if masks is self._masks:
            self._used &= ~bit

    def _forget_key(self, key: str) -> None:
        self._masks.pop(key, None)
        self._count_tombstone(key, 0)

    def reasons(self) -> Iterator[str]:
        """The health reason about legacy peers that get no new keys."""
        peers = [link.peer for link in self._context.links.legacy()]
        if peers and self._too_large:
            yield Problem.LEGACY_STATE.reason(
                f"{abbreviate(peers)}: no new keys go there, since the state takes"
                " more than GOSSIP_LEGACY_MAX_STATE_BYTES"
                f" ({self._context.config.legacy_state_bytes})"
            )
