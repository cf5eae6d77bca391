"""Renews the lease in Redis, and fences off a worker that has lost it or the database's epoch.

The worker renews the lease several times in its term. A worker that was paused, by a signal, a
virtual machine or a disk, may have lost the lease without noticing. So if it was last confirmed
more than a third of the term ago, the node does nothing before the lease is renewed, or the
database says that the epoch is still ours. While Redis does not respond, nobody can take the lease,
unless only this worker is cut off from Redis. So the epoch decides then.

The journal refuses a worker with an old epoch anyway; this guard also keeps it from speaking to
peers, and from serving reads. A worker that lost the right never gets it back.
"""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from time import monotonic
from typing import Any, Final

from gossip.host.redis.client import RedisUnavailable
from gossip.host.redis.lease import Lease
from gossip.runtime.ports import TakenOver, Unavailable
from gossip.runtime.tasks import cancel
from gossip.utils.log import Outage

RENEWALS: Final = 6
"""Renewals in the term of a lease."""
TRUSTED: Final = 3
"""The lease is trusted without a check for its term divided by this."""


class LeaseGuard:
    """Implements `gossip.runtime.ports.OwnershipGuard`.

    `outage` is the lease's, and may have begun before the takeover. `epoch_holds` queries the
    database, and waits until it knows. `announce` is called once the lease has our address.
    """

    def __init__(
        self,
        lease: Lease,
        epoch: int,
        *,
        outage: Outage,
        epoch_holds: Callable[[], Awaitable[bool]],
        announce: Callable[[], Awaitable[None]],
        clock: Callable[[], float] = monotonic,
    ) -> None:
        self._lease = lease
        self.epoch = epoch
        self.address = b""
        """The encoded address that the lease publishes."""
        self._outage = outage
        self._epoch_holds = epoch_holds
        self._announce = announce
        self._clock = clock
        self._confirmed_at = clock()
        self._taken_over = False
        self._checks: dict[Callable[[], Coroutine[Any, Any, None]], asyncio.Task[None]] = {}

    @property
    def late(self) -> bool:
        """Whether `check` must come before anything else."""
        return self._taken_over or self._clock() - self._confirmed_at > self._lease.term / TRUSTED

    async def check(self) -> None:
        """Return once it is certain that this worker still runs the node. Raises `TakenOver`."""
        called = self._clock()
        while not self._taken_over and self._confirmed_at < called:
            # Either may hang. A check that began before this call may also have a stale result.
            checks = self._start_check(self._renew), self._start_check(self._check_epoch)
            done, _ = await asyncio.wait(checks, return_when=asyncio.FIRST_COMPLETED)
            for each in done:
                each.result()
        self._raise_if_taken_over()

    async def check_call(self) -> None:
        """Raise `Unavailable` if another worker may have taken over, and serves calls.

        Without a valid lease, that may be at any time.
        """
        if not self._lease.held:
            try:
                await self.check()
            except TakenOver as over:
                raise Unavailable(str(over)) from over

    async def run(self) -> None:
        """Renew the lease until cancelled. Raises `TakenOver`."""
        announced = False
        try:
            while True:
                await asyncio.shield(self._start_check(self._renew))
                self._raise_if_taken_over()
                if not (announced or self._outage.lasts):
                    announced = True
                    await self._announce()
                await asyncio.sleep(self._lease.term / RENEWALS)
        finally:
            await cancel(*self._checks.values())

    def _raise_if_taken_over(self) -> None:
        if self._taken_over:
            raise TakenOver(
                "another worker has taken over this node: start this one again to stand by"
            )

    def _start_check(self, check: Callable[[], Coroutine[Any, Any, None]]) -> asyncio.Task[None]:
        """Return the task of this check if it is under way; otherwise start it."""
        started = self._checks.get(check)
        if started is None or started.done():
            started = self._checks[check] = asyncio.create_task(check())
        return started

    async def _renew(self) -> None:
        started = self._clock()
        try:
            self._note(started, ours=await self._lease.renew(self.address, self.epoch))
        except RedisUnavailable as error:
            self._outage.begin(error)
            await asyncio.shield(self._start_check(self._check_epoch))
        else:
            self._outage.end()

    async def _check_epoch(self) -> None:
        started = self._clock()
        self._note(started, ours=await self._epoch_holds())

    def _note(self, started: float, *, ours: bool) -> None:
        if ours:
            self._confirmed_at = max(self._confirmed_at, started)
        else:
            self._taken_over = True
