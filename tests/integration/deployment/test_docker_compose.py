"""Checks of docker-compose.yml as text, because tests have no container engine."""

import re
from pathlib import Path
from typing import Any

import pytest
import yaml

from gossip.conf import load
from gossip.core.members.admission_rules import Admission
from tests.support import system
from tests.support.child_process import ROOT, clean_environment, run_command
from tests.support.servers.postgres import Postgres

SERVICES: dict[str, dict[str, Any]] = yaml.safe_load(
    (ROOT / "docs" / "deployment" / "docker-compose.yml").read_text()
)["services"]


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
    def interpolated(text: str) -> str:
        required = re.sub(r"\$\{\w+:\?.*?\}", "a-secret-of-the-operator", text)
        return re.sub(r"\$\{\w+:-(.*?)\}", r"\1", required)

    service = SERVICES[name]
    node = load({key: interpolated(it) for key, it in service["environment"].items()}, Path("/app"))
    [warning] = node.warnings
    assert node.admission == Admission.REQUIRE
    assert "GOSSIP_READ_ACCESS=token" in warning
    assert node.cluster_keys_file is not None
    assert f"./keys:{node.cluster_keys_file.parent}:ro" in service["volumes"]
    assert "ports" not in service
    # `GOSSIP_HTTP_ACCESS` must not be `local`, which would reject every request from nginx, because
    # nginx runs in another container.
    assert (node.api_tokens, node.local_http) == ({"a-secret-of-the-operator"}, False)


@pytest.mark.full
def test_postgres_health_check_connects_over_tcp(postgres_server: Postgres) -> None:
    # While the PostgreSQL image initializes the database, its server listens only on a Unix socket,
    # so the health check must use TCP. The test server has no Unix socket, so a check that used one
    # would fail here.
    kind, program, *arguments = SERVICES["postgres"]["healthcheck"]["test"]
    assert (kind, program) == ("CMD", "pg_isready")
    found = system.program(program)
    environment = clean_environment(PGPORT=str(postgres_server.port))
    run_command([found, *arguments], env=environment)
