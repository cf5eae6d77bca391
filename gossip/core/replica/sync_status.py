"""The sync status: what a store records about how complete its entries are."""

import msgspec

ESTABLISHED = 600
"""Seconds among peers after which a node has surely met its cluster, because every node dials each
of its bootstrap peers within this time."""


class SyncStatus(msgspec.Struct, frozen=True, kw_only=True):
    """How far a store can be trusted. The defaults describe a store of an earlier release."""

    complete: bool = True
    """Whether the store has caught up with its cluster once, or founded it."""
    together: int = ESTABLISHED
    """Seconds in touch with complete peers, up to `ESTABLISHED`."""
    floor: int = 0
    """See `Root`."""
    contact: int | None = None
    """None until the store has met a cluster or founded one. Only release 0.3.0 reads the wall time
    here, and it would withhold keys if that were before the floor."""
    withheld: tuple[str, ...] = ()
    """Keys that release 0.3.0 kept from its peers. A start logs them, and empties this."""
    inherited: int | None = None
    """Bytes of state that an earlier release left; None until a node has counted them."""
    shortfall: bool = False
    """Whether it lacks entries of peers that did not fit."""
    forgot_members: bool = False
    """Whether it has forgotten its members for a new name or id, and has met no cluster since."""


NEW = SyncStatus(complete=False, together=0, inherited=0)
"""The status of a store on which no node has run yet."""
