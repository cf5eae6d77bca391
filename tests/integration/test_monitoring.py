"""The alert rules of docs/monitoring, with Prometheus and real nodes."""

from pathlib import Path

import pytest

from tests.integration.test_broken_store import locked
from tests.support.clock import LIBRARY, Clock
from tests.support.cluster import Cluster
from tests.support.ports import free_port
from tests.support.process import NodeProcess
from tests.support.prometheus import Prometheus, prometheus
from tests.support.scaled import ScaledNode
from tests.support.waiting import eventually

pytestmark = pytest.mark.full


def fires(server: Prometheus, alert: str, expected: str = "") -> None:
    """Wait until this alert fires with this text."""
    eventually(lambda: alert in (firing := server.firing()) and expected in firing[alert])


def quiet(server: Prometheus) -> None:
    """Wait until no alert fires."""
    eventually(lambda: server.firing() == {}, within=30)


def test_an_alert_names_a_silent_member_until_it_returns(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, 3)
    cluster.nodes[2].settings["GOSSIP_NODE_NAME"] = "node3"
    with cluster, prometheus([node.port for node in cluster.nodes[:2]]) as server:
        quiet(server)
        cluster.nodes[2].kill()
        fires(server, "GossipMemberSilent", "node3 has not answered since 20")
        assert server.firing().keys() == {"GossipMemberSilent"}
        cluster.nodes[2].start()
        quiet(server)


def test_alerts_fire_for_a_failing_store_and_for_a_dead_node(tmp_path: Path) -> None:
    with NodeProcess(free_port(), tmp_path / "node") as node, prometheus([node.port]) as server:
        quiet(server)
        with locked(node):
            node.client.post("key", 1)
            fires(server, "GossipStoreFailing", f"localhost:{node.port} cannot store anything")
        quiet(server)
        node.kill()
        fires(server, "GossipNodeDown")


@pytest.mark.skipif(LIBRARY is None, reason="needs the Debian package libfaketime")
def test_an_alert_fires_for_a_wrong_clock(tmp_path: Path) -> None:
    clock, cluster = Clock(tmp_path / "clock"), Cluster(tmp_path, 2)
    clock.set("1h")
    cluster.nodes[1].settings |= clock.settings
    with cluster, prometheus([cluster.nodes[1].port]) as server:
        fires(server, "GossipClockOff")


def test_an_alert_fires_when_the_standby_worker_dies(tmp_path: Path) -> None:
    with (
        ScaledNode(tmp_path / "scaled", web=1, workers=2) as scaled,
        prometheus([scaled.web[0].port]) as server,
    ):
        standby = next(worker for worker in scaled.workers if worker is not scaled.active)
        quiet(server)
        standby.kill()
        fires(server, "GossipStandbyLost")


def test_alerts_fire_for_an_open_node_and_for_an_unreachable_bootstrap_peer(tmp_path: Path) -> None:
    settings = {
        "GOSSIP_PUBLIC_URL": "ws://node.example:3001/ws",
        "GOSSIP_BOOTSTRAP_PEERS": f"ws://localhost:{free_port()}/ws",
        "GOSSIP_FOUND_AFTER": "1000",
    }
    with (
        NodeProcess(free_port(), tmp_path / "node", settings=settings) as node,
        prometheus([node.port]) as server,
    ):
        fires(server, "GossipOpenToStrangers")
        fires(server, "GossipTrouble", "reports trouble: bootstrap")
