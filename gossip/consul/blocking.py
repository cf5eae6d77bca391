"""Blocking queries: a request with `?index=N` waits until its response differs from index N's.

The low bits of an index are a hash of the response body, and only those bits are compared. A
counter wouldn't work: a write that arrives late may have a smaller version, an expiry has no
version, and one node's counter means nothing to another node. Nodes with the same data compute the
same hash, so an index stays valid across restarts and behind a load balancer.

The high bits count the changes that the client has seen. The node increments the count that the
client sends in `index`, so each client's index grows although no node stores it. This matters
because many clients ignore a response with a smaller index.

For a single key that has a value, the index is the key's version instead, because clients use the
index and `ModifyIndex` interchangeably for waiting and for writing. If the response has changed but
the version isn't greater than the client's index, the node falls back to a hash. That happens after
a delete, after a restore from a backup, or after a tie, in which two nodes write a key with the
same version.

Ties cause one limitation. The winning value may arrive between two of a client's requests. The
client's index still equals the version, so its next request may return the new value only when its
`wait` time is over.

A waiting request counts as a watcher, and keeps no response body in memory. Identical queries share
a read of the data, but don't join one that has already started. So after a change, one read usually
serves all clients that wait with the same query. A view can avoid that read for changes that can't
affect its response (see `Concerns`).
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Hashable
from hashlib import sha256
from itertools import count
from typing import ClassVar, Final
from weakref import WeakValueDictionary

from django.http import HttpRequest

from gossip.api import scopes
from gossip.api.handler import RECEIVE
from gossip.api.scopes import rights_of
from gossip.services import Change, Unavailable, Watch, WatchEnded
from gossip.services.cluster import Mark, mark

BATCH_DELAY: Final = 0.05
"""The delay before a blocking query reads or rereads its data, in seconds.

The delay lets identical queries and bursts of changes share one read. It also stops a client from
busy-looping between nodes that have different data. A query for a single key also makes one read
before the first delay.
"""
MAX_HELD_BYTES: Final = 64 * 1_048_576
"""The total bytes of Consul responses in memory above which further large responses fail.

Bodies can't be streamed as they are read, because the index header is a hash of the whole body.
"""
OVERHEAD: Final = 32_768
"""The estimated memory, in bytes, that a query needs in addition to its HTTP response body.

This covers the request and the state of the key listing. Each response counts as its body size plus
this number towards the memory limit for responses (`MAX_HELD_BYTES`).
"""
SMALL_BODY_BYTES: Final = 16_384
"""The size, in bytes, up to which a response body is allowed even at the memory limit
(`MAX_HELD_BYTES`).

Clients that stall while reading large responses therefore can't block small queries.
"""
HASHES: Final = 2**32
"""The number of possible values of the body hash, which forms the low bits of `X-Consul-Index`.

With a probability of 1 in `HASHES`, a changed body has the same hash as before. A waiting client
then isn't woken until the next change or its timeout.
"""
COUNTS: Final = 2**21 - 1
"""The maximum of the change counter in the high bits of `X-Consul-Index`, after which it wraps.

That keeps indexes below 2^53, the limit of exact integers in JavaScript and Lua.
"""

_clock: Final = count(1)


type Concerns = Callable[[Change], bool]
"""A predicate that returns True if a change could affect a query's last response."""


def any_change(_change: Change) -> bool:
    return True


