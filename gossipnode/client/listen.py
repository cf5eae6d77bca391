"""The state of message streams, both for listeners and for replies to a query. No I/O.

The client calls `begin` to choose a node, sends `request` to it, and passes each chunk of the
response to `receive` until `is_over` is true. After each chunk, the client sends the `probes`, and
disconnects if `should_reconnect` returns true. If the connection ends early, the client waits for
`retry_delay` and starts again.

Nodes don't store messages, so a listener can't resume, and reports a gap instead. A query that may
have been sent is never sent again.

A listener may switch nodes while its connection still works, for example to return to the first
URL. It first waits until no unread data is queued. It then reconnects before it passes the last
messages to the caller, so that a slow caller doesn't prolong the time without a connection.
"""

import logging
import sys
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from typing import Any, Final

import httpx2

from gossipnode.client import messages
from gossipnode.client.arguments import checked_text
from gossipnode.client.endpoints import FIRST
from gossipnode.client.errors import (
    AnswerLost,
    BadRequest,
    Unavailable,
    UnexpectedAnswer,
    as_sentence,
    with_hint,
)
from gossipnode.client.failover import NodeSelector, Probe
from gossipnode.client.models import Gap, Message
from gossipnode.client.responses import CHECK_URL
from gossipnode.client.retry import Attempts, Startup, backoff
from gossipnode.client.sse import COMMENT, EventReader, ServerSentEvent, expected_fields
from gossipnode.client.transport_errors import to_client_error
from gossipnode.client.watch import HEARTBEAT, IDLE_TIMEOUT, BacklogEstimator, log_move

SHORT_IDLE_TIMEOUT: Final = 3.0 * HEARTBEAT
"""The seconds of silence after which a listener with several URLs switches nodes. This is longer
than a watch waits before reconnecting, because a listener can lose messages whenever it reconnects.
"""
MAX_RUNS: Final = 20_000
"""The maximum number of senders that a listener tracks in order to detect duplicate messages. It
equals a node's member limit. A sender that restarts counts as a new sender.
"""
_CLOSED: Final = "The node closed the stream."


_log = logging.getLogger("gossipnode.client")


class MessageReader[T_co](ABC):
    """Parses a stream of messages, and decides when and where to reconnect."""

    ends_on_close = True
    """Whether closing the client ends the stream without an error."""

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
        """Return the keyword arguments that httpx2 needs to build this request."""

    @abstractmethod
    def receive(self, received: bytes) -> Iterator[T_co | None]:
        """Yield the messages and gaps in a chunk of the response.

        When the stream first opens, yield `None` once to signal that it has connected.
        """

    @abstractmethod
    def retry_delay(self, error: Exception | None) -> float:
        """Return the seconds to wait before the next connection. Raises `ClientError`."""

    def probes(self) -> Iterator[Probe]:
        """Yield the health checks to send after a chunk of the stream."""
        return iter(())

    def should_reconnect(self) -> bool:
        """Whether to close this connection in order to switch to another node."""
        return False


