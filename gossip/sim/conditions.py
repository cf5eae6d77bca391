"""The conditions of a simulation: delays and faults of the network and the disks."""

import msgspec


class Conditions(msgspec.Struct, frozen=True, kw_only=True):
    """Delays in seconds, shares from 0 to 1. The defaults are a calm local network."""

    latency: float = 0.001
    """Minimum time from one host to another, one way."""
    jitter: float = 0.002
    """Maximum of the random time added to `latency`, uniformly distributed, for each frame."""
    bandwidth: float | None = None
    """Bytes a second that a connection carries in each direction. A frame arrives when its last
    byte does, and later frames wait behind it. None: unlimited."""
    loss: float = 0.0
    """Share of the frames that are lost. TCP loses none, so this is harsher than reality unless
    `resend` is set."""
    resend: float | None = None
    """Time after which a lost frame is sent again; doubles with each loss, as in TCP. The frame and
    all frames after it arrive late. None: lost frames never arrive."""
    duplication: float = 0.0
    """Share of the frames that arrive twice."""
    reordering: float = 0.0
    """Share of the frames that others may overtake."""
    reordering_delay: float = 0.2
    """Maximum additional delay of these frames."""
    dial_timeout: float = 5.0
    """Time after which an unanswered dial fails."""
    close_timeout: float = 2.0
    """Time after which an unanswered close frame counts as answered."""
    stop_timeout: float = 5.0
    """Time after which a stopping process ends even if links are still open."""
    fsync: float = 0.0005
    """Duration of one group commit."""
    write_behind: float = 0.25
    """Time for which entries from peers wait before they are written."""
    yielding: float = 0.0005
    """Time that other tasks take after a node returned the effect `ScheduleResume`."""
