"""Decides whether to retry a failed request, and which error to raise otherwise. No I/O.

Reads are always safe to retry. A read from a stale node is also repeated once if another node is
healthy.

A write is retried only if it was never sent, or was rejected with status 429. If only the response
was lost, a retry could overwrite what others have written since. A write also fails over to another
node if the node responds that it is unavailable and wrote nothing. A write with too few copies has
been stored, so it isn't retried.

A gateway's own 503 in JSON has an unknown effect. An unconditional write still fails over, and may
be applied twice. A message or a query doesn't, because it must be delivered at most once. In every
other respect, messages are treated as writes.

A request that was throttled with status 429 had no effect, so even a write can fail over. Later
rounds skip the throttled node until the time in its `Retry-After` header has passed.
"""

import logging
import random
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final, Self

import httpx2

from gossipnode.client.arguments import as_float
from gossipnode.client.endpoints import Call
from gossipnode.client.errors import (
    AnswerLost,
    ClientError,
    ConditionFailed,
    Congested,
    Effect,
    KeyMissing,
    Unavailable,
    Unconfirmed,
    Unreachable,
    as_sentence,
    with_hint,
)
from gossipnode.client.failover import NodeSelector, Probe
from gossipnode.client.throttling import MAX_CALL_WAIT, Throttles, retry_after
from gossipnode.client.transport_errors import to_client_error

TIMEOUT: Final = 10.0
"""The seconds without progress after which a request fails. This exceeds the node's usual waits,
such as 3 seconds for its initial sync and 5 seconds for copies.
"""
COPIES_TIMEOUT: Final = 5.0
"""The seconds that a node waits for other nodes to confirm a write. The client adds this time to
the read timeout of a write that asks for several `copies`.
"""
GRACE: Final = 1.0
"""The seconds added to a write's read timeout if that timeout is `TIMEOUT`. The node gives up on a
frozen worker after the same time, and its 503 response, which explains why, needs time to arrive.
"""
FAILOVER_TIMEOUT: Final = 2.0
"""The seconds to wait for a connection, or for the response to a read, while there are nodes that
the call hasn't tried yet. This allows for one lost packet when connecting.
"""
DEFAULT_WAIT: Final = 5.0
"""The default number of seconds for which a query waits for replies."""
RETRIES: Final = 2
"""The default number of retries. Their backoff delays total at most 0.3 s, so that a script fails
quickly when its node is down.
"""
MAX_CONCURRENT: Final = 32
"""The maximum number of concurrent requests of an `AsyncClient` in one event loop, apart from
streams and health checks. With many more, httpx2's connection pool becomes very slow.
"""
FIRST_DELAY: Final = 0.1
"""The longest backoff before the first retry, in seconds. It doubles for each further retry, up to
`MAX_DELAY`.
"""
MAX_DELAY: Final = 5.0
"""The maximum delay between retries in seconds, which is about how long a node takes to restart. A
rate limit's `Retry-After` header can make a delay longer.
"""
STARTUP_DELAY: Final = 0.5
"""The seconds to pause before trying all URLs again, while waiting for a node to start."""

FAILURES: Final = (ClientError, httpx2.HTTPError, httpx2.InvalidURL, UnicodeEncodeError)
"""The exceptions that a request can raise. The last two mean that the key can't be put in a URL."""

_log = logging.getLogger("gossipnode.client")


class Startup:
    """Lets a stream keep waiting for a node to start after the usual retries are used up."""

    def __init__(self, seconds: float, clock: Callable[[], float]) -> None:
        self._seconds = as_float("startup_timeout", seconds)
        self._clock = clock
        self._end = clock() + self._seconds
        self._has_warned = False

    def retry_delay(self, error: ClientError) -> float:
        """Return the seconds until the next retry, or raise `error` after the startup timeout."""
        if not self._clock() < self._end:
            raise error
        if not self._has_warned:
            self._has_warned = True
            line = "%s Waiting up to %g seconds for the node to start."
            _log.warning(line, as_sentence(error), self._seconds)
        return STARTUP_DELAY


