"""Streams of messages: a listener, and the replies to a query. No I/O.

The client sends `request` to the node that `begin` names, and passes what it receives to `receive`
until `is_over`. If the connection ends before that, it waits for `pause_after` and begins again.

Nodes keep no messages. So a listener cannot resume, and reports a gap instead. A query that may
have been sent is never sent again.
"""

import logging
import sys
from abc import ABC, abstractmethod
from collections.abc import Iterator, Sequence
from typing import Any, Final, Generic, TypeVar

import httpx

from gossipnode.client import messages
from gossipnode.client.attempts import Attempts, meaning, pause
from gossipnode.client.errors import AnswerLost, Unavailable, UnexpectedAnswer
from gossipnode.client.events import Event, EventReader
from gossipnode.client.following import HEARTBEAT, SILENCE
from gossipnode.client.nodes import Nodes
from gossipnode.client.values import Gap, Message

WAIT: Final = 5.0
"""Seconds for which a query takes replies, unless the caller says otherwise."""
SHORT_SILENCE: Final = 3.0 * HEARTBEAT
"""Seconds without a byte after which a listener of several nodes leaves one. It is longer than that
of a watch, because a needless change loses messages."""
RUNS: Final = 20_000
"""Runs of senders whose last message a listener remembers: as many as a node lists members."""

T_co = TypeVar("T_co", covariant=True)

_log = logging.getLogger("gossipnode.client")


class Hearing(ABC, Generic[T_co]):
    """Finds the items of a stream in the bytes of its connections."""

    def __init__(self, attempts: Attempts) -> None:
        self.is_over = False
        self._attempts = attempts
        self._events = EventReader()
        self._node = 0
        self._is_open = False

    def begin(self) -> int:
        """Return the node for the next connection."""
        self._events, self._node = EventReader(), self._attempts.begin()
        return self._node

    @abstractmethod
    def request(self) -> dict[str, Any]:
        """Return the arguments of `build_request` of an `httpx` client."""

    @abstractmethod
    def receive(self, received: bytes) -> Iterator[T_co | None]:
        """Yield the items in these bytes. The stream begins with one None, once it is open."""

    @abstractmethod
    def pause_after(self, error: Exception | None) -> float:
        """Return the seconds to wait before the next connection. Raises `ClientError`."""


class Listening(Hearing[Message | Gap]):
    """Listens at the first node that answers, and for as long as it answers."""

    def __init__(self, prefix: str, urls: Sequence[str], retries: int, timeout: float) -> None:
        # Not the nodes of the client: the first URL has the tags, so it gets the queries.
        self._nodes = Nodes(len(urls))
        super().__init__(Attempts(self._nodes, retries, timeout, is_read=True))
        self._prefix = prefix
        self._urls = urls
        self._timeout = timeout
        self._is_connected = False
        self._last: dict[tuple[str, int], list[int]] = {}
        """By sender and run: the position of the last message."""

    def request(self) -> dict[str, Any]:
        has_others = self._nodes.count > 1
        heartbeat = {"heartbeat": str(HEARTBEAT)} if has_others else {}
        silence = SHORT_SILENCE if has_others else SILENCE
        return {
            "method": "GET",
            "url": messages.PATH,
            "params": {"prefix": self._prefix} | heartbeat,
            "timeout": httpx.Timeout(self._attempts.timeout.connect, read=silence),
        }

    def receive(self, received: bytes) -> Iterator[Message | Gap | None]:
        for event in self._events.read(received):
            if event.kind == "hello":
                # The gap comes only now, so that whoever catches up after it misses nothing more.
                first = Gap() if self._is_open else None
                self._is_open = self._is_connected = True
                yield first
            elif not self._is_connected:
                raise UnexpectedAnswer(f"{self._urls[self._node]} sends events without a greeting")
            elif event.kind == "message":
                message = _message(event, self._urls[self._node])
                if self._is_new(message.sender, event.data.get("position")):
                    yield message
            elif event.kind == "gap":
                yield Gap(event.data.get("from") or "")
            elif event.kind == "end":
                raise Unavailable(_reason(event))

    def _is_new(self, sender: str, position: list[int] | None) -> bool:
        """Whether a message follows those that we have heard: the next node may lag."""
        if not position:
            return True
        run = sender, position[0]
        if position <= self._last.get(run, []):
            return False
        self._last.pop(run, None)
        self._last[run] = position
        if len(self._last) > RUNS:
            del self._last[next(iter(self._last))]
        return True

    def pause_after(self, error: Exception | None) -> float:
        error = error or Unavailable("the node ends the stream")
        if not self._is_connected or isinstance(error, UnexpectedAnswer):
            return self._attempts.pause_after(error)
        _log.warning("%s; listening again", meaning(error, is_read=True))
        self._is_connected = False
        self._nodes.prefer(0)
        if isinstance(error, httpx.ReadTimeout):
            self._nodes.avoid(self._node)
        self._attempts = Attempts(self._nodes, sys.maxsize, self._timeout, is_read=True)
        return pause(1)


class Asking(Hearing[Message]):
    """Sends a query, and takes replies until the node says that the time is over."""

    def __init__(
        self, topic: str, value: object, to: str | None, wait: float, attempts: Attempts
    ) -> None:
        super().__init__(attempts)
        self._call = messages.send(topic, value, to, wait)

    def request(self) -> dict[str, Any]:
        timeout = self._attempts.timeout
        # Heartbeats bridge the time without replies.
        timeout.read = max(timeout.read or 0.0, 3.0 * HEARTBEAT)
        query = {"params": {"heartbeat": str(HEARTBEAT)}, "timeout": timeout}
        return self._call.request() | query

    def receive(self, received: bytes) -> Iterator[Message | None]:
        if not self._is_open:
            self._is_open = True
            self._attempts.succeed()
            yield None
        for event in self._events.read(received):
            if event.kind == "reply":
                yield _message(event)
            elif event.kind == "end":
                if event.data.get("reason") != "over":
                    raise Unavailable(_reason(event))
                self.is_over = True

    def pause_after(self, error: Exception | None) -> float:
        if self._is_open or error is None:
            cause = meaning(error, is_read=True) if error else "the node ends the stream"
            lost = AnswerLost(f"{cause}: the query was sent, and replies may be missing")
            lost.__cause__ = error
            error = lost
        return self._attempts.pause_after(error)


def _message(event: Event, via: str = "") -> Message:
    told = event.data
    try:
        to, reply = told.get("to") or "", told.get("reply") or ""
        return Message(told["from"], told["topic"], told["value"], to, reply, via)
    except (AttributeError, KeyError) as error:
        raise UnexpectedAnswer("the node sends a message in a form that is not known") from error


def _reason(end: Event) -> str:
    return str(end.data.get("message") or f"the node ends the stream: {end.data.get('reason')}")
