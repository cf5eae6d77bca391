"""The sync status: the record in a node's database of how complete its data is."""

import msgspec

ESTABLISHED = 600
"""After this many seconds connected to complete peers, a node can assume that it has found its real
cluster, because every node retries its unreachable bootstrap peers within this time.
"""


class SyncStatus(msgspec.Struct, frozen=True, kw_only=True):
    """How complete the data in a node's database is.

    The defaults describe a database that was written by an older release.
    """

    complete: bool = True
    """Whether the node has finished its initial sync, or has bootstrapped the cluster."""
    together: int = ESTABLISHED
    """The total number of seconds spent connected to complete peers, up to `ESTABLISHED`."""
    floor: int = 0
    """The tombstone garbage collection watermark. See `Root.floor`."""
    contact: int | None = None
    """A Unix time in milliseconds, or None if the node has never found or bootstrapped a cluster.

    Only release 0.3.0 uses the time itself. It is kept up to date because that release would
    withhold keys from its peers if the time were before `floor`.
    """
    withheld: tuple[str, ...] = ()
    """The keys that release 0.3.0 withheld from its peers. They are logged and cleared at
    startup.
    """
    inherited: int | None = None
    """The size in bytes of the data left by a release without a quota, or None until measured."""
    shortfall: bool = False
    """Whether the node is missing entries from peers because they didn't fit in the quota."""
    forgot_members: bool = False
    """Whether the node discarded its member list because its cluster name or node ID changed, and
    is still waiting to learn the members again. See `CatchUp.misses_members`.
    """


NEW = SyncStatus(complete=False, together=0, inherited=0)
"""The status of a new database, which no node has used yet."""
