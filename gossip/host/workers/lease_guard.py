"""Guards a worker's right to run the node: by the lease in Redis, and finally by the database.

The worker renews the lease several times in its term. A worker that was paused, by a signal, a
virtual machine or a disk, may have lost the lease without noticing. So if it was last sure more
than a third of the term ago, the node does nothing before the lease is renewed, or the database
says that the epoch is still ours. While Redis does not answer, nobody can take the lease, unless
only this worker is cut off from Redis. So the epoch decides then.

The journal refuses a worker with an old epoch anyway; this guard also keeps it from speaking to
peers, and from answering reads. A worker that lost the right never gets it back.
"""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from time import monotonic
from typing import Any, Final

from gossip.host.workers.lease import Lease
from gossip.host.workers.redis_client import RedisUnavailable
from gossip.runtime.ports import TakenOver, Unavailable
from gossip.runtime.tasks import cancel
from gossip.utils.log import Outage

RENEWALS: Final = 6
"""Renewals in the term of a lease."""
TRUSTED: Final = 3
"""The lease is trusted without a check for its term divided by this."""


async def _tell_nobody() -> None:
    """The others find the place at their next look."""


class LeaseGuard:
    """Implements `gossip.runtime.ports.OwnershipGuard`.

    `outage` is the lease's, and may have begun before the takeover. `epoch_holds` asks the
    database, and waits until it knows. `tell` is called as soon as the lease has our place.
    """

    def __init__(
        self,
        lease: Lease,
        epoch: int,
        *,
        outage: Outage,
        epoch_holds: Callable[[], Awaitable[bool]],
        tell: Callable[[], Awaitable[None]] = _tell_nobody,
        clock: Callable[[], float] = monotonic,
    ) -> None:
        self._lease = lease
        self.epoch = epoch
        self.place = b""
        """What the lease publishes."""
        self._outage = outage
        self._epoch_holds = epoch_holds
        self._tell = tell
        self._clock = clock
        self._sure = clock()
        self._over = False
        self._questions: dict[Callable[[], Coroutine[Any, Any, None]], asyncio.Task[None]] = {}

    @property
    def late(self) -> bool:
        """Whether `check` must come before anything else."""
        return self._over or self._clock() - self._sure > self._lease.term / TRUSTED

    async def check(self) -> None:
        """Return once it is certain that this worker still runs the node. Raises `TakenOver`."""
        called = self._clock()
        while not self._over and self._sure < called:
            # Either may hang. A question that is older than this call may also have an old answer.
            asking = self._ask(self._renew), self._ask(self._look_at_epoch)
            answered, _ = await asyncio.wait(asking, return_when=asyncio.FIRST_COMPLETED)
            for each in answered:
                each.result()
        self._must_not_be_over()

    async def check_call(self) -> None:
        """Raise `Unavailable` if another worker may have taken over, and answers calls.

        Without a valid lease, that may be at any time.
        """
        if not self._lease.held:
            try:
                await self.check()
            except TakenOver as over:
                raise Unavailable(str(over)) from over

    async def run(self) -> None:
        """Renew the lease until cancelled. Raises `TakenOver`."""
        told = False
        try:
            while True:
                await asyncio.shield(self._ask(self._renew))
                self._must_not_be_over()
                if not (told or self._outage.lasts):
                    told = True
                    await self._tell()
                await asyncio.sleep(self._lease.term / RENEWALS)
        finally:
            await cancel(*self._questions.values())

    def _must_not_be_over(self) -> None:
        if self._over:
            raise TakenOver(
                "another worker has taken over this node: start this one again to stand by"
            )

    def _ask(self, question: Callable[[], Coroutine[Any, Any, None]]) -> asyncio.Task[None]:
        """Return the question that is under way, or else ask it."""
        asked = self._questions.get(question)
        if asked is None or asked.done():
            asked = self._questions[question] = asyncio.create_task(question())
        return asked

    async def _renew(self) -> None:
        asked = self._clock()
        try:
            self._note(asked, ours=await self._lease.renew(self.place, self.epoch))
        except RedisUnavailable as error:
            self._outage.begin(error)
            await asyncio.shield(self._ask(self._look_at_epoch))
        else:
            self._outage.end()

    async def _look_at_epoch(self) -> None:
        asked = self._clock()
        self._note(asked, ours=await self._epoch_holds())

    def _note(self, asked: float, *, ours: bool) -> None:
        if ours:
            self._sure = max(self._sure, asked)
        else:
            self._over = True
