"""The lease in Redis that decides which worker is active, and lets a standby take over quickly.

The lease expires after one *term*, and the active worker renews it several times per term. The
lease alone doesn't prevent a former worker from writing: the database's epoch is the fencing token.
`grace` decides when a process that polls the lease may acquire it.
"""

import time
from collections.abc import Callable
from contextlib import suppress
from math import inf
from typing import NamedTuple, cast

import msgspec
from redis.asyncio import Redis

from gossip.core.errors import ConfigurationError
from gossip.host.redis.client import RedisUnavailable, RedisUnfit, Script, redis_timeout
from gossip.host.redis.grace import Grace

_MISSING, _RELEASED = -2, -1
"""The results of Redis's `PTTL` for a missing key, and for a key without an expiry time."""

# The Lua scripts below receive these Redis keys, numbered as in `KEYS`:
#
# 1. The lease, which is an empty string after it has been released.
# 2. The greatest epoch of any worker that has renewed the lease.
# 3. A key that exists while a standby is polling.
# 4. In `_RENEW`, the active worker's address.
# 5. In `_RENEW`, a description of the last worker's database, which never expires.
#
# With the argument `cautious`, `_TAKE` acquires a released lease, but not one whose key is missing.
# With the argument `web`, it doesn't register the caller as a standby.
_TAKE = """
local holder = redis.call('GET', KEYS[1])
if holder and holder ~= '' and holder ~= ARGV[1] then
    -- The worker of another node is no standby: it exits, and health would miss it for ever.
    local node = '^(.*),"owner":'
    if ARGV[3] ~= 'web' and string.match(holder, node) == string.match(ARGV[1], node) then
        redis.call('SET', KEYS[3], '', 'PX', ARGV[2])
    end
    return {'held', holder, redis.call('PTTL', KEYS[1])}
end
if not holder and ARGV[3] == 'cautious' then
    -- This changes nothing, but fails if Redis rejects writes.
    redis.call('SET', KEYS[1], '', 'XX')
    return {'vacant'}
end
redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2])
-- It may have been the standby itself.
redis.call('DEL', KEYS[3])
return {'taken', tonumber(redis.call('GET', KEYS[2]) or '') or 0}
"""

# This script renews the lease. It normally fails if the lease is marked as released, because a
# delayed renewal must not undo our own release.
#
# The exception is when the epoch in Redis is lower than the one that we wrote earlier. Redis has
# then restored an old snapshot, in which an earlier worker had released the lease, so the renewal
# succeeds.
_RENEW = """
local holder = redis.call('GET', KEYS[1])
local epoch, ours = tonumber(redis.call('GET', KEYS[2]) or '') or 0, tonumber(ARGV[3])
local outdated = holder == '' and epoch < ours and ARGV[5] == 'again'
if holder and holder ~= ARGV[1] and not outdated or epoch > ours then
    return 0
end
redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2])
redis.call('SET', KEYS[2], ARGV[3])
redis.call('SET', KEYS[4], ARGV[4], 'PX', ARGV[2])
redis.call('SET', KEYS[5], ARGV[6])
return 1 + redis.call('EXISTS', KEYS[3])
"""

# This script changes nothing, but fails if the lease is missing and Redis rejects writes.
_PROBE = """
if redis.call('EXISTS', KEYS[1]) == 0 then
    redis.call('SET', KEYS[1], '', 'XX')
end
"""

_RELEASE = """
if redis.call('GET', KEYS[1]) == ARGV[1] then
    redis.call('SET', KEYS[1], '')
end
"""


class LeaseHolder(msgspec.Struct, frozen=True, omit_defaults=True):
    """The holder of a lease, as Redis stores it."""

    node_id: str
    owner: str
    web: bool = False
    """Whether the holder is a web process that replaces a missing worker."""


class LastWorker(NamedTuple):
    """What Redis knows about the worker that held the lease most recently."""

    epoch: int
    store: bytes | None
    """Its `Lease.store`, or None if Redis has none."""