class Subscriber(MessageReader[Message | Gap]):
    """Listens for messages at the first URL, and fails over if that node is down or stale."""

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
        # Use a separate `NodeSelector`, so that the listener starts at the first URL. The client
        # sets its tags on that node, so senders that search by tag address their queries there.
        nodes, startup = NodeSelector(len(urls), clock), Startup(startup_timeout, clock)
        super().__init__(
            Attempts(nodes, retries, timeout, is_read=True, startup=startup, max_wait=None)
        )
        self._prefix = checked_text("prefix", prefix)
        self._urls = urls
        self._retries = retries
        self._timeout = timeout
        self._wall_clock = wall_clock
        self._is_connected = False
        self._backlog = BacklogEstimator(clock)
        self._move_to: int | None = None
        self._must_move = False
        self._held: list[Message | Gap | None] = []
        """The last items from the old connection, held back until the new one is open."""
        self._offsets = 0.0, 0.0
        """How many seconds our wall clock and our monotonic clock were each ahead of the node's
        clock when the `hello` event arrived.
        """
        self._last: dict[tuple[str, int], list[int]] = {}
        """The position of the last message in each sender's sequence, used to detect duplicates. A
        sender gets a new entry when it restarts.
        """

    def request(self) -> dict[str, Any]:
        has_others = self.nodes.count > 1
        heartbeat = {"heartbeat": str(HEARTBEAT)} if has_others else {}
        idle_timeout = SHORT_IDLE_TIMEOUT if has_others else IDLE_TIMEOUT
        return {
            "method": "GET",
            "url": messages.PATH,
            "params": {"prefix": self._prefix} | heartbeat,
            "timeout": httpx2.Timeout(self._attempts.timeout.connect, read=idle_timeout),
        }

    def receive(self, received: bytes) -> Iterator[Message | Gap | None]:
        self._backlog.end_waiting()
        if self._move_to is not None and self._backlog.is_empty:
            self._must_move = True
            self._held.extend(self._items(received))
            return
        for item in self._items(received):
            deadline = item.deadline if isinstance(item, Message) else None
            late = 0.0 if deadline is None else self._wall_clock() - deadline
            if not isinstance(item, Message) or late <= 0:
                yield item
            elif late > self._backlog.age:
                # The deadline appears to be wrong, so deliver the query without it. According to
                # the deadline, the query had expired before the node sent it to us, but nodes don't
                # send expired queries. The node's clock was probably set back after we connected.
                yield replace(item, deadline=None)
            else:
                line = (
                    "Skipping the query %r from %s, because its sender stopped waiting for replies"
                    " %.1f seconds ago."
                )
                _log.warning(line, item.topic, item.sender, late)

    def probes(self) -> Iterator[Probe]:
        if not self._must_move:
            yield from self.nodes.stream_probes(self._node)
            other = self.nodes.better(self._node)
            self._move_to = None if other == self._node else other
            self._must_move = self._move_to is not None and not self._is_connected
            self._backlog.begin_waiting()

    def should_reconnect(self) -> bool:
        return self._must_move

    def _items(self, received: bytes) -> Iterator[Message | Gap | None]:
        with expected_fields():
            for event in self._events.read(received):
                if event.kind == COMMENT:
                    self.nodes.note(self._node, event.data["mark"])
                elif event.kind == "hello":
                    yield from self._on_hello(event.data)
                elif not self._is_connected:
                    error = UnexpectedAnswer(
                        f"The event stream from {self._urls[self._node]} didn't start with `hello`."
                    )
                    raise with_hint(error, CHECK_URL)
                elif event.kind == "message":
                    message = _message(event, self._urls[self._node], self._offset())
                    if self._advance(message.sender, event.data.get("position")):
                        yield message
                elif event.kind == "gap":
                    yield Gap(event.data.get("from") or "")
                elif event.kind == "end":
                    raise Unavailable(_reason(event))

    def _on_hello(self, hello: dict[str, Any]) -> list[Message | Gap | None]:
        now = hello["now"] / 1000
        self._offsets = self._wall_clock() - now, self.nodes.clock() - now
        # Report the gap only after reconnecting. The caller may react by reloading its data, and
        # would miss any messages sent between that reload and the reconnection.
        items, self._held = [*self._held, Gap() if self._is_open else None], []
        self._is_open = self._is_connected = True
        return items

    def _offset(self) -> float:
        """Return how many seconds the local wall clock is ahead of the node's clock."""
        # Our wall clock may have been adjusted since we connected, and we can't tell whether the
        # node's clock was too. Compute the offset for both cases and use the larger one, so that
        # queries don't expire early.
        wall, monotonic = self._offsets
        return max(wall, monotonic + self._wall_clock() - self.nodes.clock())

    def _advance(self, sender: str, position: list[int] | None) -> bool:
        """Record a message's position, and return `False` if the message is a duplicate.

        Duplicates occur after a failover to a node that lags behind the previous one.
        """
        if not position:
            return True
        run = sender, position[0]
        if position <= self._last.get(run, []):
            return False
        self._last.pop(run, None)
        self._last[run] = position
        if len(self._last) > MAX_RUNS:
            del self._last[next(iter(self._last))]
        return True

    def retry_delay(self, error: Exception | None) -> float:
        move_to, self._move_to, self._must_move = self._move_to, None, False
        if move_to is not None:
            log_move(self._node, move_to, self.nodes)
            self._restart()
            self.nodes.prefer(move_to)
            return 0.0
        error = error or Unavailable(_CLOSED)
        if not self._is_connected or isinstance(error, UnexpectedAnswer):
            return self._attempts.retry_delay(error)
        _log.warning(
            "%s Reconnecting. The listener may miss messages until then, and will report a gap."
            " Missed messages can't be fetched again, so reload any data that depends on them.",
            as_sentence(to_client_error(error, is_read=True)),
        )
        self._restart()
        if isinstance(error, httpx2.ReadTimeout):
            self.nodes.avoid(self._node)
        return backoff(1)

    def _restart(self) -> None:
        """Reset the retries, and prefer the first URL again.

        If the stream has connected before, the number of retries is unlimited.
        """
        retries = sys.maxsize if self._is_open else self._retries
        self._attempts = Attempts(self.nodes, retries, self._timeout, is_read=True, max_wait=None)
        self._is_connected = False
        self.nodes.prefer(FIRST)


