"""A digest of everything that happened: two runs with the same digest took the same course."""

from collections import deque
from hashlib import blake2b

from gossip.core.events import Event, FrameReceived


class Trace:
    """Adds every event of every node to a digest, and keeps the latest events as text."""

    def __init__(self, keep: int = 0) -> None:
        """`keep`: the number of latest events to keep as text, which is slow for frames."""
        self.events = 0
        self.latest: deque[str] = deque(maxlen=keep)
        self.enabled = True
        """False: a run that needs no digest saves the time for it."""
        self._hash = blake2b(digest_size=16)

    def record(self, time: float, host: str, event: Event) -> None:
        """Record that this host got this event at this virtual time."""
        self.events += 1
        if not self.enabled:
            return
        update = self._hash.update
        if type(event) is FrameReceived:
            # The only frequent event, formatted by hand: a repr of each frame would be too slow.
            update(f"{time!r} {host} frame {event.link} ".encode())
            update(event.data if isinstance(event.data, bytes) else event.data.encode())
        else:
            update(f"{time!r} {host} {event!r}".encode())
        if self.latest.maxlen:
            self.latest.append(f"{time:10.4f} {host} {event!r}")

    @property
    def digest(self) -> str:
        """Hex digest of all events so far."""
        return self._hash.hexdigest()
