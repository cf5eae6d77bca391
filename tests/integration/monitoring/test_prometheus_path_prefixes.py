"""Prometheus distinguishes nodes that are served under different path prefixes of one host."""

from pathlib import Path

import pytest

from tests.support.network.ports import free_port
from tests.support.nodes.cluster import Cluster, with_key
from tests.support.servers.nginx import nginx
from tests.support.servers.prometheus import configured
from tests.support.waiting import eventually

pytestmark = pytest.mark.full

TOKEN = "a-token-of-prometheus"
CONFIGURATION = """
global: {{scrape_interval: 1s, evaluation_interval: 1s}}
rule_files: [alerts.yml]
scrape_configs:
  - job_name: gossipnode
    authorization: {{credentials: {token}}}
    http_sd_configs:
      - url: "http://localhost:{port}/node0/gossip/peers?format=prometheus"
        refresh_interval: 1s
        authorization: {{type: Bearer, credentials: {token}}}
"""


def test_nodes_under_path_prefixes_have_separate_series_and_down_alerts(tmp_path: Path) -> None:
    settings = with_key(tmp_path) | {"GOSSIP_READ_TOKENS": TOKEN}
    cluster, port = Cluster(tmp_path, 2, settings=settings), free_port()
    locations = ""
    for number, node in enumerate(cluster):
        node.settings["PUBLIC_URL"] = f"http://localhost:{port}/node{number}"
        node.client.token = TOKEN
        locations += f"location /node{number} {{ proxy_pass http://127.0.0.1:{node.port}; }}"
    site = f"server {{ listen 127.0.0.1:{port}; {locations} }}"
    configuration = CONFIGURATION.format(port=port, token=TOKEN)
    with cluster, nginx([], lambda _: site), configured(configuration) as server:
        instances = {f"localhost:{port}/node0", f"localhost:{port}/node1"}
        eventually(lambda: {labels["instance"] for labels in server.query("up == 1")} == instances)
        cluster.nodes[1].kill()
        summary = f"localhost:{port}/node1 cannot be scraped"
        eventually(lambda: server.firing().get("GossipNodeDown") == summary)
