"""The active worker's lease, for a quick takeover; the database's epoch is the fencing token.

The active worker renews its lease several times in a term. A standby polls, and takes a lease that

    was released, or expired when it was due                at once
    Redis lost: it came back empty or with old data         two terms after noticing
    was gone when Redis came back after an outage           two terms after noticing

In the last two cases the active worker is probably well, and has time to take its lease back.
"""

import time
from collections.abc import Callable
from math import inf
from typing import Final, cast

import msgspec
from redis.asyncio import Redis

from gossip.core.errors import ConfigurationError
from gossip.host.redis.client import RedisUnavailable, Script, redis_timeout

GRACE: Final = 2
"""Terms that the active worker has to take back a lease that Redis lost."""
LEFT: Final = 1 / 3
"""A lease that vanishes with more than this fraction of its term left was lost by Redis, and did
not expire.

A healthy active worker renews its lease before so little is left. Until then a standby is cautious:
a request that waited in a hanging Redis must not get a lease that expired meanwhile.
"""
RENEWED: Final = 1 / 12
"""If the end of a lease has moved by this fraction of a term, its holder has renewed it. It does so
six times a term."""

# The keys are the lease, which is empty after its release; the greatest epoch that wrote here; and
# one that exists while a standby polls. The renewal also has the active worker's address. A
# `cautious` caller takes the lease only if it was released.
_TAKE = """
local holder = redis.call('GET', KEYS[1])
if holder and holder ~= '' and holder ~= ARGV[1] then
    -- The worker of another node is no standby: it exits, and health would miss it for ever.
    local node = '^(.*),"owner":'
    if string.match(holder, node) == string.match(ARGV[1], node) then
        redis.call('SET', KEYS[3], '', 'PX', ARGV[2])
    end
    return {'held', holder, redis.call('PTTL', KEYS[1])}
end
if not holder and ARGV[3] == 'cautious' then
    return {'vacant'}
end
redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2])
-- It may have been the standby itself.
redis.call('DEL', KEYS[3])
redis.call('UNLINK', unpack(KEYS, 4))
return {'taken', tonumber(redis.call('GET', KEYS[2]) or '') or 0}
"""

# Does not take a released lease: this may be an old call that arrives late. But if Redis has lost
# the epoch that we wrote before, the release is from an old snapshot.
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
return 1 + redis.call('EXISTS', KEYS[3])
"""

_RELEASE = """
if redis.call('GET', KEYS[1]) == ARGV[1] then
    redis.call('SET', KEYS[1], '')
