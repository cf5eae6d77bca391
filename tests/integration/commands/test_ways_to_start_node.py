"""Every documented way to launch a node starts, serves and stops it correctly."""

import signal
from pathlib import Path

import pytest

from tests.support.nodes.cluster import Cluster
from tests.support.nodes.long_timeouts import LONG_TIMEOUTS
from tests.support.nodes.node_process import Launch
from tests.support.waiting import DEADLINE, eventually

pytestmark = pytest.mark.quick

# After shutting down, uvicorn raises the signal again, so its exit status shows SIGTERM.
EXIT_CODES = {Launch.RUNGOSSIP: 0, Launch.DAPHNE: 0, Launch.UVICORN: -signal.SIGTERM}


@pytest.mark.parametrize(
    "launch",
    [
        pytest.param(Launch.RUNGOSSIP, marks=pytest.mark.slow),
        Launch.DAPHNE,
        pytest.param(Launch.UVICORN, marks=pytest.mark.full),
    ],
)
def test_node_joins_replicates_stops_and_rejoins_with_every_launch_method(
    tmp_path: Path, launch: Launch
) -> None:
    cluster = Cluster(tmp_path, 2, launch=launch, settings=LONG_TIMEOUTS)
    left, right = cluster.nodes
    left.warm = right.warm = False
    del left.settings["GOSSIP_BOOTSTRAP_PEERS"]
    try:
        left.bring_up()
        # Some servers start the application only on the first request. Don't send this node any
        # request yet, to check that it connects to its peer without one.
        right.start()
        eventually(lambda: left.client.stats()["activePeers"] == 1)
        left.client.set("key", launch.value)
        assert left.client.get("/static/gossip/icon.svg").status == 200
        eventually(lambda: right.client.read("key").status == 200)
        left_id = left.client.node_id()

        # No step of the shutdown may wait until its long timeout expires.
        assert left.stop(within=DEADLINE / 2) == EXIT_CODES[launch]
        eventually(lambda: right.client.statuses().get(left_id) == "inactive")

        # The first start has tested a new interpreter, so restart in a fork, which is faster.
        left.warm = True
        left.bring_up()
        assert left.client.node_id() == left_id
        assert left.client.read("key").json["data"] == launch.value
        cluster.wait_whole()
    finally:
        cluster.kill()
