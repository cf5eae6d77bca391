"""Tests the alert rules and the dashboard in docs/monitoring with Prometheus and real nodes."""

import json
from pathlib import Path

import httpx2
import pytest
from prometheus_client.parser import text_string_to_metric_families

from tests.integration.storage_faults import locked
from tests.support.network.ports import free_port
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.faketime import LIBRARY, Clock
from tests.support.nodes.multi_process_node import ScaledNode
from tests.support.nodes.node_process import NodeProcess, cpu_seconds, resident
from tests.support.servers.prometheus import RULES, Prometheus, prometheus
from tests.support.waiting import eventually

pytestmark = pytest.mark.full


def fires(server: Prometheus, alert: str, expected: str = "") -> None:
    """Wait until `alert` fires with a summary that contains `expected`."""
    eventually(lambda: alert in (firing := server.firing()) and expected in firing[alert])


def quiet(server: Prometheus) -> None:
    """Wait until no alert fires."""
    eventually(lambda: server.firing() == {})


def test_member_silent_alert_includes_member_name_and_clears_after_restart(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, 3)
    cluster.nodes[2].settings["GOSSIP_NODE_NAME"] = "node3"
    with cluster, prometheus([node.port for node in cluster.nodes[:2]]) as server:
        quiet(server)
        cluster.nodes[2].kill()
        fires(server, "GossipMemberSilent", "node3 has not responded since 20")
        assert server.firing().keys() == {"GossipMemberSilent"}
        cluster.nodes[2].start()
        quiet(server)


def test_alerts_fire_for_locked_database_and_for_killed_node(tmp_path: Path) -> None:
    with NodeProcess(free_port(), tmp_path / "node") as node, prometheus([node.port]) as server:
        quiet(server)
        with locked(node):
            node.client.post("key", 1)
            fires(
                server, "GossipStoreFailing", f"localhost:{node.port} cannot write to its database"
            )
        quiet(server)
        node.kill()
        fires(server, "GossipNodeDown")


@pytest.mark.skipif(LIBRARY is None, reason="needs the Debian package libfaketime")
def test_clock_alert_fires_when_clock_is_one_hour_off(tmp_path: Path) -> None:
    clock, cluster = Clock(tmp_path / "clock"), Cluster(tmp_path, 2)
    clock.set("1h")
    cluster.nodes[1].settings |= clock.settings
    with cluster, prometheus([cluster.nodes[1].port]) as server:
        fires(server, "GossipClockOff")


def test_standby_lost_alert_fires_when_standby_worker_is_killed(tmp_path: Path) -> None:
    with (
        ScaledNode(tmp_path / "scaled", web=1, workers=2) as scaled,
        prometheus([scaled.web[0].port]) as server,
    ):
        standby = next(worker for worker in scaled.workers if worker is not scaled.active)
        quiet(server)
        standby.kill()
        fires(server, "GossipStandbyLost")


def test_alerts_fire_for_unprotected_node_and_for_unreachable_bootstrap_peer(
    tmp_path: Path,
) -> None:
    settings = {
        "GOSSIP_PUBLIC_URL": "ws://node.example:3001/ws",
        "GOSSIP_ADMISSION": "off",
        "GOSSIP_READ_ACCESS": "open",
        "GOSSIP_BOOTSTRAP_PEERS": f"ws://localhost:{free_port()}/ws",
        "GOSSIP_FOUND_AFTER": "1000",
    }
    with (
        NodeProcess(free_port(), tmp_path / "node", settings=settings) as node,
        prometheus([node.port]) as server,
    ):
        fires(server, "GossipOpenToStrangers")
        fires(server, "GossipTrouble", "reports a health problem: bootstrap")


def test_dashboard_shows_memory_and_cpu_of_both_worker_and_web_process(tmp_path):
    panels = json.loads(RULES.with_name("dashboard.json").read_text())["panels"]
    memory, cpu = (
        [
            target["expr"].replace("$job", "gossipnode").replace("$__rate_interval", "10s")
            for panel in panels
            if panel["title"] == title
            for target in panel["targets"]
        ]
        for title in ("Memory", "CPU time")
    )
    with (
        ScaledNode(tmp_path / "scaled", web=1, workers=1) as scaled,
        prometheus([scaled.web[0].port]) as server,
    ):
        eventually(lambda: all(len(server.query(query)) == 1 for query in memory + cpu))
        assert [series["__name__"] for query in memory for series in server.query(query)] == [
            "gossip_worker_resident_memory_bytes",
            "process_resident_memory_bytes",
        ]
        assert "gossip_worker_cpu_seconds_total" in cpu[0]


@pytest.mark.skipif(not Path("/proc/self").exists(), reason="needs /proc")
def test_web_process_reports_memory_and_cpu_time_of_worker(tmp_path):
    with ScaledNode(tmp_path / "scaled", web=1, workers=1) as scaled:
        [web], worker = scaled.web, scaled.active
        url = f"http://localhost:{web.port}/metrics"
        families = text_string_to_metric_families(httpx2.get(url, trust_env=False).text)
        found = {sample.name: sample.value for family in families for sample in family.samples}
        assert found["gossip_worker_resident_memory_bytes"] == pytest.approx(
            resident(worker.pid), rel=0.05
        )
        # The CPU time that the worker used to import Django isn't counted.
        assert 0 < found["gossip_worker_cpu_seconds_total"] < cpu_seconds(worker.pid) - 0.1
