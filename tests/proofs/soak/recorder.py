"""Collects the requests, responses and faults of a soak test into one history, thread-safely."""

import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager

from gossip.sim.history import ClientHistory, FaultKind, InjectedFault, Observation, ProcessStarted

_INTERRUPTIONS = (FaultKind.KILLED, FaultKind.STOPPED, FaultKind.STALLED)


class Recorder:
    """Timestamps each record and adds it to the history that the consistency checker reads.

    If a node is killed, stopped or frozen during a request, the recorder drops the response,
    because the history would otherwise show the response after the fault.
    """

    def __init__(self) -> None:
        self.history = ClientHistory()
        self._lock = threading.Lock()
        self._began = time.monotonic()
        self._lives = Counter[str]()
        self._down: set[str] = set()

    @property
    def now(self) -> float:
        """Seconds since the recorder was created."""
        return time.monotonic() - self._began

    def life(self, node: str) -> int:
        """Return a number that changes when the node starts, ends or freezes."""
        return self._lives[node]

    def add(self, record: Observation, life: int | None = None) -> bool:
        """Add a record with the current time, and return whether it was added.

        A client passes the value that `life()` returned before its request. The record is dropped
        if the node is down or has been interrupted since then, because the record would appear to
        come from the wrong process.
        """
        with self._lock:
            node = record.node
            if life is not None and (life != self._lives[node] or node in self._down):
                return False
            record.at = self.now
            if isinstance(record, ProcessStarted):
                self._lives[node] += 1
                self._down.discard(node)
            elif isinstance(record, InjectedFault) and record.kind in _INTERRUPTIONS:
                self._lives[node] += 1
                if record.kind is not FaultKind.STALLED:
                    self._down.add(node)
            self.history.add(record)
            return True

    @contextmanager
    def lasting(self, fault: InjectedFault) -> Iterator[None]:
        """Record a fault that lasts as long as the block."""
        self.add(fault)
        try:
            yield
        finally:
            fault.until = self.now
