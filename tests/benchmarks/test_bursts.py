"""A flood of messages slows down its sender, without losing messages or closing connections."""

import asyncio
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.benchmarks.bursts import Heard, flood
from tests.support.nodes.cluster import Cluster
from tests.support.waiting import eventually

pytestmark = pytest.mark.full

MEMORY = 64 * 1_048_576


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    # Probe less often, so that the paused node isn't suspected. A busy machine may need several
    # seconds to fill the socket buffers that lead to that node.
    settings = {"GOSSIP_PROBE_INTERVAL": "4000"}
    cluster = Cluster(tmp_path_factory.mktemp("flood"), 2, settings=settings)
    # Let only one node connect to the other. Otherwise, a duplicate connection might be closed
    # during a test, which would count as a failure.
    del cluster.nodes[1].settings["GOSSIP_BOOTSTRAP_PEERS"]
    with cluster:
        yield cluster


def troubles(cluster: Cluster) -> list[tuple[int, int, int]]:
    all_stats = (client.stats() for client in cluster.clients)
    return [(each["linksClosed"], each["probesFailed"], each["refutations"]) for each in all_stats]


@pytest.mark.parametrize(("count", "size"), [(20_000, 1_000), (200, 100_000)])
def test_message_flood_blocks_while_receiver_is_paused_and_loses_nothing(
    cluster: Cluster, count: int, size: int
) -> None:
    sender, receiver = cluster
    before, memory = troubles(cluster), sender.resident()

    def resume_once_the_sender_waits() -> int:
        try:
            eventually(lambda: b"gossip_sends_waiting 1" in sender.client.get("/metrics").body)
            return sender.resident()
        finally:
            receiver.resume()

    with ThreadPoolExecutor(1) as thread:
        waiting = []

        def pause() -> None:
            receiver.pause()
            waiting.append(thread.submit(resume_once_the_sender_waits))

        outcome = asyncio.run(flood(sender.port, [receiver.port], count, size=size, begun=pause))
    assert waiting[0].result() - memory < MEMORY
    assert outcome.heard == [Heard(list(range(count)))]
    assert troubles(cluster) == before
