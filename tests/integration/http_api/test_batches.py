"""Tests batches that another process writes to a real node: replication, watches and crashes."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.nodes.cluster import Cluster
from tests.support.waiting import eventually

PROGRAM = """
import asyncio, itertools
import django
django.setup()
from gossip import services

def writes(prefix, value):
    return [services.Write(f"{prefix}/{number:03}", value) for number in range(1000)]
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    nodes = Cluster(tmp_path_factory.mktemp("batches"), 2)
    # Let only one node connect to the other. Otherwise, a duplicate connection could open and close
    # during a test that counts closed connections.
    del nodes.nodes[0].settings["GOSSIP_BOOTSTRAP_PEERS"]
    with nodes:
        yield nodes


@pytest.mark.full
def test_large_batches_reach_peer_and_watchers_without_disconnect(cluster: Cluster) -> None:
    here, there = cluster
    watching = """
async def main():
    async with services.watch(prefix="full/") as changes:
        await services.aset("watching", 1)
        keys = set()
        async for change in changes:
            keys.add(change.subject)
            if len(keys) == 6000:
                return
asyncio.run(main())
"""
    writing = """
async def main():
    await asyncio.gather(*(services.abatch(writes(f"full/{n}", "x" * 1030)) for n in range(6)))
asyncio.run(main())
"""
    closed = [node.client.stats()["linksClosed"] for node in cluster]
    with ThreadPoolExecutor(2) as threads:
        watchers = []
        for node in cluster:
            program = watching.replace('"watching"', f'"watching/{node.port}"')
            watchers.append(threads.submit(node.run, PROGRAM + program))
        eventually(lambda: len(here.client.data("watching/")) == 2)
        here.run(PROGRAM + writing)
        for watcher in watchers:
            watcher.result()
    assert len(there.client.data("full/5/")) == 1_000
    assert [node.client.stats()["linksClosed"] for node in cluster] == closed


def test_batches_are_atomic_and_durable_when_node_is_killed(cluster: Cluster) -> None:
    node, peer = cluster
    # Kill the peer, so that it can't restore writes that are missing from the node's own disk.
    peer.kill()
    writing = """
for turn in itertools.count(1):
    try:
        services.batch(writes("turn", turn))
    except services.GossipError:
        break
print(turn - 1)
"""
    with ThreadPoolExecutor(1) as thread:
        writer = thread.submit(node.run, PROGRAM + writing)
        eventually(lambda: node.client.data("turn/000").get("turn/000", 0) > 2)
        node.kill()
        acknowledged = int(writer.result()[-1])
    node.bring_up()
    values = list(node.client.data("turn/").values())
    assert values == [values[0]] * 1_000
    assert acknowledged <= values[0] <= acknowledged + 1
