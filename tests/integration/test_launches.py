"""Every documented way to launch a node starts, serves and stops it correctly."""

import signal
from pathlib import Path

import pytest

from tests.support.cluster import Cluster
from tests.support.marks import mostly_full
from tests.support.process import Launch
from tests.support.waiting import eventually

# After its shutdown uvicorn ends itself by the signal that stopped it, so its parent knows why.
EXIT_CODES = {Launch.RUNGOSSIP: 0, Launch.DAPHNE: 0, Launch.UVICORN: -signal.SIGTERM}


@pytest.mark.parametrize("launch", mostly_full(Launch, quick=2))
def test_a_node_dials_shares_writes_leaves_in_time_and_returns_under_every_launch(
    tmp_path: Path, launch: Launch
) -> None:
    cluster = Cluster(tmp_path, 2, launch=launch)
    left, right = cluster.nodes
    left.warm = right.warm = False
    del left.settings["GOSSIP_BOOTSTRAP_PEERS"]
    try:
        left.start()
        left.wait_ready()
        # Some servers start the application with the first request. This node gets none yet.
        right.start()
        eventually(lambda: left.client.stats()["activePeers"] == 1)
        left.client.set("key", launch.value)
        assert left.client.get("/static/gossip/icon.svg").status == 200
        eventually(lambda: right.client.read("key").status == 200)
        left_id = left.client.node_id()

        assert left.stop(within=5) == EXIT_CODES[launch]
        eventually(lambda: right.client.statuses().get(left_id) == "inactive")

        left.start()
        left.wait_ready()
        assert left.client.node_id() == left_id
        assert left.client.read("key").json["data"] == launch.value
        cluster.wait_whole()
    finally:
        cluster.kill()
