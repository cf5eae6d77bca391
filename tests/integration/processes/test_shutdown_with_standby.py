"""A node with a standby worker sends `leave` when it stops, but not when it fails over."""

import pytest

from tests.support.network.ports import free_port
from tests.support.nodes.multi_process_node import ScaledNode
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import eventually

pytestmark = pytest.mark.full


@pytest.fixture
def peer(tmp_path):
    with NodeProcess(free_port(), tmp_path / "peer") as running:
        yield running


@pytest.fixture
def node(tmp_path, peer):
    settings = {"NODE_ID": "scaled", "GOSSIP_BOOTSTRAP_PEERS": peer.url}
    with ScaledNode(tmp_path / "node", web=1, workers=2, settings=settings) as running:
        eventually(lambda: peer.client.statuses() == {"scaled": "active"})
        eventually(lambda: "standby_found" in running.active.output.read_text())
        yield running


def standby_of(node):
    return next(worker for worker in node.workers if worker is not node.active)


def test_node_leaves_if_standby_stops_before_active_worker(node, peer):
    active = node.active
    assert standby_of(node).stop() == 0
    assert active.stop() == 0
    eventually(lambda: peer.client.statuses() == {"scaled": "inactive"})


def test_node_leaves_if_both_workers_are_stopped_at_once(node, peer):
    workers = [standby_of(node), node.active]
    for worker in workers:
        worker.signal_stop()
    assert [worker.wait_ended() for worker in workers] == [0, 0]
    eventually(lambda: peer.client.statuses() == {"scaled": "inactive"})


def test_node_does_not_leave_during_failover(node, peer):
    active = node.active
    assert active.stop() == 0
    node.wait_for_active(active)
    eventually(lambda: node.clients[0].post("after", 1).status == 201)
    eventually(lambda: peer.client.read("after").status == 200)
    assert "peer_left" not in peer.output.read_text()
