"""Tests for the lease, with a real Redis and a fake clock. Redis expires keys by its own clock."""

import asyncio
import json
import time
from contextlib import suppress
from math import inf

import pytest
from redis.asyncio import Redis

from gossip.core.errors import ConfigurationError
from gossip.host.redis.client import RedisUnavailable
from gossip.host.redis.grace import Grace
from gossip.host.redis.lease import Lease, is_free, worker_address
from tests.gossipnode.client.virtual import Clock
from tests.support.servers.redis_server import Valkey

EPOCH, LEASE, PLACE = "{p}:epoch", "{p}:lease", "{p}:place"
TERM = 30.0
"""A long lease term, because Redis's clock keeps running while the fake clock stands still."""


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
    """Make the active worker hold the lease, and make the standby poll it once."""
    assert await active.acquire()
    assert await active.renew(b"", 1)
    assert not await standby.try_acquire()


async def expire(redis: Redis, clock: Clock) -> None:
    """Simulate the lease's expiry by deleting it and advancing the clock by one term."""
    await redis.delete(LEASE)
    clock.now += TERM


async def test_only_one_worker_holds_lease(active: Lease, standby: Lease) -> None:
    assert await active.acquire()
    assert await active.acquire()
    assert not await standby.acquire()
    assert not await standby.try_acquire()
    assert (active.held, standby.held) == (True, False)


