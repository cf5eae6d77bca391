"""Tests a node that starts with a wrong clock, as a machine may before it has synchronized time."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.network.ports import free_ports
from tests.support.nodes.faketime import LIBRARY, Clock
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import eventually

pytestmark = [
    pytest.mark.full,
    pytest.mark.skipif(LIBRARY is None, reason="needs the Debian package libfaketime"),
]


@pytest.fixture
def clock(tmp_path: Path) -> Clock:
    return Clock(tmp_path / "clock")


@pytest.fixture
def nodes(tmp_path: Path, clock: Clock) -> Iterator[list[NodeProcess]]:
    """Provide two nodes. The first uses the fake `clock`, and the second uses the real time."""
    ports = free_ports(2)
    first = {"GOSSIP_BOOTSTRAP_PEERS": f"ws://localhost:{ports[0]}/ws"}
    made = [
        NodeProcess(ports[0], tmp_path / "first", settings=clock.settings),
        NodeProcess(ports[1], tmp_path / "second", settings=first),
    ]
    yield made
    for node in made:
        node.kill()


def test_later_write_wins_over_earlier_write_from_node_with_fast_clock(
    nodes: list[NodeProcess], clock: Clock
) -> None:
    wrong, right = nodes
    clock.set("3d")
    for node in nodes:
        node.bring_up()
    for key in "k", "gone":
        wrong.client.set(key, "earlier")
    eventually(lambda: right.client.data() == {"k": "earlier", "gone": "earlier"})
    right.client.set("k", "later")
    assert right.client.delete("gone").status == 200
    for node in nodes:
        assert node.stop() == 0
    clock.set("0")
    # Restart the nodes one at a time, and check the data after each start. The second node starts
    # first, so it can only have the data from its own database.
    for node in reversed(nodes):
        node.bring_up()
        assert node.client.data() == {"k": "later"}
    eventually(lambda: list(right.client.statuses().values()) == ["active"])
    assert [reason.partition(":")[0] for reason in right.client.health()["reasons"]] == ["future"]


def test_node_with_fast_clock_does_not_release_lease_of_other_node(
    nodes: list[NodeProcess], clock: Clock
) -> None:
    wrong, right = nodes
    clock.set("3m")
    for node in nodes:
        node.bring_up()
    lease = json.dumps({"key": "leader", "value": 1, "ttl": 60, "ifVersion": 0}).encode()
    assert right.client.request("POST", "/gossip/data", lease).status == 201
    # Wait for a short-lived key to expire. By then, the node with the fast clock has had time to
    # check the lease for expiry too.
    wrong.client.request("POST", "/gossip/data", b'{"key": "short", "value": 1, "ttl": 2}')
    eventually(lambda: "value" not in right.client.state().get("short", {"value": 1}))
    assert wrong.client.read("leader").status == 404
    for node in nodes:
        assert node.client.request("POST", "/gossip/data", lease).status == 409