class QueryStream(MessageReader[Message]):
    """Sends a query, and yields replies until the node reports that the wait has ended."""

    # Raise an error if the client is closed during the query, so that the caller knows that the
    # query was sent and that replies may be missing.
    ends_on_close = False

    def __init__(
        self, topic: str, value: object, to: str | None, wait: float | None, attempts: Attempts
    ) -> None:
        super().__init__(attempts)
        if wait is None:
            # The node would send a plain message, and respond without a stream of replies.
            raise BadRequest(
                "wait must be a number of seconds, but it is None."
                " To send a message without waiting for replies, use send()."
            )
        self._call = messages.send(topic, value, to, wait)

    def request(self) -> dict[str, Any]:
        timeout = self._attempts.timeout
        # Heartbeats keep the read from timing out while no replies arrive.
        timeout.read = max(timeout.read or 0.0, 3.0 * HEARTBEAT)
        query = {"params": {"heartbeat": str(HEARTBEAT)}, "timeout": timeout}
        return self._call.request() | query

    def receive(self, received: bytes) -> Iterator[Message | None]:
        if not self._is_open:
            self._is_open = True
            self._attempts.succeed()
            yield None
        with expected_fields():
            for event in self._events.read(received):
                if event.kind == "reply":
                    yield _message(event)
                elif event.kind == "end":
                    if event.data.get("reason") != "over":
                        raise Unavailable(_reason(event))
                    self.is_over = True

    def retry_delay(self, error: Exception | None) -> float:
        if self._is_open or error is None:
            cause = to_client_error(error, is_read=True) if error else _CLOSED
            lost = AnswerLost(
                f"{as_sentence(cause)} The query was sent, and replies may be missing."
            )
            lost.__cause__ = error
            error = with_hint(lost, "If you ask again, listeners may handle the query twice.")
        return self._attempts.retry_delay(error)


def _message(event: ServerSentEvent, via: str = "", offset: float | None = None) -> Message:
    """Parse a message. `offset` is how many seconds the local clock is ahead of the node's."""
    payload = event.data
    to, reply, due = payload.get("to") or "", payload.get("reply") or "", payload.get("deadline")
    deadline = None if due is None or offset is None else due / 1000 + offset
    return Message(payload["from"], payload["topic"], payload["value"], to, reply, via, deadline)


def _reason(end: ServerSentEvent) -> str:
    """Say why the node ended a stream. `retry_delay` adds what the caller may have missed."""
    return as_sentence(f"The node closed the stream: {end.data['message']}")
