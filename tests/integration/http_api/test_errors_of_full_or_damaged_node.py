"""Tests what clients and operators see when a real node is full, damaged or catching up."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import pytest

from gossipnode.client import Client, StateFull, Unavailable
from tests.integration.storage_faults import SMALL, damage
from tests.support.clients.admin_browser import Browser, make_user
from tests.support.clients.cli_process import Script
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess
from tests.support.nodes.shared_node import url
from tests.support.nodes.syncing_node import catching_up
from tests.support.servers.prometheus import prometheus
from tests.support.waiting import eventually

VALUE = "v" * 1_000


def fill(client: Client) -> None:
    for number in range(100):
        client.set(f"key/{number}", VALUE)


def test_full_node_rejects_writes_until_delete_frees_space(tmp_path: Path) -> None:
    with (
        NodeProcess(free_port(), tmp_path / "node", settings=SMALL) as node,
        Client(url(node)) as client,
    ):
        with pytest.raises(StateFull, match="GOSSIP_MAX_STATE_BYTES"):
            fill(client)
        stats = node.client.stats()
        assert stats["writesRefused"] == 1
        assert 98_000 < stats["stateBytes"] <= stats["maxStateBytes"] == 100_000
        script = Script(url(node), tmp_path)
        refused = script("set", "more", VALUE)
        assert refused.code == 6
        assert "GOSSIP_MAX_STATE_BYTES" in refused.errors
        assert [script("delete", f"key/{number}").code for number in (0, 1)] == [0, 0]
        assert script("set", "more", VALUE).code == 0


@pytest.mark.full
def test_alerts_fire_near_storage_quota_and_for_damaged_key(tmp_path: Path) -> None:
    with NodeProcess(free_port(), tmp_path / "node", settings=SMALL) as node:
        damage(node, "broken")
        while (stats := node.client.stats())["stateBytes"] < 80_000:
            node.client.set(f"key/{stats['keys']}", VALUE)
        with prometheus([node.port]) as server:
            wanted = {"GossipStateNearQuota", "GossipKeysDamaged"}
            eventually(lambda: server.firing().keys() == wanted)
            assert "% of its storage quota" in server.firing()["GossipStateNearQuota"]


@pytest.mark.full
def test_pages_show_damaged_key_html_escaped_and_set_command_repairs_key(tmp_path: Path) -> None:
    key = "<b>broken</b>"
    with NodeProcess(free_port(), tmp_path / "node") as node:
        assert make_user(node) == ""
        damage(node, key)
        script = Script(url(node), tmp_path)
        unread = script("get", key)
        assert unread.code == 5
        assert "damaged" in unread.errors
        with closing(Browser(node)) as browser:
            assert "Log out" in browser.log_in().text
            for path in ("/", "/admin/gossip/historyrow/"):
                # Wait for the key, because the admin's health warning appears before the event.
                eventually(lambda path=path: "&lt;b&gt;broken" in browser.get(path))
                assert "Stored keys are damaged" in browser.get(path)
                assert key not in browser.get(path)
            assert "gossipnode" in browser.get("/admin/gossip/entryrow/")
        assert script("set", key, "mended").code == 0
        assert script("get", key).output == "mended\n"


def test_client_gets_503_instead_of_missing_key_until_new_node_has_synced(
    tmp_path: Path,
) -> None:
    newcomer = NodeProcess(free_port(), tmp_path / "newcomer")
    with (
        NodeProcess(free_port(), tmp_path / "source") as source,
        Client(url(newcomer), retries=0) as hasty,
        Client(url(newcomer), retries=12) as patient,
        ThreadPoolExecutor(6) as pool,
    ):
        source.client.set("setting", 1)
        try:
            with catching_up(newcomer, source):
                read = pool.submit(patient.get, "setting")
                waited = pool.submit(hasty.wait, "setting", within=60)
                paths = ("/gossip/data", "/gossip/state", "/gossip/events")
                answers = pool.map(newcomer.client.get, paths)
                with pytest.raises(Unavailable, match="catching up"):
                    hasty.set("setting", 2, if_absent=True)
                for answer in answers:
                    assert (answer.status, answer.headers["Retry-After"]) == (503, "1")
                page = newcomer.client.get("/")
                assert page.status == 200
                assert b">This node is catching up" in page.body
                assert b"\ngossip_complete 0.0\n" in newcomer.client.get("/metrics").body
            assert read.result().value == waited.result().value == 1
            state = newcomer.client.get("/gossip/state").json["state"]
            assert state["dataCount"] == len(state["data"]) == 1
        finally:
            newcomer.kill()
