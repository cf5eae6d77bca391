"""Hostile frames, peers and clients must only increase a real node's counters.

After each test, the node must still work, its memory growth must be below `MEMORY`, and it must
have no more file descriptors than before. tests/gossip/core covers more kinds of invalid frames.
"""

import socket
import time
from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from tests.support.clients.node_client import dialed, frame
from tests.support.network.closed_port import CLOSED
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.node_process import SERVERS, NodeProcess
from tests.support.waiting import eventually

MEMORY = 20_000_000
"""Bytes by which the node's memory may grow in one test."""
SENDER = "test-peer"

BAD_FRAMES: dict[str, tuple[str | bytes, str]] = {
    "malformed": ("{", "json"),
    "not UTF-8": (b'{"type":"\xff"}', "json"),
    "5 MB": ("x" * 5_000_000, "size"),
    # This frame crashes a legacy node. Its `ttl` lets it spread and crash a whole legacy cluster.
    "deep value": (
        frame("gossip", {"key": "hostile", "value": "DEEP", "version": 5}, SENDER, ttl=5).replace(
            '"DEEP"', "[" * 100_000 + "]" * 100_000
        ),
        # Any of these reasons is accepted. Python 3.14 has enough stack to parse the value, so a
        # different check rejects it there.
        "entry depth value-size",
    ),
}


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """One node for each server. One receives the bad input, and the other must be unaffected."""
    cluster = Cluster(tmp_path_factory.mktemp("hostile"), len(SERVERS))
    for node, launch in zip(cluster, SERVERS, strict=True):
        node.launch = launch
    with cluster:
        # Write once before measuring, because the first write opens long-lived resources such as
        # database connections.
        for node in cluster:
            node.client.set(f"first/{node.port}", 1)
        cluster.wait_equal()
        yield cluster


@pytest.fixture(params=SERVERS)
def victim(pair: Cluster, request: pytest.FixtureRequest) -> Iterator[NodeProcess]:
    """Yield the node to attack, and afterwards check that it still replicates and has no leaks."""
    node, other = sorted(pair, key=lambda each: each.launch is not request.param)
    memory, descriptors = node.resident(), node.descriptors()
    yield node
    assert node.is_running
    # Wait until the node has closed the connections of the test's peers, so that only the
    # connection to the other node remains.
    eventually(lambda: node.client.stats()["links"] == 1)
    eventually(lambda: node.descriptors() <= descriptors)
    version = node.client.set("honest", 1)
    eventually(lambda: other.client.state().get("honest", {}).get("version") == version)
    assert other.client.statuses()[node.client.node_id()] == "active"
    assert [each.client.read("hostile").status for each in pair] == [404, 404]
    assert node.resident() - memory < MEMORY


@pytest.mark.parametrize("name", BAD_FRAMES)
def test_node_counts_and_drops_invalid_frame(victim: NodeProcess, name: str) -> None:
    message, reason = BAD_FRAMES[name]
    refused = _refused(victim, reason)
    with dialed(victim.port, SENDER) as peer:
        peer.send_raw(message)
        eventually(lambda: _refused(victim, reason) == refused + 1)


# Tests with many connections


def test_node_accepts_writes_during_500_unfinished_requests(victim: NodeProcess) -> None:
    halves = [
        b"",  # an idle connection
        b"GET /gossip/hea",
        b"POST /gossip/data HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100000\r\n\r\n"
        + b"x" * 999,
        b"GET /ws HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\n",
        b"PUT /gossip/data/k HTTP/1.1\r\nHost: [::1]\r\nTransfer-Encoding: chunked\r\n\r\nff\r\n{",
    ]
    with ExitStack() as held:
        for number in range(500):
            client = held.enter_context(socket.create_connection(("127.0.0.1", victim.port)))
            client.sendall(halves[number % len(halves)])
        assert victim.client.set("crowded", 1) > 0


@pytest.mark.full
def test_node_accepts_writes_while_100_peers_join(victim: NodeProcess) -> None:
    with ExitStack() as held:
        for number in range(100):
            # Don't read from the connections. The node sends each peer the records of all the
            # others, and reading them would take a minute in Python.
            peer = held.enter_context(dialed(victim.port, f"crowd-{number}", reads=False))
            peer.join()
        eventually(lambda: victim.client.stats()["links"] >= 101)
        assert victim.client.set("crowded", 1) > 0


# Keep this test last. The node keeps trying some of these addresses for minutes, two per second.


def test_10_000_fake_peers_are_not_listed_and_connections_are_rate_limited(
    victim: NodeProcess,
) -> None:
    names = [
        {"id": f"ghost-{number}", "gossipEndpoint": f"ws://127.0.0.1:{CLOSED}/{number}/ws"}
        for number in range(10_000)
    ]
    before = victim.client.stats()
    began = time.monotonic()
    with dialed(victim.port) as peer:
        peer.send("join", {"type": "peer_discovery", "peers": names})
        after = eventually(lambda: _dialed_since(victim, before["dials"]))
    assert not any(node_id.startswith("ghost") for node_id in victim.client.statuses())
    assert after["refused"]["peer-record"] - before["refused"].get("peer-record", 0) > 0
    # Connection attempts are rate-limited to a burst of 20, and then two per second.
    assert after["dials"] - before["dials"] <= 20 + 2 * (time.monotonic() - began) + 1


def _refused(node: NodeProcess, reasons: str) -> int:
    counts = node.client.stats()["refused"]
    return sum(counts.get(reason, 0) for reason in reasons.split())


def _dialed_since(node: NodeProcess, before: int) -> dict[str, dict[str, int]]:
    stats = node.client.stats()
    assert stats["dials"] > before
    return stats
