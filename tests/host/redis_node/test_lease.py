"""The lease on a real Redis, with a clock that the tests move; expiry itself is Redis's own."""

import asyncio
import json
from math import inf

import pytest
from redis.asyncio import Redis

from gossip.core.errors import ConfigurationError
from gossip.host.redis.client import RedisUnavailable
from gossip.host.redis.lease import Lease, worker_address
from tests.support.valkey import Valkey

EPOCH, LEASE, PLACE = "{p}:epoch", "{p}:lease", "{p}:place"
TERM = 30.0
"""Long, because Redis's clock goes on while the tests' own stands still."""


class Clock:
    """A clock that stands still."""

    now = 100.0

    def __call__(self) -> float:
        return self.now


@pytest.fixture
def clock() -> Clock:
    return Clock()


@pytest.fixture
def active(redis: Redis, clock: Clock) -> Lease:
    return Lease(redis, "p", "active", node_id="0x1", term=TERM, clock=clock)


@pytest.fixture
def standby(redis: Redis, clock: Clock) -> Lease:
    return Lease(redis, "p", "standby", node_id="0x1", term=TERM, clock=clock)


async def hold(active: Lease, standby: Lease) -> None:
    """Let the active worker hold the lease, and the standby see that."""
    assert await active.acquire()
    assert await active.renew(b"", 1)
    assert not await standby.try_acquire()


async def expire(redis: Redis, clock: Clock) -> None:
    """Let the lease expire."""
    await redis.delete(LEASE)
    clock.now += TERM


async def test_only_one_worker_holds_the_lease(active: Lease, standby: Lease) -> None:
    assert await active.acquire()
    assert await active.acquire()
    assert not await standby.acquire()
    assert not await standby.try_acquire()
    assert (active.held, standby.held) == (True, False)


async def test_a_worker_that_takes_the_lease_learns_the_greatest_epoch(
    redis: Redis, active: Lease, standby: Lease
) -> None:
    assert await active.acquire()
    assert active.last_epoch == 0
    assert await active.renew(b"", 41)
    assert not await standby.try_acquire()
    await active.release()
    assert await standby.try_acquire()
    assert standby.last_epoch == 41
    await redis.flushdb()
    assert await standby.acquire()
    assert standby.last_epoch == 41


async def test_one_of_many_concurrent_workers_gets_the_lease(redis: Redis) -> None:
    leases = [Lease(redis, "p", str(number), node_id="0x1", term=TERM) for number in range(20)]
    assert sum(await asyncio.gather(*(lease.acquire() for lease in leases))) == 1
    assert sum(lease.held for lease in leases) == 1


async def test_redis_expires_the_lease_unless_it_is_renewed(redis: Redis, active: Lease) -> None:
    await active.acquire()
    assert 0 < await redis.pttl(LEASE) <= TERM * 1000
    await redis.pexpire(LEASE, 20_000)
    assert await active.renew(b"", 1)
    assert await redis.pttl(LEASE) > 20_000


async def test_a_standby_takes_an_expired_lease_at_once(
    redis: Redis, clock: Clock, active: Lease, standby: Lease
) -> None:
    await hold(active, standby)
    await expire(redis, clock)
    assert await standby.try_acquire()
    assert not await active.renew(b"", 1)


async def test_a_standby_that_never_saw_a_holder_takes_the_lease_at_once(
    redis: Redis, standby: Lease
) -> None:
    await redis.set(EPOCH, 7)
    assert await standby.try_acquire()


async def test_a_standby_takes_a_released_lease_at_its_next_poll(
    active: Lease, standby: Lease
) -> None:
    await hold(active, standby)
    await active.release()
    assert not active.held
    assert await standby.try_acquire()


async def test_a_worker_that_only_waits_for_the_lease_of_a_killed_one_does_not_stand_by(
    redis: Redis, active: Lease, standby: Lease
) -> None:
    await active.acquire()
    await redis.pexpire(LEASE, 20_000)
    for _ in range(2):
        assert not await standby.try_acquire()
    assert not standby.stood_by
    assert await active.renew(b"", 1)
    assert not await standby.try_acquire()
    assert standby.stood_by


