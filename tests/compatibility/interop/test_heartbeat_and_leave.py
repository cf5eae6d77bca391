"""Earlier releases relay a current node's member descriptor, and notice when that node leaves.

The descriptor includes the node's heartbeat interval, which the earlier releases must accept.
"""

from pathlib import Path

import pytest

from tests.support.network.ports import free_ports
from tests.support.nodes.earlier_releases import checkout, releases_since, run_from
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import eventually

pytestmark = pytest.mark.full

RELEASES = releases_since("0.1.0-format-2")


@pytest.mark.parametrize("release", RELEASES)
def test_earlier_release_relays_member_details_and_leave_between_upgraded_nodes(
    tmp_path: Path, release: str
) -> None:
    ports = free_ports(3)
    old = NodeProcess(ports[0], tmp_path / "old")
    # The checks of Django 6.1 open the database before the oldest releases have created it.
    old.data_dir.mkdir(mode=0o700, exist_ok=True)
    (old.data_dir / "gossip.sqlite3").touch()
    run_from(old, checkout(tmp_path / "code", release))
    # The two current nodes can't connect to each other, so the old node has to relay their
    # membership entries.
    settings = {
        "GOSSIP_BOOTSTRAP_PEERS": f"ws://localhost:{old.port}/ws",
        "GOSSIP_PUBLIC_URL": "none",
        "GOSSIP_HEARTBEAT_INTERVAL": "500",
    }
    staying, leaving = (
        NodeProcess(port, tmp_path / str(port), settings=dict(settings)) for port in ports[1:]
    )
    with old, staying, leaving:
        old_id, leaving_id = old.client.node_id(), leaving.client.node_id()

        def seen_as(status: str) -> bool:
            return all(each.client.statuses().get(leaving_id) == status for each in (old, staying))

        def heartbeats(node: NodeProcess, node_id: str) -> int:
            peers = node.client.get("/gossip/peers").json["peers"]
            return next(peer["heartbeatCount"] for peer in peers if peer["nodeId"] == node_id)

        eventually(lambda: seen_as("active"))
        eventually(lambda: heartbeats(old, leaving_id) >= 3 and heartbeats(leaving, old_id) >= 3)
        assert leaving.stop() == 0
        eventually(lambda: seen_as("inactive"))
        assert staying.client.statuses()[old_id] == "active"
