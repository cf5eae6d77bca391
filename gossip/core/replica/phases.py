"""The phases of a node's initial sync: the one record of whether it has its cluster's state.

`catch_up` turns events into triggers, and changes the phase according to `TRANSITIONS`. Everything
that clients, probes and peers are told follows from the phase, and from whether the quota has
refused entries (`Replica.complete`). See "Catching up and bootstrapping" in
docs/internals/protocol.md.

A node that has caught up can return to `FETCHING`, because it may have bootstrapped a cluster by
mistake. This happens if it has spent less than ten minutes with complete peers, and then connects
to a peer that has more than twice as many entries. `catch_up` describes what happens if that peer
then fails.
"""

from enum import Enum, auto
from typing import Final

from gossip.core.health import Problem
from gossip.core.replica.digests import Stage


class Phase(Enum):
    """How far a node is in getting the state.

    In the `catching_up` phases, a read of a missing key waits up to three seconds for the node to
    catch up, and then fails with 503. In `PROVISIONAL` and `STALLED`, HTTP reads return what the
    node has, with a `Gossip-Stale` header.

    Until the node has `caught_up`, it rejects conditional writes. It also rejects the delete of a
    key that it doesn't have, although a provisional or stalled node accepts such a delete in a
    batch. Other writes are accepted in every phase, and replicate once the node has a peer.

    An HTTP watch can't report `synced` while the node's data is incomplete.
    """

    SEARCHING = auto()
    """It looks for a peer that has the state."""
    REFUSED = auto()
    """A cluster is there, but the node cannot join it."""
    PROVISIONAL = auto()
    """A bootstrap peer is silent, and may have the state."""
    FETCHING = auto()
    STALLED = auto()
    """Its fetch has made no progress for a minute."""
    COMPARING = auto()
    """It has restarted with the state, and fetches what it missed meanwhile."""
    COMPLETE = auto()

    @property
    def searching(self) -> bool:
        """Whether the node has no peer to fetch from, and may still found a cluster."""
        return self in (Phase.SEARCHING, Phase.REFUSED, Phase.PROVISIONAL)

    @property
    def catching_up(self) -> bool:
        """Whether a read of a missing key fails even at `/gossip/data` and `/gossip/state`.

        In the other phases before `caught_up`, those routes respond, and mark the result as stale.
        """
        return self in (Phase.SEARCHING, Phase.REFUSED, Phase.FETCHING)

    @property
    def caught_up(self) -> bool:
        """Whether the node has had the whole state, so that it may report a key as absent."""
        return self in (Phase.COMPLETE, Phase.COMPARING)

    @property
    def stage(self) -> Stage:
        """The stage that our root reports. `STALLED` reports searching, so no peer waits for us."""
        if self.caught_up:
            return Stage.COMPLETE
        return Stage.FETCHING if self is Phase.FETCHING else Stage.SEARCHING


class Trigger(Enum):
    """What moves the phase. The first four are the results of a step of `bootstrap`."""

    UNDECIDED = auto()
    REFUSAL = auto()
    SILENCE = auto()
    FOUND = auto()
    """The node founds a cluster."""
    SOURCE = auto()
    """It meets a peer that has the state."""
    FULLER = auto()
    """Its store is young, and it meets a peer with far more entries."""
    STALL = auto()
    PROGRESS = auto()
    STORED = auto()
    """All that it has fetched is on its disk."""
    COMPARED = auto()
    """It has pulled from a peer, no peer responds, or it has waited long enough."""


_FROM_SEARCH: Final = {
    Trigger.UNDECIDED: Phase.SEARCHING,
    Trigger.REFUSAL: Phase.REFUSED,
    Trigger.SILENCE: Phase.PROVISIONAL,
    Trigger.FOUND: Phase.COMPLETE,
    Trigger.SOURCE: Phase.FETCHING,
}

TRANSITIONS: Final[dict[Phase, dict[Trigger, Phase]]] = {
    Phase.SEARCHING: _FROM_SEARCH,
    Phase.REFUSED: _FROM_SEARCH,
    Phase.PROVISIONAL: _FROM_SEARCH,
    Phase.FETCHING: {Trigger.STALL: Phase.STALLED, Trigger.STORED: Phase.COMPLETE},
    Phase.STALLED: {Trigger.PROGRESS: Phase.FETCHING, Trigger.STORED: Phase.COMPLETE},
    Phase.COMPARING: {Trigger.COMPARED: Phase.COMPLETE, Trigger.FULLER: Phase.FETCHING},
    Phase.COMPLETE: {Trigger.FULLER: Phase.FETCHING},
}
"""A trigger that a phase does not list changes nothing."""

UNREADY: Final = {
    Phase.SEARCHING: Problem.CATCHING_UP,
    Phase.REFUSED: Problem.REFUSED,
    Phase.PROVISIONAL: Problem.PROVISIONAL,
    Phase.FETCHING: Problem.CATCHING_UP,
    Phase.STALLED: Problem.BEHIND,
    Phase.COMPARING: Problem.STARTING,
}
"""The phases in which `/readyz` fails, each with the kind of its reason."""