class Result:
    """A response body, from which the `X-Consul-Index` header is computed.

    The body counts towards the memory limit for responses (`MAX_HELD_BYTES`) until this object is
    freed.
    """

    held: ClassVar[int] = 0

    def __init__(self) -> None:
        self.parts: list[bytes] = []
        self.size = 0
        self.concerns: Concerns = any_change
        self.version = 0
        """The version of the key, if the body is about one key that has a value."""
        self._hash = sha256()
        Result.held += OVERHEAD

    def __del__(self) -> None:
        Result.held -= OVERHEAD + self.size

    def add(self, part: bytes) -> None:
        """Append to the body.

        Raises `Unavailable` if the body is larger than `SMALL_BODY_BYTES` and all responses
        together exceed their memory limit, `MAX_HELD_BYTES`.
        """
        self.parts.append(part)
        self._hash.update(part)
        self.size += len(part)
        Result.held += len(part)
        if self.size > SMALL_BODY_BYTES and Result.held > MAX_HELD_BYTES:
            raise Unavailable(
                f"the responses in progress would exceed {MAX_HELD_BYTES >> 20} MiB of memory."
                " Request fewer keys, by using a longer prefix"
            )

    @property
    def hash(self) -> int:
        # Use 0 for a 404, which has no parts, so that it differs from the hash of an empty body.
        return int(self._hash.hexdigest(), 16) % HASHES if self.parts else 0

    def has_index(self, index: int) -> bool:
        """Return True if a client that sent this nonzero index already has this body."""
        if index <= self.version:
            return index == self.version
        return index >= HASHES and index % HASHES == self.hash

    def index_after(self, index: int) -> int:
        """Return the `X-Consul-Index` value, never 0, for a client that doesn't have this body.

        `index` is the value that the client sent, or 0 if it sent none.
        """
        if index < self.version:
            return self.version
        return (index // HASHES % COUNTS + 1) * HASHES + self.hash


class _SharedRead:
    """The latest read of a query, which identical queries share."""

    def __init__(self) -> None:
        self.lock = asyncio.Lock()
        self.began = 0
        self.outcome: Result | str = ""
        """The result of the read, or its error message."""


_reads: Final = WeakValueDictionary[Hashable, _SharedRead]()


class BlockingQuery:
    """Reads a response body, optionally waiting until it changes.

    Queries with the same `identity` share their reads, so they must produce the same body. After
    each call of `body`, the query calls `concerns` to learn which changes could affect that body. A
    query for a single key then also calls `version`.
    """

    def __init__(
        self,
        identity: Hashable,
        body: Callable[[], AsyncIterator[bytes]],
        concerns: Callable[[], Concerns],
        version: Callable[[], int] | None,
    ) -> None:
        self._identity = asyncio.get_running_loop(), identity
        self._body = body
        self._concerns = concerns
        self._version = version

    async def read(self, pause: float = 0.0) -> Result:
        """Wait `pause` seconds, and then read the response body.

        If an identical query has started a read since this method was called, reuse its result.
        Raises `Unavailable` or `NoEngine`.
        """
        requested, shared = next(_clock), _reads.setdefault(self._identity, _SharedRead())
        await asyncio.sleep(pause)
        async with shared.lock:
            if shared.began < requested:
                # Drop the previous result before reading, so that it doesn't use up the memory
                # limit for responses (`MAX_HELD_BYTES`).
                began, shared.began, shared.outcome = next(_clock), 0, ""
                shared.outcome, shared.began = await self._outcome(), began
            if isinstance(shared.outcome, str):
                raise Unavailable(shared.outcome)
            return shared.outcome

    async def wait(
        self, request: HttpRequest, watch: Watch, index: int, seconds: float
    ) -> tuple[Result, int]:
        """Wait up to `seconds` for the response to change from the one that `index` identifies.

        Return the current result and its index. An index that the node doesn't recognize counts as
        a change, so the current result is returned after `BATCH_DELAY`. Raises `Unavailable`, which
        becomes a 503, if the node stops during the wait.

        One kind of change is reported late. If two nodes write a key with the same version, both
        values have the same index. If one replaces the other between two requests of a client, the
        client may receive the new value only when its wait times out.
        """
        loop, rights = asyncio.get_running_loop(), rights_of(request)
        deadline = loop.time() + seconds
        # Remember the hash of the body that the client has. If two nodes write a key with the same
        # version, the value can change while the version stays the same.
        known: int | None = None

        def is_known(result: Result) -> bool:
            return result.has_index(index) and known in {None, result.hash}

        # End the watch if the client disconnects. Our `ApiHandler` puts ASGI's `receive` function
        # in `META` so that we can detect this. Django's own handler cancels the view instead.
        disconnect = asyncio.ensure_future(request.META.get(RECEIVE, loop.create_future)())
        disconnect.add_done_callback(lambda _: watch.end(WatchEnded("gone", "the client has gone")))
        try:
            with scopes.while_valid(rights, watch):
                # For a single key, record the body's hash before the loop's first sleep. During
                # that sleep, a value with the same version may arrive from another node, and only
                # the hash would show the change.
                if self._version and (result := await self.read()).has_index(index):
                    known = result.hash
                while is_known(result := await self.read(BATCH_DELAY)):
                    if loop.time() >= deadline:
                        break
                    concerns, known = result.concerns, result.hash
                    del result
                    while changes := await scopes.batch(rights, "read", watch, deadline):
                        if any(map(concerns, changes)) or loop.time() >= deadline:
                            break
                    # Free the changes, which would otherwise stay in memory during the next read.
                    del changes
                    while watch.has_changes:
                        await watch.batch()
        except WatchEnded as ended:
            # Clear the traceback. The watch keeps the exception, whose traceback would keep this
            # frame and its result in memory.
            ended.__traceback__ = None
            if ended.reason not in {"slow", "lost"}:
                raise Unavailable(str(ended)) from None
            result = await self.read(BATCH_DELAY)
        finally:
            disconnect.cancel()
        if rights.revoked.is_set():
            raise Unavailable(scopes.REVOKED)
        return result, index if is_known(result) else result.index_after(index)

    async def _outcome(self) -> Result | str:
        result = Result()
        try:
            async for part in self._body():
                # Check after each part, so that a listing stops as soon as it has to be refused.
                require_complete()
                result.add(part)
            result.concerns = self._concerns()
            result.version = self._version() if self._version else 0
            require_complete()
        except Unavailable as error:
            # Return the error as the outcome, so that identical queries fail together. Otherwise,
            # they would repeat the read one after another, each waiting for the node's initial
            # sync.
            return str(error)
        return result


def require_complete() -> None:
    """Raise `Unavailable` if the last read came from a node that may be behind the cluster.

    This happens when a new node hasn't yet joined its cluster or finished downloading the data,
    when a node is missing keys because its quota is full, and when a web process can't reach the
    worker. All reads, including those of the catalog, and all deletes then fail with 503.

    Consul clients don't check the `Gossip-Stale` header, so a proxy would drop routes after an
    incomplete response. Being on the minority side of a partition doesn't raise. The node still has
    the data from before the partition, and its catalog keeps the services that were just cut off.
    """
    if (stale := mark()) not in {None, Mark.MINORITY}:
        raise Unavailable(f"this node's keys or members may be incomplete ({stale})")
