"""Compares `GossipCache` with Django's Redis cache, in an ASGI site that runs its own node."""

import statistics
import tempfile
from pathlib import Path

from tests.benchmarks.case import Case, Figure, Unit, Values
from tests.support.network.ports import free_port
from tests.support.servers.redis_server import valkey
from tests.support.sites.cache_site.process import Site

ROUNDS = 9
CALLS = 2_000


def cache_calls() -> Values:
    """Time cache hits and writes, alternating between the two backends."""
    with valkey() as redis, tempfile.TemporaryDirectory() as directory:
        settings = {"SITE_REDIS": redis.tcp_url}
        with Site(free_port(), Path(directory) / "site", settings=settings) as site:
            rounds = [_round(site) for _ in range(ROUNDS)]
    return {name: statistics.median(each[name] for each in rounds) for name in CASE.figures}


def _round(site: Site) -> Values:
    return {
        f"{alias}_{call}": seconds
        for alias in ("gossip", "redis")
        for call, seconds in site.client.get(f"/timed/{alias}/{CALLS}").json.items()
    }


_GETS = f"Mean of {CALLS:,} `get()` calls per request."
_SETS = f"Mean of {CALLS // 20} `set()` calls per request."
CASE = Case(
    "Django's cache API under ASGI",
    "This benchmark compares gossipnode's cache backend, `GossipCache`,"
    " with Django's `RedisCache`. A synchronous view reads and writes one small value. The view"
    " runs under uvicorn, in the same process as the node. `RedisCache` has its default"
    " settings, and connects over TCP to Valkey (a Redis-compatible server) on 127.0.0.1."
    " Requests to the view alternate between the two backends, and each result is the median of"
    f" {ROUNDS} requests.",
    cache_calls,
    {
        "gossip_get": Figure("Cache hit with `GossipCache`", Unit.MICROSECONDS, _GETS),
        "redis_get": Figure("Cache hit with `RedisCache`", Unit.MICROSECONDS, _GETS),
        "gossip_set": Figure(
            "Write with `GossipCache`, which waits for the disk", Unit.MICROSECONDS, _SETS
        ),
        "redis_set": Figure(
            "Write with `RedisCache`, which doesn't wait for the disk", Unit.MICROSECONDS, _SETS
        ),
    },
)
