"""A node logs at startup whether its hop limit or suspicion timeout is fixed."""

from pathlib import Path

import pytest

from tests.support.network.ports import free_ports
from tests.support.nodes.node_process import NodeProcess


@pytest.mark.parametrize(("timeout", "lines"), [("auto", 0), ("30000", 1)])
def test_startup_logs_once_that_suspicion_timeout_is_fixed_instead_of_automatic(
    tmp_path: Path, timeout: str, lines: int
) -> None:
    settings = {"GOSSIP_SUSPICION_TIMEOUT": timeout, "GOSSIP_MAX_TTL": "5" if lines else "auto"}
    with NodeProcess(free_ports(1)[0], tmp_path / "node", settings=settings) as node:
        logged = [line for line in node.output.read_text().splitlines() if "fixed_limits" in line]
    assert len(logged) == lines
    assert all("GOSSIP_SUSPICION_TIMEOUT is 30000" in line for line in logged)
    assert all("seconds. GOSSIP_MAX_TTL is 5" in line for line in logged)
