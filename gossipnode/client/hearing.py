"""Streams of messages: a listener, and the replies to a query. No I/O.

The client sends `request` to the node that `begin` names, and passes what it receives to `receive`
until `is_over`. If the connection ends before that, it waits for `pause_after` and begins again.

Nodes keep no messages. So a listener cannot resume, and reports a gap instead. A query that may
have been sent is never sent again.

A listener that moves of its own will connects to the next node before it leaves the last: the
client sends the `probes`, opens the connection that `moves` asks for, and reads on from the old one
until `is_due`. That delivers its backlog, and what was on its way while the new one began.
"""

import json
import logging
import sys
import time
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Final, Generic, TypeVar

import httpx

from gossipnode.client import messages
from gossipnode.client.attempts import Attempts, Startup, meaning, pause
from gossipnode.client.calls import FIRST
from gossipnode.client.errors import AnswerLost, Unavailable, UnexpectedAnswer
from gossipnode.client.events import COMMENT, Event, EventReader
from gossipnode.client.following import DRAINED, HEARTBEAT, SILENCE, Idle, log_move
from gossipnode.client.nodes import Nodes, Probe
from gossipnode.client.values import Gap, Message

WAIT: Final = 5.0
"""Seconds for which a query takes replies, unless the caller says otherwise."""
SHORT_SILENCE: Final = 3.0 * HEARTBEAT
"""Seconds without a byte after which a listener of several nodes leaves one. It is longer than that
of a watch, because a needless change loses messages."""
RUNS: Final = 20_000
"""Runs of senders whose last message a listener remembers: as many as a node lists members."""
OVERLAP: Final = 100_000
"""Messages that a listener remembers of the time in which it has two connections."""

T_co = TypeVar("T_co", covariant=True)

_log = logging.getLogger("gossipnode.client")


class Hearing(ABC, Generic[T_co]):
    """Finds the items of a stream in the bytes of its connections."""

    def __init__(self, attempts: Attempts) -> None:
        self.nodes = attempts.nodes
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

    def probes(self) -> Iterator[Probe]:
        """Yield the probes to send after a part of the stream."""
        return iter(())

    def moves(self) -> Iterator["Move"]:
        """Yield the connection to open beside the present one, if any."""
        return iter(())

    def is_due(self) -> bool:
        """Whether to close this connection, and to go on with that of the move."""
        return False


@dataclass(slots=True)
class Move:
    """A listener's next connection."""

    node: int
    is_open: bool = False
    """The client sets it once the node has accepted the request."""


