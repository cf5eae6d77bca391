"""Recovery of a cluster after a partition into two halves."""

import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.benchmarks.case import Case, Figure, Unit, Values
from tests.support.clients.acknowledged_writes import Ledger
from tests.support.network.network_fault_proxy import Network
from tests.support.network.ports import free_ports
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.node_process import NodeProcess

NODES = 10
APART = 30
"""Seconds of the partition."""
ROUNDS = 60
"""The number of rounds. In each, both halves write their own key and one key that they share."""
PATIENCE = 120

Half = list[NodeProcess]


def halves() -> Values:
    """Partition the network, write at both halves, heal it, and check that no write is lost."""
    with _behind_proxies() as (nodes, network):
        both = nodes.nodes[: NODES // 2], nodes.nodes[NODES // 2 :]
        ledger = Ledger()
        apart = network.split(*both)
        _write(both, ledger)
        _assert_apart(*both)
        _assert_apart(*reversed(both))
        healed = time.perf_counter()
        apart.end()
        nodes.wait_whole(PATIENCE)
        state = nodes.wait_equal(PATIENCE)
        equal = time.perf_counter() - healed
        assert ledger.acknowledged == 4 * ROUNDS
        assert not (lost := ledger.lost(state)), lost
        return {"equal": equal}


@contextmanager
def _behind_proxies() -> Iterator[tuple[Cluster, Network]]:
    ports = free_ports(2 * NODES)
    public, own = ports[:NODES], ports[NODES:]
    urls = [f"ws://localhost:{port}/ws" for port in public]
    with tempfile.TemporaryDirectory() as directory:
        nodes = Cluster.of(NodeProcess(port, Path(directory, f"node-{port}")) for port in own)
        for node, url in zip(nodes, urls, strict=True):
            node.settings["GOSSIP_PUBLIC_URL"] = url
            node.settings["GOSSIP_BOOTSTRAP_PEERS"] = ",".join(urls)
        with Network(zip(public, own, strict=True)) as network, nodes:
            yield nodes, network


def _write(both: tuple[Half, Half], ledger: Ledger) -> None:
    """Write to the nodes of each half in turn, at even intervals throughout the partition."""
    began = time.monotonic()
    for number in range(ROUNDS):
        for half in both:
            client = half[number % len(half)].client
            ledger.write(client, f"half-{both.index(half)}/{number}", number)
            ledger.write(client, f"both/{number}", client.port)
        time.sleep(max(0.0, began + (number + 1) * APART / ROUNDS - time.monotonic()))


def _assert_apart(half: Half, other: Half) -> None:
    """Assert that this half lists only itself as active, and has no key of the other half."""
    ids = {node.client.node_id() for node in half}
    beyond = set(other[0].client.data("half-"))
    for node in half:
        own = node.client.node_id()
        statuses = node.client.statuses()
        active = {peer for peer, status in statuses.items() if status == "active"}
        assert active == ids - {own}, statuses
        assert not beyond & set(node.client.data("half-")), "the other half's keys are here"


CASE = Case(
    "Recovery from a network partition",
    f"Proxies split a cluster of {NODES} nodes into two halves, and drop all traffic between the"
    f" halves for {APART} s. During that time, the cluster accepts {4 * ROUNDS} writes. Half of"
    " these writes conflict, because both sides write the same keys.",
    halves,
    {
        "equal": Figure(
            "Recovering after the partition ends",
            Unit.SECONDS,
            "Time until every node lists all the others as active and all nodes have the same"
            " data. Measured once.",
        ),
    },
)