async def test_acquiring_lease_reports_greatest_previous_epoch(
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


async def test_exactly_one_of_many_concurrent_workers_acquires_lease(redis: Redis) -> None:
    leases = [Lease(redis, "p", str(number), node_id="0x1", term=TERM) for number in range(20)]
    assert sum(await asyncio.gather(*(lease.acquire() for lease in leases))) == 1
    assert sum(lease.held for lease in leases) == 1


async def test_lease_has_expiry_that_renewal_extends(redis: Redis, active: Lease) -> None:
    await active.acquire()
    assert 0 < await redis.pttl(LEASE) <= TERM * 1000
    await redis.pexpire(LEASE, 20_000)
    assert await active.renew(b"", 1)
    assert await redis.pttl(LEASE) > 20_000


async def test_standby_acquires_expired_lease_immediately(
    redis: Redis, clock: Clock, active: Lease, standby: Lease
) -> None:
    await hold(active, standby)
    await expire(redis, clock)
    assert await standby.try_acquire()
    assert not await active.renew(b"", 1)


async def test_standby_acquires_free_lease_immediately_if_it_never_saw_lease_held(
    redis: Redis, standby: Lease
) -> None:
    await redis.set(EPOCH, 7)
    assert await standby.try_acquire()


async def test_standby_acquires_released_lease_at_next_poll(active: Lease, standby: Lease) -> None:
    await hold(active, standby)
    await active.release()
    assert not active.held
    assert await standby.try_acquire()


async def test_worker_counts_as_standby_only_after_seeing_active_worker_renew_lease(
    redis: Redis, active: Lease, standby: Lease
) -> None:
    await active.acquire()
    await redis.pexpire(LEASE, 20_000)
    for _ in range(2):
        assert not await standby.try_acquire()
    assert not standby.was_standby
    assert await active.renew(b"", 1)
    assert not await standby.try_acquire()
    assert standby.was_standby


@pytest.mark.slow
async def test_slow_response_does_not_make_lease_of_dead_worker_look_renewed(
    server: Valkey, redis: Redis
) -> None:
    await redis.set(LEASE, "a dead worker", px=3_600_000)
    grace = Grace(3.0)
    # The first response takes longer than the time between two renewals.
    server.call("CLIENT", "PAUSE", "600")
    # Redis may miss the timeout on a slow machine, which also mustn't count as a renewal.
    for _ in range(3):
        with suppress(RedisUnavailable):
            assert not await is_free(redis, "p", grace, first_look=True)
    assert not grace.holder_lives


async def test_only_holder_can_release_lease(active: Lease, standby: Lease) -> None:
    await active.acquire()
    await standby.release()
    assert await active.renew(b"", 1)
    assert not await standby.acquire()


async def test_late_renewal_does_not_reacquire_released_lease(
    active: Lease, standby: Lease
) -> None:
    await active.acquire()
    await active.release()
    assert not await active.renew(b"", 1)
    assert await standby.acquire()


async def test_worker_can_renew_lease_after_redis_restores_outdated_snapshot(
    redis: Redis, active: Lease
) -> None:
    await active.acquire()
    assert await active.renew(b"", 2)
    await redis.mset({LEASE: "", EPOCH: 1})
    assert await active.renew(b"", 2)
    await active.release()
    assert not await active.renew(b"", 2)


@pytest.mark.slow
async def test_lease_age_is_measured_from_start_of_last_successful_redis_request(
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


async def test_renewal_fails_after_another_worker_acquires_lease(
    active: Lease, standby: Lease, redis: Redis
) -> None:
    await active.acquire()
    await redis.delete(LEASE)
    assert await standby.acquire()
    assert not await active.renew(b"", 1)
    assert not active.held


async def test_active_worker_reacquires_lease_that_redis_lost(redis: Redis, active: Lease) -> None:
    await active.acquire()
    await active.renew(b"", 4)
    await redis.flushall()
    assert await active.renew(b"", 4)
    assert await redis.get(EPOCH) == b"4"


async def test_worker_with_older_epoch_cannot_renew_lease_or_publish_address(
    redis: Redis, active: Lease, standby: Lease
) -> None:
    await standby.acquire()
    await standby.renew(b"new", 5)
    await redis.delete(LEASE)
    assert not await active.renew(b"old", 4)
    assert await redis.exists(LEASE) == 0
    assert await worker_address(redis, "p") == b"new"
    assert await redis.get(EPOCH) == b"5"


async def test_worker_without_lease_does_not_publish_address(
    redis: Redis, active: Lease, standby: Lease
) -> None:
    await active.acquire()
    assert not await standby.renew(b"place", 9)
    assert await redis.exists(PLACE, EPOCH) == 0


async def test_standby_waits_twice_the_lease_duration_after_redis_loses_all_data(
    redis: Redis, clock: Clock, active: Lease, standby: Lease
) -> None:
    await hold(active, standby)
    await redis.flushall()
    assert not await standby.try_acquire()
    clock.now += 2 * TERM - 0.25
    assert not await standby.try_acquire()
    clock.now += 0.25
    assert await standby.try_acquire()


async def test_active_worker_keeps_lease_if_it_renews_soon_after_redis_loses_all_data(
    redis: Redis, clock: Clock, active: Lease, standby: Lease
) -> None:
    await hold(active, standby)
    await redis.flushall()
    assert not await standby.try_acquire()
    clock.now += TERM
    assert await active.renew(b"", 1)
    clock.now += TERM
    assert not await standby.try_acquire()
    # After the renewal, the standby can again acquire an expired lease immediately.
    await expire(redis, clock)
    assert await standby.try_acquire()


async def test_standby_waits_twice_the_lease_duration_if_lease_key_disappears_early(
    redis: Redis, clock: Clock, active: Lease, standby: Lease
) -> None:
    """This can happen if Redis loads an old snapshot, or fails over to another server."""
    await hold(active, standby)
    await redis.delete(LEASE)
    clock.now += TERM / 3
    assert not await standby.try_acquire()
    clock.now += 2 * TERM
    assert await standby.try_acquire()


@pytest.mark.slow
async def test_standby_waits_twice_the_lease_duration_after_redis_outage(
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
    # The second outage restarts the wait of two terms.
    clock.now += 1
    assert not await standby.try_acquire()
    clock.now += 2 * TERM
    assert await standby.try_acquire()


@pytest.mark.slow
async def test_standby_does_not_acquire_lease_that_expired_while_redis_hung(
    redis: Redis, server: Valkey
) -> None:
    """This uses real time, so the lease expires while the standby's request is queued in Redis."""
    active, standby = (Lease(redis, "p", owner, node_id="0x1", term=2.0) for owner in "as")
    await hold(active, standby)
    with server.paused():
        for _ in range(3):
            with pytest.raises(RedisUnavailable):
                await standby.try_acquire()
    assert await redis.exists(LEASE) == 0
    assert not await standby.try_acquire()
    assert await active.renew(b"", 1)


async def test_lease_works_normally_after_redis_restart(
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


async def test_standby_immediately_acquires_lease_that_disappears_shortly_before_expiry(
    redis: Redis, clock: Clock, active: Lease, standby: Lease
) -> None:
    """A standby knows the expiry time only roughly, and a healthy worker renews earlier."""
    await hold(active, standby)
    await redis.delete(LEASE)
    clock.now += TERM * 3 / 4
    assert await standby.try_acquire()


async def test_standby_does_not_count_time_in_which_redis_rejects_writes(
    redis: Redis, active: Lease, standby: Lease, clock: Clock
) -> None:
    await hold(active, standby)
    await redis.delete(LEASE)
    await redis.config_set("min-replicas-to-write", 1)
    try:
        with pytest.raises(RedisUnavailable):
            await standby.try_acquire()
    finally:
        await redis.config_set("min-replicas-to-write", 0)
    clock.now += 10 * TERM
    assert not await standby.try_acquire()
    clock.now += 2 * TERM
    assert await standby.try_acquire()


async def test_web_process_waits_half_a_term_if_lease_is_missing_at_first(redis: Redis) -> None:
    grace = Grace(3600)
    assert not await is_free(redis, "p", grace, first_look=True)
    assert grace.is_over(time.monotonic() + 1800, first_look=True)
    assert await is_free(redis, "p", grace, first_look=False)
    assert await redis.keys() == []


async def test_released_lease_is_free_immediately_after_outage(redis: Redis, active: Lease) -> None:
    grace = Grace(3600)
    grace.saw_outage()
    assert not await is_free(redis, "p", grace, first_look=False)
    await active.acquire()
    await active.release()
    assert await is_free(redis, "p", grace, first_look=True)


async def test_first_worker_acquires_lease_without_waiting(active: Lease) -> None:
    assert await active.acquire()


async def test_redis_prefix_used_by_another_node_is_rejected(redis: Redis, active: Lease) -> None:
    await active.acquire()
    other = Lease(redis, "p", "other", node_id="0x2", term=TERM)
    for attempt in (other.acquire, other.try_acquire):
        with pytest.raises(ConfigurationError) as caught:
            await attempt()
        assert str(caught.value).startswith("GOSSIP_REDIS_PREFIX='p' is in use by node '0x1'")
    assert not await other.renew(b"", 9)
    assert await Lease(redis, "q", "other", node_id="0x2", term=TERM).acquire()


async def test_redis_prefix_used_by_another_program_is_rejected(
    redis: Redis, active: Lease
) -> None:
    await redis.set(LEASE, "something")
    with pytest.raises(ConfigurationError, match="GOSSIP_REDIS_PREFIX"):
        await active.acquire()


async def test_lease_value_contains_node_id_and_owner(redis: Redis, active: Lease) -> None:
    await active.acquire()
    assert json.loads(await redis.get(LEASE) or "") == {"node_id": "0x1", "owner": "active"}


async def test_every_lease_call_fails_while_redis_is_down(server: Valkey, active: Lease) -> None:
    server.kill()
    for call in (active.acquire, active.try_acquire, lambda: active.renew(b"", 1), active.release):
        with pytest.raises(RedisUnavailable):
            await call()
    server.start()
    assert await active.acquire()


async def test_worker_of_another_node_does_not_count_as_standby(redis: Redis) -> None:
    active, other = (Lease(redis, "p", name, node_id=name, term=60) for name in "ab")
    assert await active.acquire()
    with pytest.raises(ConfigurationError):
        await other.acquire()
    assert await active.renew(b"place", 1)
    assert not active.has_standby