class Listening(Hearing[Message | Gap]):
    """Listens at the first URL, or at another while that fails or is in doubt."""

    def __init__(
        self,
        prefix: str,
        urls: Sequence[str],
        retries: int,
        timeout: float,
        *,
        startup_timeout: float = 0.0,
        clock: Callable[[], float] = time.monotonic,
        wall_clock: Callable[[], float] = time.time,
    ) -> None:
        # Not the nodes of the client: the first URL has the tags, so it gets the queries.
        nodes, startup = Nodes(len(urls), clock), Startup(startup_timeout, clock)
        super().__init__(Attempts(nodes, retries, timeout, is_read=True, startup=startup))
        self._prefix = prefix
        self._urls = urls
        self._retries = retries
        self._timeout = timeout
        self._wall_clock = wall_clock
        self._is_connected = False
        self._idle = Idle(clock)
        self._next_node: int | None = None
        """The node of a connection that is open, and waits for its turn."""
        self._next_opened_at: float | None = None
        self._offset: float | None = None
        """Our clock less the node's. Both are wall clocks, which NTP keeps from drifting apart."""
        self._doubts_offset = False
        self._last: dict[tuple[str, int], list[int]] = {}
        """By sender and run: the position of the last message."""
        self._overlap: dict[tuple[str, str], Counter[int]] = {}
        """By sender and addressee: hashes of the messages that the next connection may repeat."""
        self._room = 0

    def begin(self) -> int:
        if self._next_node is not None:
            self.nodes.prefer(self._next_node)
        self._next_node = None
        return super().begin()

    def request(self) -> dict[str, Any]:
        has_others = self.nodes.count > 1
        heartbeat = {"heartbeat": str(HEARTBEAT)} if has_others else {}
        silence = SHORT_SILENCE if has_others else SILENCE
        return {
            "method": "GET",
            "url": messages.PATH,
            "params": {"prefix": self._prefix} | heartbeat,
            "timeout": httpx.Timeout(self._attempts.timeout.connect, read=silence),
        }

    def receive(self, received: bytes) -> Iterator[Message | Gap | None]:
        self._idle.end()
        arrived_at = self._wall_clock()
        for event in self._events.read(received):
            if event.kind == COMMENT:
                self.nodes.note(self._node, event.data["mark"])
                if self._next_node is None:
                    self._overlap.clear()
            elif event.kind == "hello":
                yield self._greet(event.data)
            elif not self._is_connected:
                raise UnexpectedAnswer(f"{self._urls[self._node]} sends events without a greeting")
            elif event.kind == "message":
                message = _message(event, self._urls[self._node], self._offset)
                if self._is_new(message, event.data.get("position")) and self._is_in_time(
                    message, arrived_at
                ):
                    yield message
            elif event.kind == "gap":
                yield Gap(event.data.get("from") or "")
            elif event.kind == "end":
                raise Unavailable(_reason(event))

    def probes(self) -> Iterator[Probe]:
        if self._next_node is None:
            yield from self.nodes.all_probes(self._node)

    def moves(self) -> Iterator[Move]:
        node = self.nodes.better(self._node)
        if self._next_node is None and (node != self._node or self._doubts_offset):
            self._doubts_offset = False
            yield (move := Move(node))
            if move.is_open:
                log_move(self._node, node, self.nodes)
                self._next_node, self._next_opened_at = node, self._wall_clock()
                self._idle.total, self._room = 0.0, OVERLAP
                self._overlap.clear()
            else:
                self.nodes.note_failure(node)
        self._idle.begin()

    def is_due(self) -> bool:
        is_drained = not self._is_connected or self._idle.total >= DRAINED
        return self._next_node is not None and is_drained

    def _greet(self, hello: dict[str, Any]) -> Gap | None:
        # The greeting of a move has waited since its connection was opened.
        opened_at, self._next_opened_at = self._next_opened_at or self._wall_clock(), None
        self._offset = opened_at - hello["now"] / 1000 if "now" in hello else None
        # The gap comes only now, so that whoever catches up after it misses nothing more.
        first = Gap() if self._is_open else None
        self._is_open = self._is_connected = True
        return first

    def _is_in_time(self, message: Message, arrived_at: float) -> bool:
        """Whether the asker of a query still waits, now that the caller comes to take it."""
        if message.deadline is None or (late := self._wall_clock() - message.deadline) <= 0:
            return True
        _log.warning(
            "skipping the query %r from %s: its asker gave up %.1f s ago",
            message.topic,
            message.sender,
            late,
        )
        # A node sends no query that is over. If this one did not wait for the caller, a clock may
        # have been set, and only a new greeting can show that.
        self._doubts_offset |= message.deadline < arrived_at and self._idle.last >= DRAINED
        return False

    def _is_new(self, message: Message, position: list[int] | None) -> bool:
        """Whether no earlier connection has brought a message."""
        if not self._follows(message.sender, position):
            return False
        # Older nodes, and messages to one member, have no position: these are known by content.
        origin = message.sender, message.to
        if self._next_node is not None:
            if self._room:
                self._room -= 1
                self._overlap.setdefault(origin, Counter())[_digest(message)] += 1
        elif (heard := self._overlap.get(origin)) is not None:
            if not position and heard[digest := _digest(message)]:
                heard[digest] -= 1
                return False
            # They come in order, so no later one is a repetition.
            del self._overlap[origin]
        return True

    def _follows(self, sender: str, position: list[int] | None) -> bool:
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
        if self._next_node is not None:
            self._restart()
            return 0.0
        self._next_opened_at = None
        error = error or Unavailable("the node ends the stream")
        if not self._is_connected or isinstance(error, UnexpectedAnswer):
            return self._attempts.pause_after(error)
        _log.warning("%s; listening again", meaning(error, is_read=True))
        self._restart()
        if isinstance(error, httpx.ReadTimeout):
            self.nodes.avoid(self._node)
        return pause(1)

    def _restart(self) -> None:
        """Begin a round over all nodes. Once the caller has the stream, the rounds have no end."""
        retries = sys.maxsize if self._is_open else self._retries
        self._attempts = Attempts(self.nodes, retries, self._timeout, is_read=True)
        self._is_connected = False
        self.nodes.prefer(FIRST)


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


def _message(event: Event, via: str = "", offset: float | None = None) -> Message:
    """`offset`: seconds by which our clock is ahead of the node's, if that is known."""
    told = event.data
    try:
        to, reply, due = told.get("to") or "", told.get("reply") or "", told.get("deadline")
        deadline = None if due is None or offset is None else due / 1000 + offset
        return Message(told["from"], told["topic"], told["value"], to, reply, via, deadline)
    except (AttributeError, KeyError, TypeError) as error:
        raise UnexpectedAnswer("the node sends a message in a form that is not known") from error


def _digest(message: Message) -> int:
    return hash((message.topic, message.reply, json.dumps(message.value)))


def _reason(end: Event) -> str:
    return str(end.data.get("message") or f"the node ends the stream: {end.data.get('reason')}")
