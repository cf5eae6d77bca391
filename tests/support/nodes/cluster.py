"""Starts several node processes as one cluster."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Self

from gossip.conf.cluster_key import new_key, write_key
from tests.support.clients.node_client import Client
from tests.support.network.ports import free_ports
from tests.support.nodes.node_process import Launch, NodeProcess, Startable
from tests.support.waiting import DEADLINE, eventually

MESH = 16
"""A node with at most this many peers is expected to have a link to each of them."""


class Cluster(Startable):
    """Nodes on free ports, each with its own directory and the others as bootstrap peers."""

    def __init__(
        self,
        directory: Path,
        size: int,
        *,
        launch: Launch = Launch.RUNGOSSIP,
        settings: Mapping[str, str] | None = None,
    ) -> None:
        ports = free_ports(size)
        # Give every node the same list, as operators usually do. Each node skips its own address.
        peers = {"GOSSIP_BOOTSTRAP_PEERS": ",".join(f"ws://localhost:{port}/ws" for port in ports)}
        self.nodes = [
            NodeProcess(
                port,
                directory / f"node-{port}",
                launch=launch,
                settings={**peers, **(settings or {})},
            )
            for port in ports
        ]

    @classmethod
    def of(cls, nodes: Iterable[NodeProcess]) -> Self:
        """A cluster of existing nodes; the caller sets their bootstrap peers."""
        cluster = cls.__new__(cls)
        cluster.nodes = list(nodes)
        return cluster

    def bring_up(self) -> None:
        """Start all nodes, and wait until they have formed a cluster."""
        for node in self.nodes:
            node.start()
        self.wait_whole()

    def __iter__(self) -> Iterator[NodeProcess]:
        return iter(self.nodes)

    def __len__(self) -> int:
        return len(self.nodes)

    @property
    def clients(self) -> list[Client]:
        """One HTTP client for each node."""
        return [node.client for node in self.nodes]

    def kill(self) -> None:
        """Kill all nodes."""
        for node in self.nodes:
            node.kill()

    def revive(self) -> None:
        """Restart any stopped nodes, and wait until the cluster has formed again."""
        for node in self.nodes:
            if not node.is_running:
                node.start()
        # Wait longer than usual, because a fake peer from an earlier test may stay listed as
        # suspected for a minute.
        self.wait_whole()

    def wait_whole(self, within: float | None = None) -> None:
        """Wait until every node lists every other as active.

        In a small cluster, also wait until each node has exactly one link to every other.
        """
        # Scale the timeout with the cluster's size, because a slow machine starts only a few nodes
        # per second.
        within = within or DEADLINE + 3.0 * len(self.nodes)
        for node in self.nodes:
            node.wait_ready(within)
        for client in self.clients:
            eventually(partial(self._sees_all, client), within=within)

    def wait_equal(self, within: float = DEADLINE) -> dict[str, Any]:
        """Wait until all nodes have the same versions and values; return the state."""
        return wait_for_equal_states(self.clients, within)

    def _sees_all(self, client: Client) -> bool:
        stats = client.stats()
        others = len(self.nodes) - 1
        seen = (stats["totalPeers"], stats["activePeers"])
        assert seen == (others, others), f"port {client.port}: {stats}"
        if others <= MESH:
            assert stats["links"] == others, f"port {client.port}: {stats}"
        return True


def comparable(state: dict[str, Any]) -> dict[str, Any]:
    """A state without its time stamps, which may differ between nodes."""
    return {
        key: {name: value for name, value in entry.items() if name != "timestamp"}
        for key, entry in state.items()
    }


def with_key(directory: Path) -> dict[str, str]:
    """Write a new cluster key to a file in this directory, and return the setting for it."""
    (file := directory / "cluster.keys").touch(0o600)
    file.write_text(write_key(new_key()))
    return {"GOSSIP_CLUSTER_KEYS_FILE": str(file)}


def wait_for_equal_states(clients: Sequence[Client], within: float = DEADLINE) -> dict[str, Any]:
    def equal() -> dict[str, Any]:
        first, *rest = (comparable(client.state()) for client in clients)
        for other in rest:
            assert other == first
        return first

    return eventually(equal, within=within)
