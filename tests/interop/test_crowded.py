"""Real nodes of each kind dial a bootstrap peer that has a crowd, which the test plays."""

from contextlib import ExitStack

import pytest

from gossip.core.members.sizes import CROWDED_DEGREE
from tests.support.client import dialed
from tests.support.nowhere import CLOSED
from tests.support.ports import free_port
from tests.support.process import NodeProcess
from tests.support.released import RELEASE_0_3, RELEASE_0_6, checkout, run_from
from tests.support.waiting import eventually

pytestmark = pytest.mark.full

KEEPING = """
from gossip.core.members import overlay
from gossipnode.settings import *

overlay.SETTLED = float("inf")
"""


@pytest.mark.parametrize("release", [None, RELEASE_0_6, RELEASE_0_3])
def test_a_node_that_is_sent_on_founds_no_cluster_and_denies_no_key(tmp_path, release):
    # The crowd answers no probes.
    patient = {"GOSSIP_SUSPICION_TIMEOUT": "300000", "GOSSIP_CLEANUP_TIMEOUT": "300000"}
    # The peer would close its surplus links after ten seconds, and a slow newcomer meet no crowd.
    (tmp_path / "keeping.py").write_text(KEEPING)
    patient |= {"DJANGO_SETTINGS_MODULE": "keeping", "PYTHONPATH": str(tmp_path)}
    with NodeProcess(free_port(), tmp_path / "seed", settings=patient) as seed, ExitStack() as end:
        seed.client.set("key", 1)
        settings = {"GOSSIP_BOOTSTRAP_PEERS": seed.url, "GOSSIP_FOUND_AFTER": "1000"}
        # The peer may dial any member without a link, and would give the newcomer the state.
        settings["GOSSIP_PUBLIC_URL"] = f"ws://127.0.0.1:{CLOSED}/new/ws"
        newcomer = NodeProcess(free_port(), tmp_path / "new", settings=settings)
        run_from(newcomer, release and checkout(tmp_path / "code", release))
        newcomer.data_dir.mkdir(mode=0o700)
        (newcomer.data_dir / "gossip.sqlite3").touch()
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

            eventually(was_sent_on_often, within=90)
            assert not newcomer.client.is_ready()
            # A legacy node could not follow a referral.
            legacy = crowd.enter_context(dialed(seed.port, "legacy"))
            legacy.send("join", {"nodeId": "legacy"})
            eventually(lambda: seed.client.statuses().get("legacy") == "active")
            legacy.send("gossip", {"key": "old", "value": 2, "version": 1})
            eventually(lambda: seed.client.read("old").status == 200)
        newcomer.wait_ready(90)
        assert newcomer.client.read("key").json["data"] == 1
