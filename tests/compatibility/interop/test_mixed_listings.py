"""Listings among tombstones, when a web process and its worker run different releases.

A worker of release 0.9.0 sends every tombstone in a listing to the web process.
"""

import pytest

from tests.support.nodes.earlier_releases import checkout, run_from
from tests.support.nodes.multi_process_node import ScaledNode

pytestmark = pytest.mark.full


@pytest.mark.parametrize("old", ["web", "worker"])
def test_listings_come_from_worker_if_web_process_or_worker_runs_release_0_9(tmp_path, old):
    node = ScaledNode(tmp_path / "node", web=1, workers=1)
    for process in node.web if old == "web" else node.workers:
        run_from(process, checkout(tmp_path / "old", "0.9.0"))
    with node:
        [client] = node.clients
        for key in ("jobs/a", "jobs/b", "jobs/c"):
            client.set(key, 1)
        assert client.delete("jobs/b").status == 200

        listed = client.request("GET", "/gossip/data?prefix=jobs/")
        assert listed.json["data"] == {"jobs/a": 1, "jobs/c": 1}
        # If the worker rejected the call, the web process would read the database and set this
        # header.
        assert "gossip-stale" not in {name.lower() for name in listed.headers}
        assert client.request("GET", "/v1/kv/jobs/?keys").json == ["jobs/a", "jobs/c"]
        assert len(client.state()) == 3
