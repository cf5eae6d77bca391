"""A member that shut down gracefully can be forgotten by a name that a running member also has."""

import pytest

from tests.support.clients.cli_process import Ended, Script
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.shared_node import url
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(("status", "cleanup"), [("inactive", "60000"), ("absent", "1000")])
def test_forget_picks_stopped_member_instead_of_running_namesake(tmp_path, status, cleanup):
    settings = {"GOSSIP_NODE_NAME": "twin", "GOSSIP_CLEANUP_TIMEOUT": cleanup}
    with Cluster(tmp_path, 2, settings=settings) as (running, stopped):
        script, gone = Script(url(running), tmp_path), stopped.client.node_id()
        stopped.stop()
        eventually(lambda: gone in script("members", "--status", status).output)
        assert script("forget", "twin") == Ended(0, f"forgot {gone}\n")
        eventually(lambda: gone not in script("members", "--status", "absent").output)
