"""Release 0.2.0 estimates data size differently, but must still replicate fully at the quota."""

from contextlib import suppress
from itertools import count
from pathlib import Path

import pytest

from gossipnode.client import Client, StateFull, Write
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.earlier_releases import checkout, run_from
from tests.support.nodes.node_process import NodeProcess

pytestmark = pytest.mark.full


def fill(node: NodeProcess, value: str) -> int:
    with Client(f"http://127.0.0.1:{node.port}") as client, suppress(StateFull):
        for step in count():
            client.batch(Write(f"{step}/{number}", value) for number in range(3))
    return step * 3


@pytest.mark.parametrize(
    ("filled_by", "value"), [("old", "x" * 5_000), ("new", "x")], ids=["large", "small"]
)
def test_data_at_quota_replicates_fully_between_releases_and_after_upgrade(
    tmp_path: Path, filled_by: str, value: str
) -> None:
    cluster = Cluster(tmp_path, 2, settings={"GOSSIP_MAX_STATE_BYTES": "400000"})
    old, new = cluster
    run_from(old, checkout(tmp_path / "released", "0.2.0"))
    with cluster:
        written = fill(old if filled_by == "old" else new, value)
        assert len(cluster.wait_equal()) == written > 0
        # By the estimate of the release that didn't accept the writes, the data exceeds the quota.
        assert max(client.stats()["stateBytes"] for client in cluster.clients) > 400_000

        for node in cluster:
            node.stop()
        new.forget()
        run_from(old, None)
        cluster.revive()
        assert len(cluster.wait_equal()) == written
        assert old.client.request("DELETE", "/gossip/data/0%2F0").status == 200
