"""The phases of a node's initial sync, which record whether the node has its cluster's data.

`catch_up` turns events into triggers, and changes the phase according to `TRANSITIONS`. What
clients, probes and peers are told about the initial sync depends mainly on the phase, and on
whether the quota has refused entries (`Replica.complete`). See "Catching up and bootstrapping" in
docs/internals/protocol.md.

A node that has caught up can return to `FETCHING`, because it may have bootstrapped a cluster by
mistake. This happens if it has spent less than ten minutes with complete peers, and then connects
to a complete peer that has more than twice as many entries. `catch_up` describes what happens if
that peer then fails.
"""

from enum import Enum, auto
from typing import Final

from gossip.core.health import Problem
from gossip.core.replica.digests import Stage


class Phase(Enum):
    """How far a node has progressed in obtaining its cluster's data.

    In the `catching_up` phases, a read of a missing key waits up to three seconds for the node to
    catch up, and then fails with 503. In `PROVISIONAL` and `STALLED`, it fails at once, but
    `/gossip/state` and a bare `/gossip/data` return what the node has, marked as stale.

    Until the node has `caught_up`, it rejects conditional writes and writes with `copies="all"`. It
    also rejects the delete of a key that it doesn't have, although a provisional or stalled node
    accepts such a delete in a batch. Other writes are accepted in every phase, and replicate once
    the node has a peer.

    An HTTP watch can't report `synced` while the node's data is incomplete.
    """

    SEARCHING = auto()
    """The node is looking for a peer that has the data."""
    REFUSED = auto()
    """A cluster exists, but the node can't join it."""
    PROVISIONAL = auto()
    """The node serves responses marked as stale while it waits for an unreachable node, such as a
    bootstrap peer, that may have the cluster's data.
    """
    FETCHING = auto()
    """The node is downloading the data from a peer."""
    STALLED = auto()
    """The download has made no progress for a minute."""
    COMPARING = auto()
    """The node has restarted with complete data, and is pulling the writes that it missed."""
    COMPLETE = auto()

    @property
    def searching(self) -> bool:
        """Whether the node has no peer to download from, and may still bootstrap a cluster."""
        return self in (Phase.SEARCHING, Phase.REFUSED, Phase.PROVISIONAL)

    @property
    def catching_up(self) -> bool:
        """Whether `/gossip/data` and `/gossip/state` refuse to list the keys that we have so far.

        This is False in `PROVISIONAL` and `STALLED`, although the initial sync is unfinished. Those
        endpoints then respond with what the node has, and mark the response as stale.
        """
        return self in (Phase.SEARCHING, Phase.REFUSED, Phase.FETCHING)

    @property
    def caught_up(self) -> bool:
        """Whether the node has finished its initial sync, so it may report a key as missing."""
        return self in (Phase.COMPLETE, Phase.COMPARING)

    @property
    def stage(self) -> Stage:
        """The simplified form of this phase that is normally sent to peers with our root hash.

        A stalled download is reported as `SEARCHING`. If we reported `FETCHING`, new peers would
        wait for our download indefinitely instead of eventually bootstrapping a cluster.
        """
        if self.caught_up:
            return Stage.COMPLETE
        return Stage.FETCHING if self is Phase.FETCHING else Stage.SEARCHING


class Trigger(Enum):
    """An event that can move the initial sync to another phase.

    `Bootstrap.step` returns `UNDECIDED`, `REFUSAL`, `SILENCE` or `FOUND`.
    """

    UNDECIDED = auto()
    REFUSAL = auto()
    SILENCE = auto()
    FOUND = auto()
    """The node bootstraps a new cluster."""
    SOURCE = auto()
    """The node is connected to a peer that has the data."""
    FULLER = auto()
    """A newly connected peer has over twice as many entries as this node.

    This suggests that we started a separate cluster by mistake. The check stops once we have spent
    ten minutes connected to fully synced peers.
    """
    STALL = auto()
    PROGRESS = auto()
    STORED = auto()
    """All the downloaded data has been written to disk."""
    COMPARED = auto()
    """After a restart, the node has fetched the writes that it missed, or has stopped trying."""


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
"""Maps a phase and a trigger to the next phase. A trigger that isn't listed has no effect."""

UNREADY: Final = {
    Phase.SEARCHING: Problem.CATCHING_UP,
    Phase.REFUSED: Problem.REFUSED,
    Phase.PROVISIONAL: Problem.PROVISIONAL,
    Phase.FETCHING: Problem.CATCHING_UP,
    Phase.STALLED: Problem.BEHIND,
    Phase.COMPARING: Problem.STARTING,
}
"""The phases in which `/readyz` fails, each with the problem that it reports."""
