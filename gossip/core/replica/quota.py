"""Bounds the memory of the state.

Theory of operation. Clients' writes may grow the state up to the quota. Entries of peers are taken
up to half as much again: nodes accept writes at the same time, and must still become equal. What
does not grow the state always passes. Nothing is evicted to make room, since a dropped tombstone
would revive its key.
"""

from collections.abc import Iterator
from math import inf

from gossip.core.context import Context
from gossip.core.errors import WriteRefused
from gossip.core.replica.state import StateMap

_FOR_PEERS = 1.5
_WARNING = 0.8
"""Share of the quota from which health warns."""
_ABOVE_INHERITED = 1.5
"""The least default quota, as a multiple of the state that an earlier release left."""
_SHORT_FOR = 120.0
"""Seconds after a refusal for which we assume that we lack entries: repair asks again sooner."""


class Quota:
    """Says whether the state may grow."""

    def __init__(self, context: Context, state: StateMap) -> None:
        self._context = context
        self._state = state
        self.limit = context.config.max_state_bytes
        """Bytes."""
        self._refused_at = -inf

    def start(self) -> None:
        """Leave room above a state that grew before there was a quota, unless one is set."""
        inherited = self._context.standing.inherited
        if inherited is None:
            inherited = self._state.size
            self._context.remember(inherited=inherited)
        if self._context.config.max_state_is_default:
            self.limit = max(self.limit, int(inherited * _ABOVE_INHERITED))

    def check_write(self, key: str, growth: int, pending: int) -> None:
        """Raise `WriteRefused` unless a write fits, beside `pending` uncommitted bytes."""
        if growth > 0 and self._state.size + pending + growth > self.limit:
            raise WriteRefused(
                "quota",
                f"the state would grow beyond GOSSIP_MAX_STATE_BYTES ({self.limit} bytes);"
                " delete large values, or raise the setting on all nodes",
                key,
            )

    def admits(self, growth: int) -> bool:
        """Whether a peer's entry fits."""
        if growth <= 0 or self._state.size + growth <= self.limit * _FOR_PEERS:
            return True
        self._refused_at = self._context.now.monotonic
        return False

    @property
    def short(self) -> bool:
        """Whether we lack entries of peers, because they did not fit."""
        return self._context.now.monotonic - self._refused_at < _SHORT_FOR

    def made_up(self) -> None:
        """Note that we lack nothing any more."""
        self._refused_at = -inf

    def reasons(self) -> Iterator[str]:
        """The health reason about a state that is nearly too large, or too large."""
        size = self._state.size
        used = f"the state takes {size / self.limit:.0%} of GOSSIP_MAX_STATE_BYTES ({self.limit})"
        if self.short:
            yield f"quota: {used}; this node lacks entries of peers that did not fit"
        elif size >= self.limit * _WARNING:
            yield f"quota: {used}; at 100% writes that grow it are refused"
