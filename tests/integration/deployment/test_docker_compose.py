"""Checks docker-compose.yml without a container engine, as text and with local processes."""

import re
from pathlib import Path
from typing import Any

import pytest
import yaml

from gossip.conf import load
from gossip.core.trust.admission_rules import Admission
from tests.integration.deployment.strangers import assert_cannot_join, assert_serves_only_probes
from tests.support import system
from tests.support.child_process import ROOT, clean_environment, run_command
from tests.support.clients.node_client import Client, dialed
from tests.support.clients.tls_client import TlsClient, dialed_by_tls
from tests.support.network.network_namespace import in_own_network, skip_without_own_network
from tests.support.nodes.cluster import with_key
from tests.support.nodes.multi_process_node import ScaledNode
from tests.support.nodes.node_process import Launch
from tests.support.servers.kubernetes import instruction
from tests.support.servers.nginx import nginx
from tests.support.servers.postgres import Postgres

SERVICES: dict[str, dict[str, Any]] = yaml.safe_load(
    (ROOT / "docs" / "deployment" / "docker-compose.yml").read_text()
)["services"]
SECRET = "a-secret-of-the-operator"
READ_TOKEN = "a-token-of-prometheus"


def environment(service: str, **dotenv: str) -> dict[str, str]:
    """Return a container's variables. Each variable that `.env` must define is set to `SECRET`."""

    def interpolated(text: str) -> str:
        required = re.sub(r"\$\{\w+:\?.*?\}", SECRET, text)
        return re.sub(r"\$\{(\w+):-(.*?)\}", lambda found: dotenv.get(*found.groups()), required)

    image = dict(each.split("=") for each in instruction("ENV").split())
    return image | {key: interpolated(it) for key, it in SERVICES[service]["environment"].items()}


def test_every_service_healthy_dependency_has_health_check() -> None:
    awaited = {
        other
        for each in SERVICES.values()
        for other, how in each.get("depends_on", {}).items()
        if how["condition"] == "service_healthy"
    }
    for name in awaited:
        # The Dockerfile has the health check of our own image.
        check = SERVICES[name].get("healthcheck", {})
        assert "test" in check or SERVICES[name]["image"] == "gossipnode"
        assert not check.get("disable")


@pytest.mark.parametrize("name", ["worker-1", "worker-2", "web-1", "web-2"])
def test_node_services_require_cluster_keys_from_mounted_directory(name: str) -> None:
    service = SERVICES[name]
    node = load(environment(name), Path("/app"))
    assert not node.warnings
    assert node.admission == Admission.REQUIRE
    assert node.cluster_keys_file is not None
    assert f"./keys:{node.cluster_keys_file.parent}:ro" in service["volumes"]
    assert "ports" not in service
    # `GOSSIP_HTTP_ACCESS` must not be `local`, which would reject every request from nginx, because
    # nginx runs in another container.
    assert (node.api_tokens, node.local_http) == ({SECRET}, False)


@pytest.mark.full
def test_services_serve_token_holders_and_prometheus_but_not_strangers(tmp_path: Path) -> None:
    skip_without_own_network()
    settings = environment("web-1", GOSSIP_READ_TOKENS=READ_TOKEN) | with_key(tmp_path)
    # These refer to a container's own ports and files, or to other containers.
    for name in "PORT", "GOSSIP_DATA_DIR", "GOSSIP_REDIS_URL", "DATABASE_URL":
        del settings[name]

    def run() -> None:
        node = ScaledNode(tmp_path / "node", web=2, workers=1, settings=settings)
        for process in *node.web, *node.workers:
            # The preloaded process that tests usually fork from is in another network namespace.
            process.launch, process.warm, process.migrates = Launch.RUNGOSSIP, False, True
        with node, nginx([process.port for process in node.web]) as proxy:
            TlsClient(proxy, SECRET).set("k", 1)
            assert_serves_only_probes(TlsClient(proxy).request)
            with dialed_by_tls(proxy, "/ws", "stranger") as peer:
                assert_cannot_join(peer)
            for name, process in zip(("web-1", "web-2"), node.web, strict=True):
                prometheus = Client(process.port)
                prometheus.token = READ_TOKEN
                metrics = prometheus.request("GET", "/metrics", Host=f"{name}:3001")
                assert b"gossip_ready 1.0" in metrics.body
                assert process.client.get("/metrics").status == 401
                assert_serves_only_probes(process.client.request)
                with dialed(process.port) as peer:
                    assert_cannot_join(peer)

    in_own_network(run)


@pytest.mark.full
def test_postgres_health_check_connects_over_tcp(postgres_server: Postgres) -> None:
    # While the PostgreSQL image initializes the database, its server listens only on a Unix socket,
    # so the health check must use TCP. The test server has no Unix socket, so a check that used one
    # would fail here.
    kind, program, *arguments = SERVICES["postgres"]["healthcheck"]["test"]
    assert (kind, program) == ("CMD", "pg_isready")
    found = system.program(program)
    run_command([found, *arguments], env=clean_environment(PGPORT=str(postgres_server.port)))
