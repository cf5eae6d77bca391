"""Renews the lease in Redis, and stops this worker if another one has taken over the node.

The worker renews the lease several times per term. A worker that was paused, for example by a
signal, a suspended virtual machine or a slow disk, may have lost the lease without noticing. So if
its ownership was last confirmed more than a third of a term ago, the node handles no events until
either the lease is renewed or the database confirms that the epoch is unchanged. Reads from other
processes wait for such a confirmation only once the lease has expired.

While Redis is unreachable, the worker checks the database's epoch, which each takeover increases.
A takeover is still possible then, because this may be the only worker that is cut off from Redis.

The journal already rejects writes from a worker with an old epoch. This guard also prevents such a
worker from talking to peers and from serving reads. A worker that has been replaced never resumes.
"""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from time import monotonic
from typing import Any, Final

from gossip.core.errors import Unavailable
from gossip.host.redis.client import RedisUnavailable
from gossip.host.redis.lease import Lease
from gossip.host.redis.outage import RedisOutage
from gossip.runtime.interfaces import TakenOver
from gossip.runtime.tasks import cancel

RENEWALS_PER_TERM: Final = 6
"""How many times the lease is renewed per term."""
TRUSTED: Final = 3
"""Divide the lease term by this number to get how long an ownership check stays valid.

After that time, the worker must confirm again that it still owns the node before it handles events.
"""


class LeaseGuard:
    """Confirms that this worker still owns the node (see `OwnershipGuard`).

    `outage` logs Redis failures. The election uses the same object, so it may already be tracking a
    failure. `epoch_holds` returns whether the database still has our epoch, and waits until the
    database responds. `announce` is called once our address has been published in Redis.
    """

    def __init__(
        self,
        lease: Lease,
        epoch: int,
        *,
        outage: RedisOutage,
        epoch_holds: Callable[[], Awaitable[bool]],
        announce: Callable[[], Awaitable[None]],
        clock: Callable[[], float] = monotonic,
    ) -> None:
        self._lease = lease
        self.epoch = epoch
        self.address = b""
        """This worker's encoded address, which is published with each renewal of the lease."""
        self._outage = outage
        self._epoch_holds = epoch_holds
        self._announce = announce
        self._clock = clock
        self._confirmed_at = clock()
        self._taken_over = False
        self._checks: dict[Callable[[], Coroutine[Any, Any, None]], asyncio.Task[None]] = {}

    @property
    def late(self) -> bool:
        """Whether the worker must call `check` to confirm its ownership before handling events."""
        return self._taken_over or self._clock() - self._confirmed_at > self._lease.term / TRUSTED

    async def check(self) -> None:
        """Wait until Redis or the database confirms that this worker still owns the node.

        Raises `TakenOver` if another worker has taken over.
        """
        called = self._clock()
        while not self._taken_over and self._confirmed_at < called:
            # Ask both Redis and the database, because either may hang. Repeat if the check that
            # finished had started before this call, because its result may be stale.
            checks = self._start_check(self._renew), self._start_check(self._check_epoch)
            done, _ = await asyncio.wait(checks, return_when=asyncio.FIRST_COMPLETED)
            for each in done:
                each.result()
        self._raise_if_taken_over()

    async def check_call(self) -> None:
        """Check that this worker still owns the node, before serving a call from another process.

        This returns immediately while our lease is valid. Otherwise, another worker can take over
        at any time, so this asks Redis and the database on every call. It raises `Unavailable` if
        they show a takeover.
        """
        if not self._lease.held:
            try:
                await self.check()
            except TakenOver as over:
                raise Unavailable(str(over)) from over

    async def run(self) -> None:
        """Renew the lease until cancelled. Raises `TakenOver` if another worker takes over."""
        announced = False
        try:
            while True:
                await asyncio.shield(self._start_check(self._renew))
                self._raise_if_taken_over()
                if not (announced or self._outage.ongoing):
                    announced = True
                    await self._announce()
                await asyncio.sleep(self._lease.term / RENEWALS_PER_TERM)
        finally:
            await cancel(*self._checks.values())

    def _raise_if_taken_over(self) -> None:
        if self._taken_over:
            raise TakenOver(
                "another worker has taken over this node. Restart this process as its standby"
            )

    def _start_check(self, check: Callable[[], Coroutine[Any, Any, None]]) -> asyncio.Task[None]:
        """Return the task that is running this check, and start one if there is none."""
        started = self._checks.get(check)
        if started is None or started.done():
            started = self._checks[check] = asyncio.create_task(check())
        return started

    async def _renew(self) -> None:
        started = self._clock()
        try:
            self._note(started, ours=await self._lease.renew(self.address, self.epoch))
        except RedisUnavailable as error:
            self._outage.fail(error)
            await asyncio.shield(self._start_check(self._check_epoch))
        else:
            self._outage.recover()

    async def _check_epoch(self) -> None:
        started = self._clock()
        self._note(started, ours=await self._epoch_holds())

    def _note(self, started: float, *, ours: bool) -> None:
        if ours:
            self._confirmed_at = max(self._confirmed_at, started)
        else:
            self._taken_over = True