class Attempts:
    """Tracks the retries and failover of one call.

    The call tries each node in turn, which is one round. It pauses before starting another round.
    """

    def __init__(
        self,
        nodes: NodeSelector,
        retries: int,
        timeout: float,
        *,
        is_read: bool,
        is_message: bool = False,
        only: int | None = None,
        waits_for_copies: bool = False,
        startup: Startup | None = None,
        max_wait: float | None = MAX_CALL_WAIT,
    ) -> None:
        """Prepare the first round of attempts, in which each node is tried once.

        `retries` is the number of rounds that may follow the first, unless `startup` allows more.
        With `only`, no other node is contacted. `max_wait` is the longest `Retry-After` to wait
        for. Listeners, and watches without a time limit, pass None because they don't give up on
        account of a long delay.
        """
        self._max_wait = max_wait
        self._throttles = Throttles(nodes.clock)
        self.nodes = nodes
        self._retries = retries
        self._timeout = timeout
        self._read_timeout = timeout + COPIES_TIMEOUT if waits_for_copies else timeout
        if not is_read and self._read_timeout == TIMEOUT:
            self._read_timeout += GRACE
        self._is_read = is_read
        self._is_message = is_message
        self._only = only
        self._count = nodes.count if only is None else 1
        self._node = self._rounds = 0
        self._errors: dict[int, ClientError] = {}
        """Maps the index of each node that failed to the error that it failed with.

        These nodes are skipped for the rest of the current round of attempts.
        """
        self._effect: Effect = "none"
        """The effect of the attempts that have failed so far."""
        self._startup = startup
        self._may_move = only is None
        self._next: int | None = None
        """The node on which to repeat a read after a stale response."""

    @classmethod
    def of(cls, call: Call[Any], nodes: NodeSelector, retries: int, timeout: float) -> Self:
        """Create an `Attempts` with the retry and failover rules that apply to `call`."""
        return cls(
            nodes,
            retries,
            timeout,
            is_read=call.is_read,
            is_message=call.is_message,
            only=call.only,
            waits_for_copies=call.waits_for_copies,
        )

    def probes(self) -> Iterator[Probe]:
        """Yield the health checks that are due, and then choose the node for the first attempt."""
        if self._may_move and self._is_read and self.nodes.take_pin():
            self._may_move = False
        if self._may_move:
            yield from self.nodes.probes(self.nodes.choose())
            self.nodes.reconsider(is_read=self._is_read)

    def begin(self) -> int:
        """Return the node for the next attempt."""
        node, self._next = self._only if self._next is None else self._next, None
        self._node = self.nodes.choose(self._errors) if node is None else node
        return self._node

    @property
    def timeout(self) -> httpx2.Timeout:
        """The timeouts for this attempt.

        During the first pass over the nodes, they are short so that the call fails over quickly.
        The last node of that pass gets the full timeout, and so do all retries.
        """
        if self._rounds > 0 or len(self._errors) == self._count - 1:
            return httpx2.Timeout(self._timeout, read=self._read_timeout)
        short = min(self._timeout, FAILOVER_TIMEOUT)
        # Give a write the full read timeout. It can't fail over after a timeout, because the node
        # may have stored it, so giving up early would only lose the response.
        read = short if self._is_read else self._read_timeout
        return httpx2.Timeout(self._timeout, connect=short, read=read)

    def retry_delay(self, error: Exception) -> float:
        """Return the seconds to wait before the next attempt, given one of the `FAILURES`.

        Raises `ClientError` if the request must not be retried, or no retries are left.
        """
        failure = to_client_error(error, is_read=self._is_read)
        # A node that is waiting for its cluster records a delete, and yet responds that it is
        # unavailable. The errors of later attempts must not claim that nothing has changed.
        if failure.effect == "none":
            failure.effect = self._effect
        self._effect = failure.effect
        if isinstance(failure, Congested) and not failure.throttled:
            return self._back_off(failure)
        if is_transient(failure) or isinstance(failure, AnswerLost):
            self.nodes.avoid(self._node, retry_after=retry_after(failure))
        elif isinstance(failure, ConditionFailed):
            # Send the next read to this node. The caller is likely to read the key before retrying,
            # and needs the version that this node has.
            self.nodes.pin(self._node)
        elif isinstance(failure, Unconfirmed):
            self.nodes.note_write(self._node)
        elif isinstance(failure, KeyMissing) and not self._is_read:
            # Deleting a missing key can still write a tombstone. Prefer this node for the next
            # read, because other nodes may still have a value for the key.
            self.nodes.note_write(self._node)
        if not is_transient(failure) or (self._is_message and failure.effect != "none"):
            raise failure
        self._errors[self._node] = failure
        self._throttles.note(self._node, failure)
        if len(self._errors) < self._count:
            return 0.0
        return self._skip_throttled(self._next_round())

    def _next_round(self) -> float:
        """Return the seconds to wait before trying all nodes again, ignoring `Retry-After`.

        Raises `ClientError` if the call can't be retried any more.
        """
        errors = list(self._errors.values())
        may_repeat = self._is_read or any(
            isinstance(each, Unreachable) or retry_after(each) is not None for each in errors
        )
        if not (may_repeat and self._rounds < self._retries):
            if self._startup is None:
                raise combine_errors(errors)
            return self._startup.retry_delay(combine_errors(errors))
        self._rounds += 1
        return backoff(self._rounds)

    def _skip_throttled(self, delay: float) -> float:
        """Return `delay`, extended if necessary to wait for a node's `Retry-After` time.

        Nodes that will still be rate-limited after that wait are left out of the next round of
        attempts. Raises `ClientError` if that leaves no node.
        """
        errors = self._errors
        waits = {node: self._throttles.remaining(node) for node in errors}
        if self._max_wait is None:
            # There is no limit on the wait, so wait until at least one node may be contacted.
            node = min(waits, key=waits.__getitem__)
            if waits[node] > delay:
                _log.warning("%s Waiting for the rate limit to reset.", as_sentence(errors[node]))
                delay = waits[node]
        else:
            # Wait for the shortest `Retry-After`, if it is within `max_wait`. Without this wait,
            # the call could use up its few retries on failing nodes before the rate limit ends.
            short = [wait for wait in waits.values() if 0 < wait <= self._max_wait]
            delay = max(delay, min(short, default=0.0))
        self._errors = {node: error for node, error in errors.items() if waits[node] > delay}
        if len(self._errors) == self._count:
            raise combine_errors(list(errors.values()))
        return delay

    def succeed(self) -> None:
        """Record that the attempt succeeded. After a write, prefer the node that accepted it."""
        if not self._is_read:
            self.nodes.note_write(self._node)

    def probes_after_response(self) -> Iterator[Probe]:
        """After a read from a stale node, yield health checks for the other nodes.

        `must_repeat` then says whether to repeat the read on a healthy node. A call does this at
        most once, and not at all if it was directed to a particular node.
        """
        if self._may_move and self._is_read and self.nodes.has_marked(self._node):
            self._may_move = False
            yield from self.nodes.probes(self._node, listing=True)
            other = self.nodes.better(self._node, listing=True)
            if other != self._node and other not in self._errors:
                self._next = other

    @property
    def must_repeat(self) -> bool:
        """Whether to drop the response of a stale node, and to make another attempt."""
        return self._next is not None

    def _back_off(self, refusal: Congested) -> float:
        """Return the delay before retrying on the same node, which is overloaded.

        Failing over would spread the overload, and could deliver messages out of order.
        """
        if self._rounds >= self._retries:
            raise refusal
        self._rounds += 1
        self._only, self._count, self._errors = self._node, 1, {}
        return min(refusal.retry_after, MAX_DELAY)


