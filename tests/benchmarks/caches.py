"""`GossipCache` beside Django's Redis cache on loopback, in a view of a site with a node."""

import statistics
import tempfile
from pathlib import Path

from tests.benchmarks.case import Case, Figure, Unit, Values
from tests.cache.site.process import Site
from tests.support.ports import free_port
from tests.support.valkey import valkey

ROUNDS = 9
CALLS = 2_000


def cache_calls() -> Values:
    """The time of a hit and of a write; the two caches take turns."""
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


_GETS = f"mean of {CALLS:,} hits"
_SETS = f"mean of {CALLS // 20} calls"
CASE = Case(
    "Django's cache, in a view of the node's process",
    "A synchronous view under uvicorn uses one small value. Django's Redis cache has its defaults,"
    f" and a Valkey on 127.0.0.1 by TCP. Medians of {ROUNDS} requests, to the two caches in turn.",
    cache_calls,
    {
        "gossip_get": Figure("`get` of `GossipCache`", Unit.MICROSECONDS, _GETS),
        "redis_get": Figure("`get` of Redis", Unit.MICROSECONDS, "likewise"),
        "gossip_set": Figure("`set` of `GossipCache`, durable", Unit.MICROSECONDS, _SETS),
        "redis_set": Figure("`set` of Redis, not durable", Unit.MICROSECONDS, "likewise"),
    },
)