class Lease:
    """One worker's handle on the node's lease, a lock in Redis that expires unless it is renewed.

    Every call can raise `RedisUnavailable`.
    """

    def __init__(
        self,
        redis: Redis,
        prefix: str,
        owner: str,
        *,
        node_id: str,
        term: float,
        web: bool = False,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        """Create a handle, without acquiring the lease.

        `owner` must be unique among all workers that the node has ever had. `term` is the number of
        seconds after which the lease expires unless it is renewed. For `web`, see `LeaseHolder`.
        """
        self._web = web
        self._prefix = prefix
        self._node_id = node_id
        self._value = msgspec.json.encode(LeaseHolder(node_id, owner, web))
        self.term = term
        self._milliseconds = round(term * 1000)
        self._clock = clock
        self._keys = [
            _key(prefix, name) for name in ("lease", "epoch", "standby", "place", "store")
        ]
        self._take = Script(redis, _TAKE)
        self._renew = Script(redis, _RENEW)
        self._release = Script(redis, _RELEASE)
        self._sent: float | None = None
        self._renewed = False
        self._grace = Grace(term)
        self.follows_web = False
        """Whether the last other holder that this worker has seen was a web process."""
        self.store = b""
        """The encoded description of this worker's database, which each renewal saves in Redis."""
        self.has_standby = False
        """Whether a standby had polled during the lease term before our last renewal."""
        self.last_epoch = 0
        """The greatest epoch stored in Redis when the lease was acquired.

        It can be greater than the database's epoch if the database was restored from a backup.
        """

    @property
    def was_standby(self) -> bool:
        """Whether this worker has been a standby, that is, has seen another one renew the lease."""
        return self._grace.holder_lives

    @property
    def age(self) -> float:
        """Seconds since we sent the last request that acquired or renewed the lease.

        This is `inf` before the first acquisition, after a release, and after Redis has refused us
        the lease.
        """
        return inf if self._sent is None else self._clock() - self._sent

    @property
    def held(self) -> bool:
        """Whether we have acquired the lease and it hasn't expired, according to our own clock.

        If Redis has lost its data, another worker may have acquired the lease anyway.
        """
        return self.age < self.term

    async def acquire(self) -> bool:
        """Acquire or extend the lease unless another worker holds it, and return True on success.

        During a takeover, a worker calls this repeatedly to keep the lease until it has an epoch.
        Raises `ConfigurationError` if the lease belongs to a different node.
        """
        return await self._try(cautious=False)

    async def try_acquire(self) -> bool:
        """Try to acquire the lease as a standby, and return True on success.

        If Redis has lost the lease, this returns False for a while, so that the active worker can
        reacquire it. `acquire` would take it immediately.
        """
        try:
            return await self._try(cautious=not self._grace.is_over(self._clock()))
        except RedisUnavailable:
            self._grace.saw_outage()
            raise

    async def renew(self, address: bytes, epoch: int) -> bool:
        """Extend the lease, or reacquire it if Redis lost it, and publish this worker's address.

        Returns False if another worker holds the lease, if the lease was released, or if Redis has
        a greater epoch than ours. This worker must then stop.
        """
        sent, again = self._clock(), "again" if self._renewed else ""
        ours = await self._renew(
            self._keys, self._value, self._milliseconds, epoch, address, again, self.store
        )
        self._renewed = self._renewed or bool(ours)
        self._sent = sent if ours else None
        self.has_standby = ours == 2  # `_RENEW` returns 2 if a standby is polling
        return bool(ours)

    async def release(self) -> None:
        """Release the lease if we hold it, so that a standby can acquire it immediately."""
        self._sent = None
        await self._release(self._keys[:1], self._value)

    async def _try(self, *, cautious: bool) -> bool:
        sent = self._clock()
        outcome, *found = await self._take(
            self._keys[:3],
            self._value,
            self._milliseconds,
            "web" if self._web else "cautious" if cautious else "",
        )
        self._sent = sent if outcome == b"taken" else None
        if outcome == b"vacant":
            self._grace.saw_missing(sent)
            return False
        if outcome == b"taken":
            self.last_epoch = max(self.last_epoch, *found)
            return True
        holder, milliseconds = found
        self._grace.saw_held(sent, self._clock(), milliseconds / 1000)
        self._check_node(holder)
        return False

    def _check_node(self, value: bytes) -> None:
        try:
            holder = msgspec.json.decode(value, type=LeaseHolder)
            node_id, self.follows_web = holder.node_id, holder.web
        except msgspec.DecodeError:
            node_id = "unknown"
        if node_id != self._node_id:
            raise ConfigurationError(
                f"GOSSIP_REDIS_PREFIX={self._prefix!r} is in use by node {node_id!r}. For a"
                " separate node, choose another prefix. If both processes belong to one node, stop"
                " them, and give both the GOSSIP_DATA_DIR that has your keys."
            )


def _key(prefix: str, name: str) -> str:
    """Return a Redis key with a hash tag, which keeps all keys on one shard as scripts require."""
    return f"{{{prefix}}}:{name}"


async def worker_address(redis: Redis, prefix: str) -> bytes | None:
    """Return the encoded address that a worker last published, or None if Redis has none.

    The address expires one lease term after its last renewal, so that worker may have stopped.

    Raises `RedisUnavailable`.
    """
    async with redis_timeout():
        # Our Redis clients don't decode responses, so the result is bytes.
        return cast("bytes | None", await redis.get(_key(prefix, "place")))


async def last_worker(redis: Redis, prefix: str) -> LastWorker:
    """Return what Redis knows about the node's last worker. Raises `RedisUnavailable`."""
    async with redis_timeout():
        epoch, store = [await redis.get(_key(prefix, name)) for name in ("epoch", "store")]
    number = int(epoch) if epoch and epoch.isdigit() else 0
    return LastWorker(number, cast("bytes | None", store))


async def is_free(redis: Redis, prefix: str, grace: Grace, *, first_look: bool) -> bool:
    """Poll the lease without acquiring it, and return True if no worker can be holding it.

    For `first_look`, see `Grace.is_over`. Raises `RedisUnavailable`.
    """
    sent, key = time.monotonic(), _key(prefix, "lease")
    try:
        async with redis_timeout():
            left = await redis.pttl(key)
        if left == _MISSING:
            # A web process needs no scripts. If it tries to become the worker, it reports this.
            with suppress(RedisUnfit):
                await Script(redis, _PROBE)([key])
            grace.saw_missing(sent)
            return grace.is_over(sent, first_look=first_look)
    except RedisUnavailable:
        grace.saw_outage()
        raise
    if left != _RELEASED:
        grace.saw_held(sent, time.monotonic(), left / 1000)
    return bool(left == _RELEASED)


async def is_vacant(redis: Redis, prefix: str) -> bool:
    """Return True if the lease is missing from Redis, as opposed to being held or released.

    Raises `RedisUnavailable`.
    """
    async with redis_timeout():
        return await redis.get(_key(prefix, "lease")) is None
