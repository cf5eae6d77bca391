"""A node starts with its clock days off, as a machine may before it knows the time."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.clock import LIBRARY, Clock
from tests.support.ports import free_ports
from tests.support.process import NodeProcess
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
    """Two nodes, the first with this clock and the second with the right one."""
    ports = free_ports(2)
    first = {"GOSSIP_BOOTSTRAP_PEERS": f"ws://localhost:{ports[0]}/ws"}
    made = [
        NodeProcess(ports[0], tmp_path / "first", settings=clock.settings),
        NodeProcess(ports[1], tmp_path / "second", settings=first),
    ]
    yield made
    for node in made:
        node.kill()


def test_a_write_outlives_one_of_a_fast_clock_that_it_follows(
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
    # Each starts alone first, and shows what its own store has kept.
    for node in reversed(nodes):
        node.bring_up()
        assert node.client.data() == {"k": "later"}
    eventually(lambda: list(right.client.statuses().values()) == ["active"])
    assert [reason.partition(":")[0] for reason in right.client.health()["reasons"]] == ["future"]


def test_a_fast_clock_ends_no_lease_at_another_node(nodes: list[NodeProcess], clock: Clock) -> None:
    wrong, right = nodes
    clock.set("3m")
    for node in nodes:
        node.bring_up()
    lease = json.dumps({"key": "leader", "value": 1, "ttl": 60, "ifVersion": 0}).encode()
    assert right.client.request("POST", "/gossip/data", lease).status == 201
    # Once this key has ended, the fast node has had time to judge the lease.
    wrong.client.request("POST", "/gossip/data", b'{"key": "short", "value": 1, "ttl": 2}')
    eventually(lambda: "value" not in right.client.state().get("short", {"value": 1}))
    assert wrong.client.read("leader").status == 404
    for node in nodes:
        assert node.client.request("POST", "/gossip/data", lease).status == 409
