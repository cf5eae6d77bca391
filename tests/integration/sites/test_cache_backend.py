"""The cache on real nodes, used from a site and from scripts, and verified over HTTP."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.clients.node_client import Client
from tests.support.network.ports import free_ports
from tests.support.nodes.cluster import with_key
from tests.support.nodes.node_process import NodeProcess
from tests.support.sites.cache_site.process import Site
from tests.support.waiting import eventually

pytestmark = [pytest.mark.quick, pytest.mark.slow]

PROGRAM = """
import asyncio
import django
django.setup()
from django.core.cache import caches
from gossip.cache import GossipCache
cache = GossipCache("", {"KEY_PREFIX": "shop"})
"""


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[NodeProcess, Site]]:
    directory = tmp_path_factory.mktemp("cache")
    first, second = free_ports(2)
    node = NodeProcess(first, directory / "node", settings=with_key(directory))
    settings = node.settings | {"GOSSIP_BOOTSTRAP_PEERS": node.url, "GOSSIP_API_TOKENS": "t" * 32}
    site = Site(second, directory / "site", settings=settings)
    site.client.token = "t" * 32
    with node, site:
        yield node, site


def data(node: NodeProcess, prefix: str) -> dict[str, object]:
    everything = node.client.get("/gossip/data").json["data"]
    return {key: node.client.read(key).json["data"] for key in everything if key.startswith(prefix)}


def test_cache_set_and_clear_replicate_to_other_node(nodes: tuple[NodeProcess, Site]) -> None:
    node, site = nodes
    node.client.set("shop/from-http", [1])
    uses = """
caches["gossip"].set("shop/dark", {"on": True})
print(cache.get("from-http"), asyncio.run(cache.aget_or_set("absent", None)))
"""
    assert node.run(PROGRAM + uses) == ["[1] None"]
    expected = {"shop/dark": {"on": True}, "shop/from-http": [1], "shop/absent": None}
    eventually(lambda: data(site, "shop/") == expected)
    node.run(PROGRAM + "cache.set_many(dict.fromkeys(range(1000), 1)); cache.clear()")
    eventually(lambda: site.client.get("/gossip/data").json["data"].keys().isdisjoint(expected))
    assert data(node, "shop/") == {}


def test_concurrent_incr_from_sync_and_async_views_loses_no_updates(
    nodes: tuple[NodeProcess, Site],
) -> None:
    node, site = nodes
    with ThreadPoolExecutor(8) as threads:
        paths = ["/count/visits", "/acount/visits"] * 20
        counts = threads.map(lambda path: Client(site.port).get(path).json["count"], paths)
        assert sorted(counts) == list(range(1, 41))
    eventually(lambda: data(node, "visits") == {"visits": 40})


@pytest.mark.full
def test_concurrent_incr_from_several_processes_loses_no_updates(
    nodes: tuple[NodeProcess, Site],
) -> None:
    node, _ = nodes
    counting = """
from gossip import services
cache = caches["gossip"]
cache.add("started", 0)
cache.add("count", 0, 600)
cache.incr("started")
from tests.support.waiting import eventually
eventually(lambda: cache.get("started") == 3)
ends = services.get("count").expires_at
print(*(cache.incr("count") for _ in range(100)), sep="\\n")
assert services.get("count").expires_at == ends
"""
    with ThreadPoolExecutor(3) as threads:
        printed = threads.map(node.run, [PROGRAM + counting] * 3)
        assert sorted(int(line) for lines in printed for line in lines) == list(range(1, 301))
