"""A hash of the events that simulated nodes receive, to check that a run is repeatable."""

from collections import deque
from hashlib import blake2b

from gossip.core.machine.events import Event, FrameReceived


class Trace:
    """Adds every event of every node to a digest, and keeps the latest events as text."""

    def __init__(self, keep: int = 0) -> None:
        """Keep the last `keep` events as text. Formatting frames as text is slow."""
        self.events = 0
        self.latest: deque[str] = deque(maxlen=keep)
        self.enabled = True
        """Set this to False to speed up a run. Events are then counted, but not hashed or kept."""
        self._hash = blake2b(digest_size=16)

    def record(self, time: float, host: str, event: Event) -> None:
        """Record that this host got this event at this virtual time."""
        self.events += 1
        if not self.enabled:
            return
        update = self._hash.update
        if type(event) is FrameReceived:
            # Frames are by far the most frequent event, and `repr` would be too slow for them.
            update(f"{time!r} {host} frame {event.link} ".encode())
            update(event.data if isinstance(event.data, bytes) else event.data.encode())
        else:
            update(f"{time!r} {host} {event!r}".encode())
        if self.latest.maxlen:
            self.latest.append(f"{time:10.4f} {host} {event!r}")

    @property
    def digest(self) -> str:
        """Hex digest of the events that were recorded while `enabled` was True."""
        return self._hash.hexdigest()
