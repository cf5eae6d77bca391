"""The conditions of a simulation: delays and faults of the network and the disks."""

import msgspec


class Conditions(msgspec.Struct, frozen=True, kw_only=True):
    """Settings of the simulated network and disks. The defaults describe a LAN without loss.

    Times are in seconds, and fractions range from 0 to 1.
    """

    latency: float = 0.001
    """Minimum time from one host to another, one way."""
    jitter: float = 0.002
    """The maximum random delay added to each frame's `latency`. It is uniformly distributed."""
    bandwidth: float | None = None
    """Bytes per second that a connection carries in each direction, or None for no limit. A frame
    arrives when its last byte does, and later frames wait behind it.
    """
    loss: float = 0.0
    """The fraction of frames that are lost. Real TCP retransmits them, so this is harsher than
    reality unless `resend` is set.
    """
    resend: float | None = None
    """The time until a lost frame is retransmitted, or None if lost frames never arrive. As in TCP,
    the time doubles with each loss, and later frames wait for the lost one.
    """
    duplication: float = 0.0
    """The fraction of frames that arrive twice."""
    reordering: float = 0.0
    """The fraction of frames that are delayed so that later frames can overtake them."""
    reordering_delay: float = 0.2
    """The maximum extra delay of a reordered frame."""
    dial_timeout: float = 5.0
    """Time after which an unanswered connection attempt fails."""
    close_timeout: float = 2.0
    """Time after which a connection is closed even if the peer hasn't answered the close frame."""
    stop_timeout: float = 5.0
    """Time after which a stopping process exits even if connections are still open."""
    fsync: float = 0.0005
    """Duration of one group commit."""
    write_behind: float = 0.25
    """The longest time that entries from peers are buffered, if the disk is working."""
    yielding: float = 0.0005
    """The delay until a node can resume work that it postponed with `ScheduleResume`."""
