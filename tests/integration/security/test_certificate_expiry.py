"""A real node reports a client certificate that is about to expire."""

from pathlib import Path

import pytest

from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess
from tests.support.servers.certificate import certified
from tests.support.waiting import eventually

pytestmark = pytest.mark.quick


@pytest.mark.slow
def test_expiring_client_certificate_appears_in_health_and_node_stays_ready(
    tmp_path: Path,
) -> None:
    settings = {"GOSSIP_CLIENT_CERT_FILE": str(certified("client", tmp_path, age=100))}
    with NodeProcess(free_port(), tmp_path / "n", settings=settings) as process:
        eventually(lambda: "certificate: GOSSIP_CLIENT" in str(process.client.health()["reasons"]))
        process.wait_ready()
