"""The sync status: the record in a node's database of how complete its data is."""

import msgspec

ESTABLISHED_AFTER = 600
"""After this many seconds connected to fully synced peers, a node assumes that it didn't start a
separate cluster by mistake. Every node retries its unreachable bootstrap peers within this time.
"""


class SyncStatus(msgspec.Struct, frozen=True, kw_only=True):
    """How complete the data in a node's database is.

    The defaults apply to a stored status that omits a field, and to a database without a status.
    """

    complete: bool = True
    """Whether the node has finished its initial sync, or has bootstrapped the cluster."""
    together: int = ESTABLISHED_AFTER
    """The total seconds spent connected to fully synced peers, capped at `ESTABLISHED_AFTER`."""
    floor: int = 0
    """The Unix time in milliseconds up to which tombstones have been discarded."""
    contact: int | None = None
    """When the node last found or started a cluster, as Unix time in milliseconds, or None if it
    never has."""
    inherited: int | None = None
    """How many bytes of data the node had when upgraded from a release with no storage quota.

    The default quota is raised, if necessary, to fit that data. This is 0 for a new database, and
    None for an upgraded database until the node measures the data at startup.
    """
    shortfall: bool = False
    """Whether the node is missing entries from peers because they didn't fit in the quota."""
    forgot_members: bool = False
    """Whether the node discarded its member list because its cluster name or node ID changed, and
    is still waiting to learn the members again. See `CatchUp.misses_members`.
    """


NEW = SyncStatus(complete=False, together=0, inherited=0)
"""The status of a new database, which no node has used yet."""
