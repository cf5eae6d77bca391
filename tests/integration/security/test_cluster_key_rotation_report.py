"""`gossip keys` lists every member that a cluster key rotation could lock out, even absent ones."""

from pathlib import Path

import pytest

from gossip.conf.cluster_key import new_key, write_key
from tests.integration.cluster_keys import give
from tests.integration.management_commands import gossip
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import eventually

pytestmark = pytest.mark.full

SETTINGS = {
    "GOSSIP_INTERVAL": "200",
    "GOSSIP_HEARTBEAT_INTERVAL": "200",
    "GOSSIP_SUSPICION_TIMEOUT": "1000",
    "GOSSIP_CLEANUP_TIMEOUT": "1000",
}


def test_keys_command_lists_both_active_and_departed_members(tmp_path: Path) -> None:
    """Each line ends with the member's name.

    A member that shut down and was later removed from the member list is shown as "absent".
    """
    key = new_key()
    cluster = Cluster(tmp_path, 2, settings=SETTINGS)
    give(cluster, write_key(key))
    here, away = cluster.nodes
    here.settings["GOSSIP_NODE_NAME"], away.settings["GOSSIP_NODE_NAME"] = "here", "away"
    with cluster:
        here_id, away_id = here.client.node_id(), away.client.node_id()
        assert away.stop() == 0
        eventually(lambda: away_id not in here.client.statuses())
        by_port = NodeProcess(here.port, tmp_path / "elsewhere")
        for caller in (here, by_port):
            assert gossip(caller, "keys")[1].decode().splitlines() == [
                f"{key.name}\tabsent\t{away_id}\taway",
                f"{key.name}\tactive\t{here_id}\there",
            ]
