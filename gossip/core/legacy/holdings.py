"""Which keys a legacy node may get.

Theory of operation. A legacy node has no quota, and dies of a state that is too large. So while our
state is beyond `legacy_state_bytes`, it gets only the keys that it holds already: those that went
to it before, and those that came from it.

Each listed legacy node has one bit, and each key of our state at most one mask of these. So the
memory grows with our state, which has a quota, and not with what legacy nodes say.
"""

from collections.abc import Iterator

from gossip.core.abbreviation import abbreviate
from gossip.core.context import Context
from gossip.core.health import Problem
from gossip.core.replica.state import StateMap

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
        self.lacking: set[str] = set()
        """The peers that have not been sent some key, because the state was too large for them."""
        state.on_forget = self._forget_key

    @property
    def _too_large(self) -> bool:
        return self._state.size > self._context.config.legacy_state_bytes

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
        if not self.restricted:
            self.note(peer, key)
        elif not self.holds(peer, key):
            self.lacking.add(peer)
            return False
        return True

    def note(self, peer: str, key: str) -> None:
        """Note that a linked peer holds a key of our state."""
        if peer not in self._bits:
            # The lowest free bit.
            self._bits[peer] = ~self._used & (self._used + 1)
            self._used |= self._bits[peer]
        self._masks[key] = self._masks.get(key, 0) | self._bits[peer]

    def forget(self, peer: str) -> None:
        """Forget what a peer holds: it is gone, or has restarted."""
        self.lacking.discard(peer)
        bit = self._bits.pop(peer, 0)
        if bit and self._bits:
            self._context.work(self._clear(self._masks, bit))
        elif bit:
            self._masks, self._used = {}, 0

    def _clear(self, masks: dict[str, int], bit: int) -> Iterator[None]:
        for count, key in enumerate(list(masks), 1):
            if key in masks:
                masks[key] &= ~bit
            if count % _CLEARED == 0:
                yield
        if masks is self._masks:
            self._used &= ~bit

    def _forget_key(self, key: str) -> None:
        self._masks.pop(key, None)

    def reasons(self) -> Iterator[str]:
        """The health reason about legacy peers that get no new keys."""
        peers = [link.peer for link in self._context.links.legacy()]
        if peers and self._too_large:
            yield Problem.LEGACY_STATE.reason(
                f"{abbreviate(peers)}: no new keys go there, since the state takes"
                " more than GOSSIP_LEGACY_MAX_STATE_BYTES"
                f" ({self._context.config.legacy_state_bytes})"
            )
