"""Tests for how `LeaseGuard` confirms a worker's ownership, with a real lease and a fake clock."""

import asyncio
from pathlib import Path

import pytest
from redis.asyncio import Redis
from structlog.testing import capture_logs

from gossip.conf import load
from gossip.host.election.lease_guard import RENEWALS_PER_TERM, TRUSTED, LeaseGuard
from gossip.host.redis.lease import Lease
from gossip.host.redis.outage import RedisOutage
from gossip.runtime.interfaces import TakenOver
from tests.support.fakes.loop_clock import advance_clock
from tests.support.servers.redis_server import Valkey
from tests.support.waiting import DEADLINE, until

EPOCH = 7
TERM = 30.0
"""A long lease term, because Redis's clock keeps running while the fake clock stands still."""


class World:
    """A worker that has the lease, with its clock and its database."""

    def __init__(self, redis: Redis, term: float = TERM) -> None:
        self.now = 100.0
        self.epoch_holds = True
        self.asked = 0
        self.database = asyncio.Event()
        """The fake database responds only while this event is set."""
        self.database.set()
        self.lease = Lease(redis, "p", "active", node_id="0x1", term=term, clock=lambda: self.now)
        self.other = Lease(redis, "p", "other", node_id="0x1", term=term)
        self.guard = LeaseGuard(
            self.lease,
            EPOCH,
            outage=RedisOutage("lease", load({"GOSSIP_REDIS_URL": "redis://db"}, Path("/"))),
            epoch_holds=self._check_epoch,
            announce=self._announce,
            clock=lambda: self.now,
        )
        self.guard.address = b"place"
        self.announced: list[bytes | None] = []
        """The worker address that was in Redis at the time of each announcement."""
        self._redis = redis

    async def _announce(self) -> None:
        self.announced.append(await self._redis.get("{p}:place"))

    async def _check_epoch(self) -> bool:
        self.asked += 1
        await self.database.wait()
        return self.epoch_holds


@pytest.fixture
async def world(redis: Redis) -> World:
    made = World(redis)
    assert await made.lease.acquire()
    return made


async def test_worker_must_recheck_that_it_is_active_after_a_third_of_lease_duration(
    world: World,
) -> None:
    late = []
    for passed in (0, TERM / TRUSTED, 0.1):
        world.now += passed
        late.append(world.guard.late)
    await world.guard.check()
    assert [*late, world.guard.late] == [False, False, True, False]


async def test_worker_confirms_through_redis_that_it_is_still_active_while_database_hangs(
    world: World, redis: Redis
) -> None:
    world.database.clear()
    world.now += TERM / 2
    await world.guard.check()
    assert world.lease.age == 0
    assert await redis.get("{p}:place") == b"place"


@pytest.fixture
def long_redis_timeouts(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make a call to a hanging Redis outlast the test's deadline."""
    monkeypatch.setattr("gossip.conf.backends.SERVER_TIMEOUT", 10 * DEADLINE)
    monkeypatch.setattr("gossip.host.redis.client.CALL_TIMEOUT", 10 * DEADLINE)


@pytest.mark.usefixtures("long_redis_timeouts")
async def test_worker_confirms_through_database_that_it_is_still_active_while_redis_hangs(
    world: World, server: Valkey
) -> None:
    with server.paused():
        for _ in range(20):
            world.now += TERM
            async with asyncio.timeout(DEADLINE):
                await world.guard.check()
            assert not world.guard.late


async def test_concurrent_lease_checks_share_one_database_query(world: World) -> None:
    world.now += TERM
    await asyncio.gather(*(world.guard.check() for _ in range(5)))
    assert world.asked == 1


async def test_cancelling_one_check_does_not_cancel_concurrent_check(world: World) -> None:
    world.now += TERM
    impatient, patient = (asyncio.create_task(world.guard.check()) for _ in range(2))
    await asyncio.sleep(0)
    impatient.cancel()
    await patient
    assert impatient.cancelled()


async def test_lease_check_does_not_wait_for_query_started_before_process_was_paused(
    world: World,
) -> None:
    world.database.clear()
    world.now += TERM
    first = asyncio.create_task(world.guard.check())
    await until(lambda: world.asked)
    world.now += TERM
    await world.guard.check()
    assert not world.guard.late
    await first


async def test_worker_that_lost_lease_never_reacquires_it(world: World, redis: Redis) -> None:
    world.database.clear()
    await world.lease.release()
    assert await world.other.acquire()
    world.now += TERM
    with pytest.raises(TakenOver):
        await world.guard.check()
    # The worker stays stopped even if the lease becomes free again.
    await redis.flushdb()
    assert world.guard.late
    with pytest.raises(TakenOver):
        await world.guard.check()
    assert await redis.keys() == []


async def test_worker_with_old_epoch_stops(world: World, redis: Redis) -> None:
    await redis.set("{p}:epoch", EPOCH + 1)
    with pytest.raises(TakenOver):
        await world.guard.run()


async def test_worker_detects_takeover_through_database_while_redis_is_down(
    world: World, server: Valkey
) -> None:
    server.kill()
    try:
        with capture_logs() as logs:
            running = asyncio.create_task(world.guard.run())
            await until(lambda: world.asked)
            world.now += TERM
            await world.guard.check()
            assert not world.guard.late
            world.epoch_holds = False
            world.now += TERM
            with pytest.raises(TakenOver):
                await world.guard.check()
            running.cancel()
        assert [line["event"] for line in logs] == ["lease_failing"]
    finally:
        server.start()


@pytest.mark.slow
@pytest.mark.usefixtures("long_redis_timeouts")
async def test_worker_renews_lease_until_another_worker_takes_over(redis: Redis) -> None:
    async def skip_to_next_renewal() -> None:
        advance_clock(TERM / RENEWALS_PER_TERM)
        await asyncio.sleep(0.05)

    world = World(redis)
    assert await world.lease.acquire()
    running = asyncio.create_task(world.guard.run())
    await until(lambda: world.announced)
    for _ in range(3):
        await redis.delete("{p}:place")
        async with asyncio.timeout(10 * DEADLINE):
            while not await redis.exists("{p}:place"):
                await skip_to_next_renewal()
    assert not running.done()
    assert world.announced == [b"place"]
    await redis.set("{p}:lease", "another")
    await skip_to_next_renewal()
    with pytest.raises(TakenOver):
        await asyncio.wait_for(running, DEADLINE)
