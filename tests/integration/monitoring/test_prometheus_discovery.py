"""A real Prometheus, configured as in the manual, discovers and scrapes all nodes."""

from pathlib import Path

import pytest

from tests.support.clients.api_tokens import table
from tests.support.clients.node_client import Client
from tests.support.docs.manual import code_blocks, text_of
from tests.support.nodes.cluster import Cluster, with_key
from tests.support.servers.prometheus import configured
from tests.support.waiting import eventually

pytestmark = pytest.mark.full

TOKEN = "prometheus"


def as_in_the_manual(port: int, token_file: Path) -> str:
    blocks = code_blocks(text_of("docs/operating/monitor.md"), "yaml")
    [block] = [each for each in blocks if "http_sd_configs" in each]
    block = block.replace("node1.example:3001", f"localhost:{port}")
    block = block.replace("/etc/prometheus/gossipnode.token", str(token_file))
    return block.replace("30s", "1s").replace("10s", "1s")


def test_prometheus_discovers_all_nodes_and_keeps_dead_node_as_target(tmp_path: Path) -> None:
    (token_file := tmp_path / "gossipnode.token").write_text(TOKEN)
    (tokens := tmp_path / "tokens.toml").write_text(table(TOKEN, ""))
    settings = with_key(tmp_path) | {"GOSSIP_TOKENS_FILE": str(tokens), "GOSSIP_HTTP_ACCESS": "api"}
    cluster = Cluster(tmp_path, 3, settings=settings)
    first, below_a_path, dying = cluster.nodes
    below_a_path.settings["PUBLIC_URL"] = f"http://localhost:{below_a_path.port}/nodes/two"
    for node, zone in zip(cluster, "abc", strict=True):
        node.settings["GOSSIP_TAGS"] = f"zone={zone},app.kind=signer"
        node.client.token = TOKEN
    with cluster, configured(as_in_the_manual(first.port, token_file)) as server:

        def zones(expression: str) -> set[str]:
            return {labels["zone"] for labels in server.query(expression)}

        eventually(lambda: zones("gossip_ready == 1") == set("abc"))
        dying.kill()
        eventually(lambda: zones("up == 0") == {"c"})
        targets = first.client.get("/gossip/peers?format=prometheus").json
        assert len(targets) == len(cluster)
        for path in "/metrics", "/gossip/peers?format=prometheus":
            assert Client(first.port).get(path).status == 401
