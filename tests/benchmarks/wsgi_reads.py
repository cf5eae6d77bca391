"""Compares `GossipCache` with Django's Redis cache in a Gunicorn worker.

The node runs in a separate `rungossip` process.
"""

import statistics
import sys
import tempfile
from contextlib import suppress
from pathlib import Path

from tests.benchmarks.case import Case, Figure, Unit, Values
from tests.support.network.ports import free_ports
from tests.support.nodes.node_process import NodeProcess
from tests.support.servers.redis_server import valkey
from tests.support.sites.cache_site.process import Site
from tests.support.waiting import eventually

ROUNDS = 9
CALLS = 2_000


class _Gunicorn(Site):
    """Runs the site in one synchronous Gunicorn worker. The node's own routes aren't used."""

    def command(self) -> list[str]:
        options = ["-b", f"127.0.0.1:{self.port}", "--no-control-socket", "--timeout", "120"]
        return [sys.executable, "-m", "gunicorn", *options, _APPLICATION]

    def wait_ready(self, within: float = 60.0) -> None:
        def serves() -> bool:
            with suppress(OSError):
                return self.client.get("/timed/gossip/1").status == 200
            return False

        eventually(serves, within=within)

    def kill(self) -> None:
        """Stop Gunicorn gracefully, because killing the master would leave its worker running."""
        self.stop(30)


class _Node(Site):
    def command(self) -> list[str]:
        return [sys.executable, "-m", "django", "rungossip"]


def wsgi_reads() -> Values:
    """Time cache hits and misses, alternating between the two backends."""
    with valkey() as redis, tempfile.TemporaryDirectory() as directory:
        ours, theirs = free_ports(2)
        data_dir = Path(directory, "node")
        settings = {"SITE_REDIS": redis.tcp_url, "GOSSIP_DATA_DIR": str(data_dir)}
        with (
            _Node(ours, data_dir),
            _Gunicorn(theirs, Path(directory, "site"), settings=settings) as site,
        ):
            rounds = [_round(site) for _ in range(ROUNDS)]
    return {name: statistics.median(each[name] for each in rounds) for name in CASE.figures}


def _round(site: NodeProcess) -> Values:
    return {
        f"{alias}_{call}": seconds
        for alias in ("gossip", "redis")
        for call, seconds in site.client.get(f"/timed/{alias}/{CALLS}").json.items()
    }


_APPLICATION = "django.core.wsgi:get_wsgi_application()"
_HITS = f"Mean of {CALLS:,} `get()` calls per request, starting right after a write."
_MISSES = f"Mean of {CALLS:,} `get()` calls per request."
CASE = Case(
    "Django's cache API under WSGI",
    "This benchmark uses the same view and backends as the ASGI benchmark. Here, the view runs"
    " in a Gunicorn worker, and the node runs in a separate `rungossip` process. Each result is"
    f" the median of {ROUNDS} requests.",
    wsgi_reads,
    {
        "gossip_get": Figure("Cache hit with `GossipCache`", Unit.MICROSECONDS, _HITS),
        "redis_get": Figure("Cache hit with `RedisCache`", Unit.MICROSECONDS, _HITS),
        "gossip_miss": Figure("Cache miss with `GossipCache`", Unit.MICROSECONDS, _MISSES),
        "redis_miss": Figure("Cache miss with `RedisCache`", Unit.MICROSECONDS, _MISSES),
    },
)
