"""A current or not yet upgraded node tries to join through a peer at its connection limit.

The test fills that peer's connections with fake members.
"""

from contextlib import ExitStack

import pytest

from gossip.core.roster.sizes import CROWDED_DEGREE
from tests.support.clients.node_client import dialed
from tests.support.network.closed_port import CLOSED
from tests.support.network.ports import free_port
from tests.support.nodes.earlier_releases import NEWEST_RELEASE, checkout, run_from
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import eventually

pytestmark = pytest.mark.full

KEEPING = """
from gossip.core.peering import overlay
from gossipnode.settings import *

overlay.SETTLED_AGE = float("inf")
"""


@pytest.mark.parametrize("release", [None, NEWEST_RELEASE])
def test_new_node_stays_unready_while_bootstrap_peer_is_at_its_connection_limit(tmp_path, release):
    # Use long timeouts, because the fake members don't answer pings.
    patient = {"GOSSIP_SUSPICION_TIMEOUT": "300000", "GOSSIP_CLEANUP_TIMEOUT": "300000"}
    # Stop the bootstrap peer from closing its surplus connections after ten seconds. Otherwise, it
    # would no longer be full by the time a slow new node connects.
    (tmp_path / "keeping.py").write_text(KEEPING)
    patient |= {"DJANGO_SETTINGS_MODULE": "keeping", "PYTHONPATH": str(tmp_path)}
    with NodeProcess(free_port(), tmp_path / "seed", settings=patient) as seed, ExitStack() as end:
        seed.client.set("key", 1)
        settings = {"GOSSIP_BOOTSTRAP_PEERS": seed.url, "GOSSIP_FOUND_AFTER": "1000"}
        # Advertise an unreachable URL. Otherwise, the bootstrap peer might connect to the new node
        # itself and send it the data.
        settings["GOSSIP_PUBLIC_URL"] = f"ws://127.0.0.1:{CLOSED}/new/ws"
        newcomer = NodeProcess(free_port(), tmp_path / "new", settings=settings)
        run_from(newcomer, release and checkout(tmp_path / "code", release))
        with ExitStack() as crowd:
            for number in range(CROWDED_DEGREE):
                peer = crowd.enter_context(dialed(seed.port, f"member-{number}", reads=False))
                peer.join(gossipEndpoint=f"ws://127.0.0.1:{CLOSED}/{number}/ws")
            eventually(lambda: seed.client.stats()["activePeers"] == CROWDED_DEGREE)
            end.callback(newcomer.kill)
            newcomer.start()

            def was_sent_on_often():
                try:
                    assert newcomer.client.read("key").status == 503
                except OSError:
                    return False
                return newcomer.client.stats()["linksClosed"] >= 5

            eventually(was_sent_on_often)
            assert not newcomer.client.is_ready()
            # The full peer still accepts a legacy node, because legacy nodes can't follow a
            # referral to another member.
            legacy = crowd.enter_context(dialed(seed.port, "legacy"))
            legacy.send("join", {"nodeId": "legacy"})
            eventually(lambda: seed.client.statuses().get("legacy") == "active")
            legacy.send("gossip", {"key": "old", "value": 2, "version": 1})
            eventually(lambda: seed.client.read("old").status == 200)
        newcomer.wait_ready(90)
        assert newcomer.client.read("key").json["data"] == 1