end
"""


class LeaseHolder(msgspec.Struct, frozen=True):
    """The holder of a lease, as Redis stores it."""

    node_id: str
    owner: str


class Lease:
    """The lease of one node, as one worker sees it. Every call may raise `RedisUnavailable`."""

    def __init__(
        self,
        redis: Redis,
        prefix: str,
        owner: str,
        *,
        node_id: str,
        term: float,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        """`owner` identifies this process among all workers that the node ever had.

        `term`: seconds for which a lease lasts; a standby takes over within twice that time.
        """
        self._prefix = prefix
        self._node_id = node_id
        self._value = msgspec.json.encode(LeaseHolder(node_id, owner))
        self.term = term
        self._milliseconds = round(term * 1000)
        self._clock = clock
        self._keys = [_key(prefix, name) for name in ("lease", "epoch", "standby", "place")]
        # A copy of the data, and the last report.
        self._of_release_0_1 = [_key(prefix, name) for name in ("entries", "order", "report")]
        self._take = Script(redis, _TAKE)
        self._renew = Script(redis, _RENEW)
        self._release = Script(redis, _RELEASE)
        self._sent: float | None = None
        self._renewed = False
        self._free_from = -inf
        """From when on a standby takes a lease that is gone."""
        self._vacant = False
        """Whether it was gone at the last poll."""
        self._ends = inf
        """When the lease of another worker ran out, as of the last poll."""
        self.stood_by = False
        """Whether another worker has renewed its lease since this one first saw it."""
        self.has_standby = False
        """Whether a standby was there at the last renewal."""
        self.last_epoch = 0
        """The greatest epoch that Redis knew when the lease was taken. It may be greater than that
        of the database, if that was restored from a backup."""

    @property
    def age(self) -> float:
        """Seconds since the last successful take or renewal was sent; `inf` if it is not ours."""
        return inf if self._sent is None else self._clock() - self._sent

    @property
    def held(self) -> bool:
        """Whether nobody else can have the lease, unless Redis lost it."""
        return self.age < self.term

    async def acquire(self) -> bool:
        """Take or extend the lease, unless another worker has it. Returns whether it is ours.

        A worker that takes over keeps the lease this way until it has an epoch. Raises
        `ConfigurationError` if another node has the lease.
        """
        return await self._try(cautious=False)

    async def try_acquire(self) -> bool:
        """Like `acquire`, but for a polling standby: it waits if Redis lost a lease (see above)."""
        try:
            return await self._try(cautious=self._clock() < self._free_from)
        except RedisUnavailable:
            # Redis may lose the lease meanwhile, or let it expire.
            self._free_from, self._vacant = inf, False
            raise

    async def renew(self, address: bytes, epoch: int) -> bool:
        """Extend the lease, or take it back if Redis lost it, and publish where this worker is.

        Returns False if another worker has it or had it since: this worker must stop.
        """
        sent, again = self._clock(), "again" if self._renewed else ""
        ours = await self._renew(self._keys, self._value, self._milliseconds, epoch, address, again)
        self._renewed = self._renewed or bool(ours)
        self._sent = sent if ours else None
        self.has_standby = ours == 2  # see the script
        return bool(ours)

    async def release(self) -> None:
        """Release the lease, so that a standby gets it at once. Does nothing if it is not ours."""
        self._sent = None
        await self._release(self._keys[:1], self._value)

    async def _try(self, *, cautious: bool) -> bool:
        sent = self._clock()
        outcome, *found = await self._take(
            [*self._keys[:3], *self._of_release_0_1],
            self._value,
            self._milliseconds,
            "cautious" if cautious else "",
        )
        self._sent = sent if outcome == b"taken" else None
        if outcome == b"vacant":
            if not self._vacant:
                self._free_from, self._vacant = sent + GRACE * self.term, True
            return False
        self._vacant = False
        if outcome == b"taken":
            self.last_epoch = max(self.last_epoch, *found)
            return True
        holder, milliseconds = found
        before, self._ends = self._ends, sent + milliseconds / 1000
        # The lease of a worker that was killed is still there for a while, and then ends.
        self.stood_by = self.stood_by or self._ends - before > RENEWED * self.term
        self._free_from = self._ends - LEFT * self.term
        self._check_node(holder)
        return False

    def _check_node(self, value: bytes) -> None:
        try:
            node_id = msgspec.json.decode(value, type=LeaseHolder).node_id
        except msgspec.DecodeError:
            node_id = "unknown"
        if node_id != self._node_id:
            raise ConfigurationError(
                f"GOSSIP_REDIS_PREFIX={self._prefix!r} is in use by node {node_id!r}:"
                " set another one, or, for a worker of that node, its GOSSIP_DATA_DIR"
            )


def _key(prefix: str, name: str) -> str:
    """Return the key with the hash tag that keeps all of them on one shard, as a script needs."""
    return f"{{{prefix}}}:{name}"


async def worker_address(redis: Redis, prefix: str) -> bytes | None:
    """Return what the active worker published with its last renewal, for a term.

    Raises `RedisUnavailable`.
    """
    async with redis_timeout():
        # Our clients decode nothing.
        return cast("bytes | None", await redis.get(_key(prefix, "place")))


async def is_vacant(redis: Redis, prefix: str) -> bool:
    """Whether the lease has expired or is lost, but was not released. Raises `RedisUnavailable`."""
    async with redis_timeout():
        return await redis.get(_key(prefix, "lease")) is None
