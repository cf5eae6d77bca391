"""Blocking queries: `?index=N` returns when the response is no longer the one that had index N.

Theory of operation. The low bits of an index are a hash of the body, and only they are compared. No
counter could serve: a late write may have a smaller version, an expiry has none, and the counter of
one node means nothing to another. Nodes with equal data have equal hashes, so a client keeps
waiting across restarts and behind a balancer.

The high bits count the changes that this client has seen: it sends the count in its `index`. So
its index grows, although no node remembers it. Many clients ignore a response with a smaller one.

The index of one key with a value is its version instead, because clients mix it with `ModifyIndex`:
they wait with the one and write with the other. If the response has changed and the version is not
above the client's index, as after a delete or a tie, the client gets a hash again.

This has one limitation. If two nodes write a key with the same version, the winning value may
arrive between two of a client's requests. The client's index still equals the version, so its next
request returns the new value only when its `wait` time is over.

A waiting request is a watcher, and holds no body. Equal queries share a read, if it began after
they requested it. So a change costs one listing, however many clients wait for it. A change that
cannot concern the last result costs none.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Hashable
from hashlib import sha256
from itertools import count
from typing import ClassVar, Final, TypeAlias
from weakref import WeakValueDictionary

from django.http import HttpRequest

from gossip.api import permissions
from gossip.api.handler import RECEIVE
from gossip.api.permissions import rights_of
from gossip.services import Change, Unavailable, Watch, WatchEnded
from gossip.services.cluster import Mark, mark

PAUSE: Final = 0.05
"""Seconds before each read of a blocking query. They gather equal queries and bursts of changes,
and keep a client from spinning between nodes that disagree."""
HELD: Final = 64 * 1_048_576
"""Bytes of all bodies in memory. A body must be complete before its index can be sent."""
OVERHEAD: Final = 32_768
"""Bytes that a body counts for besides its size: what its request and its listing take."""
SMALL: Final = 16_384
"""Bytes of a body that is never refused, so that stalled readers keep no ordinary query out."""
HASHES: Final = 2**32
"""The number of different hashes. One change in so many leaves the hash as it is, and a client then
sees it only with the next change."""
COUNTS: Final = 2**21 - 1
"""After so many changes the count starts again: JavaScript and Lua are exact only below 2^53."""

_clock: Final = count(1)


Concerns: TypeAlias = Callable[[Change], bool]
"""Whether a change may have outdated a body."""


def any_change(_change: Change) -> bool:
    return True


class Result:
    """A body and its index. It counts in `HELD` for as long as it exists."""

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
        """Append to the body. Raises `Unavailable` if there is no room."""
        self.parts.append(part)
        self._hash.update(part)
        self.size += len(part)
        Result.held += len(part)
        if self.size > SMALL and Result.held > HELD:
            raise Unavailable(f"responses take {HELD >> 20} MiB at most: ask for a longer prefix")

    @property
    def hash(self) -> int:
        # A 404 differs from an empty body.
        return int(self._hash.hexdigest(), 16) % HASHES if self.parts else 0

    def has_index(self, index: int) -> bool:
        """Whether a client with this index, which is not 0, has the body already."""
        if index <= self.version:
            return index == self.version
        return index >= HASHES and index % HASHES == self.hash

    def index_after(self, index: int) -> int:
        """Return the index for a client that has another body, or none (0). Never 0."""
        if index < self.version:
            return self.version
        return (index // HASHES % COUNTS + 1) * HASHES + self.hash


class _SharedRead:
    def __init__(self) -> None:
        self.lock = asyncio.Lock()
        self.began = 0
        self.outcome: Result | str = ""
        """The result, or why there is none."""


_reads: Final = WeakValueDictionary[Hashable, _SharedRead]()


class BlockingQuery:
    """Reads a body. Queries with an equal `identity` must have equal bodies.

    After each `body` we call `concerns`, which says which changes may outdate it. A query for one
    key also has `version`, which we call then too.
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
        """Return a result that is not older than this call. Raises `Unavailable`, `NoEngine`."""
        requested, shared = next(_clock), _reads.setdefault(self._identity, _SharedRead())
        await asyncio.sleep(pause)
        async with shared.lock:
            if shared.began < requested:
                # The former result makes room first.
                began, shared.began, shared.outcome = next(_clock), 0, ""
                shared.outcome, shared.began = await self._outcome(), began
            if isinstance(shared.outcome, str):
                raise Unavailable(shared.outcome)
            return shared.outcome

    async def wait(
        self, request: HttpRequest, watch: Watch, index: int, seconds: float
    ) -> tuple[Result, int]:
        """Return the first result that the client lacks, or the last one, and its index.

        If two nodes write a key with the same version, the winning value has the same index as the
        losing one. If the winner arrives between two of a client's requests, the index doesn't show
        the change, so the client may receive that value only when its `wait` ends.
        """
        loop, rights = asyncio.get_running_loop(), rights_of(request)
        deadline = loop.time() + seconds
        # After a tie a version has another value. So remember the hash of the client's body.
        known: int | None = None

        def is_known(result: Result) -> bool:
            return result.has_index(index) and known in {None, result.hash}

        # Django's own handler cancels the view instead.
        disconnect = asyncio.ensure_future(request.META.get(RECEIVE, loop.create_future)())
        disconnect.add_done_callback(lambda _: watch.end(WatchEnded("gone", "the client has gone")))
        try:
            with permissions.while_valid(rights, watch):
                # Before the pause, in which the tie may arrive.
                if self._version and (result := await self.read()).has_index(index):
                    known = result.hash
                while is_known(result := await self.read(PAUSE)):
                    if loop.time() >= deadline:
                        break
                    concerns, known = result.concerns, result.hash
                    del result
                    while changes := await permissions.batch(rights, "read", watch, deadline):
                        if any(map(concerns, changes)) or loop.time() >= deadline:
                            break
                    # They would stay in memory during the next read.
                    del changes
                    while watch.has_changes:
                        await watch.batch()
        except WatchEnded as ended:
            # The watch keeps the error. Its traceback would keep this frame, and so the result.
            ended.__traceback__ = None
            if ended.reason not in {"slow", "lost"}:
                raise Unavailable(str(ended)) from None
            result = await self.read(PAUSE)
        finally:
            disconnect.cancel()
        if rights.revoked.is_set():
            raise Unavailable(permissions.REVOKED)
        return result, index if is_known(result) else result.index_after(index)

    async def _outcome(self) -> Result | str:
        result = Result()
        try:
            async for part in self._body():
                result.add(part)
            result.concerns = self._concerns()
            result.version = self._version() if self._version else 0
            require_complete()
        except Unavailable as error:
            # Shared too: otherwise each query in turn would wait for the node to catch up.
            return str(error)
        return result


def require_complete() -> None:
    """Raise `Unavailable` if the last read may lack keys or members.

    Consul's clients do not know `Gossip-Stale`, and a proxy would drop its routes. A node in the
    minority goes on: it has the state, and its catalog keeps the services of the silent members.
    """
    if (stale := mark()) not in {None, Mark.MINORITY}:
        raise Unavailable(f"this node may lack keys or members ({stale}): ask another one")