async def test_only_the_holder_can_release_the_lease(active: Lease, standby: Lease) -> None:
    await active.acquire()
    await standby.release()
    assert await active.renew(b"", 1)
    assert not await standby.acquire()


async def test_a_renewal_that_arrives_late_does_not_take_a_released_lease(
    active: Lease, standby: Lease
) -> None:
    await active.acquire()
    await active.release()
    assert not await active.renew(b"", 1)
    assert await standby.acquire()


async def test_a_worker_takes_its_lease_back_from_a_snapshot_of_an_earlier_release(
    redis: Redis, active: Lease
) -> None:
    await active.acquire()
    assert await active.renew(b"", 2)
    await redis.mset({LEASE: "", EPOCH: 1})
    assert await active.renew(b"", 2)
    await active.release()
    assert not await active.renew(b"", 2)


async def test_the_age_of_a_lease_counts_from_when_the_call_was_sent(
    server: Valkey, clock: Clock, active: Lease
) -> None:
    assert (active.age, active.held) == (inf, False)
    await active.acquire()
    clock.now += 2
    assert (active.age, active.held) == (2, True)
    with server.paused(), pytest.raises(RedisUnavailable):
        await active.renew(b"", 1)
    assert active.age == 2
    clock.now += TERM - 2
    assert not active.held
    sending = asyncio.ensure_future(active.renew(b"", 1))
    await asyncio.sleep(0)
    clock.now += 0.5
    assert await sending
    assert active.age == 0.5


async def test_a_worker_that_lost_the_lease_learns_it_at_the_next_renewal(
    active: Lease, standby: Lease, redis: Redis
) -> None:
    await active.acquire()
    await redis.delete(LEASE)
    assert await standby.acquire()
    assert not await active.renew(b"", 1)
    assert not active.held


async def test_the_active_worker_takes_back_a_lease_that_redis_lost(
    redis: Redis, active: Lease
) -> None:
    await active.acquire()
    await active.renew(b"", 4)
    await redis.flushall()
    assert await active.renew(b"", 4)
    assert await redis.get(EPOCH) == b"4"


async def test_a_worker_of_an_earlier_epoch_neither_renews_nor_publishes(
    redis: Redis, active: Lease, standby: Lease
) -> None:
    await standby.acquire()
    await standby.renew(b"new", 5)
    await redis.delete(LEASE)
    assert not await active.renew(b"old", 4)
    assert await redis.exists(LEASE) == 0
    assert await worker_address(redis, "p") == b"new"
    assert await redis.get(EPOCH) == b"5"


async def test_a_worker_without_the_lease_does_not_publish(
    redis: Redis, active: Lease, standby: Lease
) -> None:
    await active.acquire()
    assert not await standby.renew(b"place", 9)
    assert await redis.exists(PLACE, EPOCH) == 0


async def test_what_only_release_0_1_kept_is_deleted(redis: Redis, active: Lease) -> None:
    await redis.hset("{p}:entries", "k", "1")
    await redis.zadd("{p}:order", {"k": 0})
    await redis.set("{p}:report", "1")
    await active.acquire()
    assert await redis.keys("*") == [LEASE.encode()]


async def test_a_standby_waits_two_terms_after_redis_lost_its_data(
    redis: Redis, clock: Clock, active: Lease, standby: Lease
) -> None:
    await hold(active, standby)
    await redis.flushall()
    assert not await standby.try_acquire()
    clock.now += 2 * TERM - 0.25
    assert not await standby.try_acquire()
    clock.now += 0.25
    assert await standby.try_acquire()


async def test_an_active_worker_that_renews_within_two_terms_keeps_its_role(
    redis: Redis, clock: Clock, active: Lease, standby: Lease
) -> None:
    await hold(active, standby)
    await redis.flushall()
    assert not await standby.try_acquire()
    clock.now += TERM
    assert await active.renew(b"", 1)
    clock.now += TERM
    assert not await standby.try_acquire()
    # From here on the usual rules apply again.
    await expire(redis, clock)
    assert await standby.try_acquire()


async def test_a_standby_waits_two_terms_after_redis_lost_only_the_lease(
    redis: Redis, clock: Clock, active: Lease, standby: Lease
) -> None:
    """Redis may have loaded an old copy of its data, or another server has taken its place."""
    await hold(active, standby)
    await redis.delete(LEASE)
    clock.now += TERM / 3
    assert not await standby.try_acquire()
    clock.now += 2 * TERM
    assert await standby.try_acquire()


