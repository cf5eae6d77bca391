"""A watch that goes on over any number of connections. No I/O.

The client sends `request` to `node`, passes what it receives to `receive`, makes each call in
`to_read`, and passes the answer to `take`. Between two connections it waits for `pause_after`.

The state is read after the stream of events has begun, and at the same node, so that no change is
missed in between. If it fits on one page, it is read again while the stream is silent: the process
that answered first may have been behind the others, and has caught up by then.

A frozen node closes no connection. So a watch of several nodes asks for frequent heartbeats, and
connects again when they fail to come. A node that then sends no greeting is left. An older node
sends no such heartbeats, but passes this test each time and resumes the stream.
"""

import logging
import math
import time
from collections import deque
from collections.abc import Callable, Hashable, Iterator
from typing import Any, Final, Generic, TypeVar

import httpx

from gossipnode.client.answers import fields
from gossipnode.client.attempts import TIMEOUT, Attempts, is_passing, meaning, of_all, pause
from gossipnode.client.calls import Call
from gossipnode.client.errors import ClientError, Unavailable, UnexpectedAnswer, WaitTimeout
from gossipnode.client.events import EventReader
from gossipnode.client.nodes import Nodes
from gossipnode.client.subjects import Subject

SILENCE: Final = 40.0
"""Seconds without a byte after which a connection is closed: a node sends something every 15."""
HEARTBEAT: Final = 2
"""Seconds between the heartbeats that a watch of several nodes asks for."""
SHORT_SILENCE: Final = HEARTBEAT + 1.0
"""`SILENCE` for a watch of several nodes."""
READ_AGAIN: Final = 15.0
"""Seconds between two readings in silence, however frequent the heartbeats are."""
LATE: Final = 0.5
"""Seconds by which a wait may exceed its limit, for each node."""

T = TypeVar("T")

_log = logging.getLogger("gossipnode.client")


class Following(Generic[T]):
    """Follows a subject at one node after the other."""

    def __init__(
        self,
        subject: Subject[T],
        nodes: Nodes,
        *,
        retries: int,
        within: float | None = None,
        on_synced: Callable[[], object] | None = None,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        """`within`: seconds until `WaitTimeout`; `on_synced`: called after the first reading."""
        self.node = nodes.choose()
        """The node of this connection, or of the next."""
        self._subject = subject
        self._nodes = nodes
        self._has_others = nodes.count > 1
        self._retries = retries
        self._on_synced = on_synced
        self._clock = clock
        self._end = math.inf if within is None else clock() + within
        self._events = EventReader()
        self._silence = SILENCE
        self._failed = 0
        self._errors: deque[ClientError] = deque(maxlen=nodes.count)
        self._begun = self._greeted = self._complete = False
        self._next_reading = -math.inf
        self._last_id: str | None = None
        self._source: Hashable = None

    @property
    def to_read(self) -> Call[Any] | None:
        """The call to make before reading on from the stream."""
        return self._subject.to_read

    def request(self) -> dict[str, Any]:
        """Return the arguments of `build_request` of an `httpx` client for the next connection."""
        resumes = self._complete and self.to_read is None and self._last_id is not None
        self._events, self._greeted, self._complete = EventReader(), False, resumes
        self._subject.to_read = None
        longest = SHORT_SILENCE if self._has_others else SILENCE
        self._silence = max(min(longest, self._left()), LATE)
        heartbeat = {"heartbeat": str(HEARTBEAT)} if self._has_others else {}
        return {
            "method": "GET",
            "url": "gossip/events",
            "params": self._subject.query | heartbeat,
            "headers": {"Last-Event-ID": self._last_id} if resumes else {},
            "timeout": httpx.Timeout(min(TIMEOUT, self._silence), read=self._silence),
        }

    def attempts(self, timeout: float) -> Attempts:
        """Return the attempts for `to_read`. If they fail, the watch turns to another node."""
        retries = 0 if self._has_others else self._retries
        timeout = min(timeout, SHORT_SILENCE) if self._has_others else timeout
        return Attempts(self._nodes, retries, timeout, is_read=True, only=self.node)

    def receive(self, received: bytes) -> Iterator[T]:
        """Yield the changes in these bytes of the stream."""
        is_silent = True
        for event in self._events.read(received):
            self._last_id = event.id or self._last_id
            if event.kind == "hello":
                self._greet(event.data)
                # For an older node, the greeting stands in for the heartbeat.
                is_silent = self._has_others
                continue
            is_silent = False
            if event.kind == "end" and event.data["reason"] == "lost":
                # Changes since then may be missing in the events that the node remembers.
                self._complete = False
            elif (news := self._subject.hear(event)) is not None:
                yield news
        may_read = self._complete and self._subject.is_small
        if is_silent and may_read and self._clock() >= self._next_reading:
            self._begin_reading()

    def take(self, read: Any) -> Iterator[T]:
        """Yield the changes in the answer to `to_read`."""
        yield from self._subject.take(read)
        if self.to_read is None:
            self._complete = True
            self._failed = 0
            on_synced, self._on_synced = self._on_synced, None
            if on_synced is not None:
                on_synced()

    def is_due(self) -> bool:
        """Whether to connect again: if silent, this connection would outlast the time limit."""
        return self._silence > self._left() + LATE

    def pause_after(self, error: Exception | None) -> float:
        """Return the seconds to wait before the next connection. Raises `ClientError`."""
        left = self._left()
        is_over = left < 0.01
        if is_over and self._begun:
            raise WaitTimeout(f"{self._subject.name!r} did not come in time")
        if self._greeted and error is None:
            return 0.0 if self.is_due() else pause(1)
        if self._greeted and self._has_others and isinstance(error, httpx.ReadTimeout):
            return 0.0
        meant = meaning(error or Unavailable("the node ends the stream at once"), is_read=True)
        if not is_passing(meant):
            raise meant
        self._failed += 1
        self._errors.append(meant)
        rounds, into_round = divmod(self._failed, self._nodes.count)
        # A time limit also covers waiting for a node to start.
        patient = self._begun or self._end < math.inf
        if not into_round and (is_over or not (patient or rounds <= self._retries)):
            raise of_all(self._errors)
        if patient and self._failed == 1:
            _log.warning("%s; trying %s", meant, "the next node" if self._has_others else "again")
        if self._has_others:
            self.node, self._complete = (self.node + 1) % self._nodes.count, False
        return 0.0 if into_round else min(pause(rounds), left)

    def _greet(self, hello: dict[str, Any]) -> None:
        self._begun = self._greeted = True
        if self._has_others:
            # A node that was replaced or has crashed may lag like any other, at the same URL.
            self._source = self.node, hello.get("nodeId"), hello.get("startedAt")
        if hello["resumed"]:
            self._failed = 0
        else:
            self._complete = False
            self._begin_reading()

    def _begin_reading(self) -> None:
        self._subject.begin_reading(self._source)
        if self._has_others:
            self._next_reading = self._clock() + READ_AGAIN

    def _left(self) -> float:
        return self._end - self._clock()


def check_stream(response: httpx.Response) -> None:
    """Raise `ClientError` for an answer without events. The body of a failure has been read."""
    if not response.is_success:
        fields(response)
    if not response.headers.get("Content-Type", "").startswith("text/event-stream"):
        raise UnexpectedAnswer(f"{response.url} brings no events")