def combine_errors(errors: Sequence[ClientError]) -> ClientError:
    """Return one error for the transient errors of all nodes."""
    if len(errors) == 1:
        return errors[0]
    kind = Unreachable if all(isinstance(each, Unreachable) for each in errors) else Unavailable
    message = " ".join(map(as_sentence, errors))
    error = kind(message)
    if any(isinstance(each, Congested) for each in errors):
        error = Congested(message)
        error.throttled = True
    if isinstance(error, Unavailable):
        delays = (delay for each in errors if (delay := retry_after(each)) is not None)
        error.retry_after = min(delays, default=None)
    reasons = {each.reason for each in errors} - {None}
    error.reason = reasons.pop() if len(reasons) == 1 else None
    error.effect = next((each.effect for each in errors if each.effect != "none"), "none")
    error.__cause__ = errors[-1]
    return with_hint(error, " ".join(dict.fromkeys(each.hint for each in errors if each.hint)))


def backoff(failed: int) -> float:
    """Return the delay after `failed` failures, with jitter to spread out clients' retries."""
    longest = min(FIRST_DELAY * 2.0 ** min(failed - 1, 10), MAX_DELAY)
    return longest * random.uniform(0.5, 1.0)  # noqa: S311  # no secret


def is_transient(error: ClientError) -> bool:
    """Whether the same request may succeed later."""
    return isinstance(error, Unreachable | Unavailable)
