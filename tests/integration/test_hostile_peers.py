"""Hostile frames, peers and clients raise counters of a real node and have no other effect.

After each test the node still works, its memory has grown by less than a bound, and it has no more
descriptors than before. The tests of the core have more frames.
"""

import socket
import time
from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from tests.support.client import dialed, frame
from tests.support.cluster import Cluster
from tests.support.nowhere import CLOSED
from tests.support.process import NodeProcess
from tests.support.serving import SERVERS
from tests.support.waiting import eventually

MEMORY = 20_000_000
"""Bytes by which the node's memory may grow in one test."""
SENDER = "test-peer"

BAD_FRAMES: dict[str, tuple[str | bytes, str]] = {
    "malformed": ("{", "json"),
    "not UTF-8": (b'{"type":"\xff"}', "json"),
    "5 MB": ("x" * 5_000_000, "size"),
    # This kills a legacy node, and with its ttl a whole cluster of them.
    "deep value": (
        frame("gossip", {"key": "hostile", "value": "DEEP", "version": 5}, SENDER, ttl=5).replace(
            '"DEEP"', "[" * 100_000 + "]" * 100_000
        ),
        # Python 3.14 has the stack to read it, so another check refuses it there.
        "entry depth value-size",
    ),
}


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A node under each server. One gets the bad input, and the other must notice nothing."""
    cluster = Cluster(tmp_path_factory.mktemp("hostile"), len(SERVERS))
    for node, launch in zip(cluster, SERVERS, strict=True):
        node.launch = launch
    with cluster:
        # The first write creates what stays open, such as connections to the database.
        for node in cluster:
            node.client.set(f"first/{node.port}", 1)
        cluster.wait_equal()
        yield cluster


@pytest.fixture(params=SERVERS)
def victim(pair: Cluster, request: pytest.FixtureRequest) -> Iterator[NodeProcess]:
    """The node to attack. After each test it must be as before, and share writes."""
    node, other = sorted(pair, key=lambda each: each.launch is not request.param)
    memory, descriptors = node.resident(), node.descriptors()
    yield node
    assert node.is_running
    # Peers that joined are suspected once they are gone, and their links are closed.
    eventually(lambda: node.client.stats()["links"] == 1)
    eventually(lambda: node.descriptors() <= descriptors)
    version = node.client.set("honest", 1)
    eventually(lambda: other.client.state().get("honest", {}).get("version") == version)
    assert other.client.statuses()[node.client.node_id()] == "active"
    assert [each.client.read("hostile").status for each in pair] == [404, 404]
    assert node.resident() - memory < MEMORY


@pytest.mark.parametrize("name", BAD_FRAMES)
def test_a_node_counts_and_drops_an_invalid_frame(victim: NodeProcess, name: str) -> None:
    message, reason = BAD_FRAMES[name]
    refused = _refused(victim, reason)
    with dialed(victim.port, SENDER) as peer:
        peer.send_raw(message)
        eventually(lambda: _refused(victim, reason) == refused + 1)


# Many connections


def test_a_node_serves_others_beside_500_unfinished_requests(victim: NodeProcess) -> None:
    halves = [
        b"",  # an idle connection
        b"GET /gossip/hea",
        b"POST /gossip/data HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100000\r\n\r\n"
        + b"x" * 999,
        b"GET /ws HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\n",
        b"PUT /gossip/data/k HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\nff\r\n{",
    ]
    with ExitStack() as held:
        for number in range(500):
            client = held.enter_context(socket.create_connection(("127.0.0.1", victim.port)))
            client.sendall(halves[number % len(halves)])
        assert victim.client.set("crowded", 1) > 0


@pytest.mark.full
def test_a_node_serves_100_peers_that_join_at_once(victim: NodeProcess) -> None:
    with ExitStack() as held:
        for number in range(100):
            # The node sends each peer all others: reading that would take a minute in Python.
            peer = held.enter_context(dialed(victim.port, f"crowd-{number}", reads=False))
            peer.join()
        eventually(lambda: victim.client.stats()["links"] >= 101)
        assert victim.client.set("crowded", 1) > 0


# The last test, because the node dials some of these names for minutes, two a second


def test_a_node_lists_none_of_10_000_claimed_peers_and_dials_few(victim: NodeProcess) -> None:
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
    # The limit on dials: a burst of 20, then two a second.
    assert after["dials"] - before["dials"] <= 20 + 2 * (time.monotonic() - began) + 1


def _refused(node: NodeProcess, reasons: str) -> int:
    counts = node.client.stats()["refused"]
    return sum(counts.get(reason, 0) for reason in reasons.split())


def _dialed_since(node: NodeProcess, before: int) -> dict[str, dict[str, int]]:
    stats = node.client.stats()
    assert stats["dials"] > before
    return stats