async def test_a_standby_waits_two_terms_after_an_outage_of_redis(
    redis: Redis, server: Valkey, clock: Clock, active: Lease, standby: Lease
) -> None:
    await hold(active, standby)
    with server.paused(), pytest.raises(RedisUnavailable):
        await standby.try_acquire()
    await expire(redis, clock)
    assert not await standby.try_acquire()
    clock.now += 2 * TERM - 0.25
    with server.paused(), pytest.raises(RedisUnavailable):
        await standby.try_acquire()
    # The two terms count only while Redis answers.
    clock.now += 1
    assert not await standby.try_acquire()
    clock.now += 2 * TERM
    assert await standby.try_acquire()


async def test_a_standby_does_not_get_a_lease_that_expired_while_redis_hung(
    redis: Redis, server: Valkey
) -> None:
    """With Redis's own clock: the lease expires while the standby's request waits in Redis."""
    active, standby = (Lease(redis, "p", owner, node_id="0x1", term=2.0) for owner in "as")
    await hold(active, standby)
    with server.paused():
        for _ in range(3):
            with pytest.raises(RedisUnavailable):
                await standby.try_acquire()
    assert await redis.exists(LEASE) == 0
    assert not await standby.try_acquire()
    assert await active.renew(b"", 1)


async def test_a_restarted_redis_serves_the_lease_as_before(
    server: Valkey, redis: Redis, clock: Clock, active: Lease, standby: Lease
) -> None:
    server.kill()
    with pytest.raises(RedisUnavailable):
        await standby.try_acquire()
    server.start()
    assert await active.renew(b"", 1)
    assert not await standby.try_acquire()
    await expire(redis, clock)
    assert await standby.try_acquire()


async def test_a_lease_that_vanishes_near_its_end_counts_as_expired(
    redis: Redis, clock: Clock, active: Lease, standby: Lease
) -> None:
    """A standby knows the end of a lease only roughly, and a healthy worker renews it earlier."""
    await hold(active, standby)
    await redis.delete(LEASE)
    clock.now += TERM * 3 / 4
    assert await standby.try_acquire()


async def test_the_first_worker_acquires_the_lease_without_waiting(active: Lease) -> None:
    assert await active.acquire()


async def test_a_redis_prefix_in_use_by_another_node_is_refused(
    redis: Redis, active: Lease
) -> None:
    await active.acquire()
    other = Lease(redis, "p", "other", node_id="0x2", term=TERM)
    for attempt in (other.acquire, other.try_acquire):
        with pytest.raises(ConfigurationError) as caught:
            await attempt()
        assert str(caught.value).startswith("GOSSIP_REDIS_PREFIX='p' is in use by node '0x1'")
    assert not await other.renew(b"", 9)
    assert await Lease(redis, "q", "other", node_id="0x2", term=TERM).acquire()


async def test_a_redis_prefix_in_use_by_another_program_is_refused(
    redis: Redis, active: Lease
) -> None:
    await redis.set(LEASE, "something")
    with pytest.raises(ConfigurationError, match="GOSSIP_REDIS_PREFIX"):
        await active.acquire()


async def test_the_lease_in_redis_names_its_node_and_owner(redis: Redis, active: Lease) -> None:
    await active.acquire()
    assert json.loads(await redis.get(LEASE) or "") == {"node_id": "0x1", "owner": "active"}


async def test_every_call_fails_while_redis_is_down(server: Valkey, active: Lease) -> None:
    server.kill()
    for call in (active.acquire, active.try_acquire, lambda: active.renew(b"", 1), active.release):
        with pytest.raises(RedisUnavailable):
            await call()
    server.start()
    assert await active.acquire()


async def test_the_worker_of_another_node_is_no_standby(redis: Redis) -> None:
    active, other = (Lease(redis, "p", name, node_id=name, term=60) for name in "ab")
    assert await active.acquire()
    with pytest.raises(ConfigurationError):
        await other.acquire()
    assert await active.renew(b"place", 1)
    assert not active.has_standby
