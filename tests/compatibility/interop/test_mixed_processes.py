"""During an upgrade, a node's web process and its worker may run different releases.

Release 0.8.0 ignores the delete of a missing key.
"""

from pathlib import Path

import pytest

from tests.support.clients.node_client import batch_delete
from tests.support.nodes.earlier_releases import checkout, run_from
from tests.support.nodes.multi_process_node import ScaledNode

pytestmark = pytest.mark.full


@pytest.mark.parametrize("old", ["web", "worker", "neither"])
def test_delete_responses_are_unchanged_if_web_process_or_worker_runs_release_0_8(
    tmp_path: Path, old: str
) -> None:
    node = ScaledNode(tmp_path / "node", web=1, workers=1)
    for process in {"web": node.web, "worker": node.workers, "neither": []}[old]:
        run_from(process, checkout(tmp_path / "old", "0.8.0"))
    with node:
        [client] = node.clients
        # The second request for each key finds any tombstone that the first one wrote.
        for _ in range(2):
            assert client.delete("missing/http").status == 404
            assert batch_delete(client, "missing/batch") == 0
            assert client.request("DELETE", "/v1/kv/missing/consul").json is True
        # Tombstones are written only when both processes have been upgraded.
        assert len(client.state()) == (3 if old == "neither" else 0)

        version = max(client.set("http", 1), client.set("batch", 1))
        assert client.delete("http").status == 200
        assert batch_delete(client, "batch") > version
        assert client.data() == {}
