"""`gossipnode members`, `forget` and `health` in a small cluster."""

import json
import re
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from tests.support.clients.cli_process import Ended, Script, on_terminal
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.shared_node import url
from tests.support.waiting import eventually

pytestmark = [pytest.mark.quick, pytest.mark.slow]


def test_members_lists_both_nodes_and_health_fails_after_peer_stops(tmp_path: Path) -> None:
    with Cluster(tmp_path, 2) as cluster:
        first, second = cluster
        ids = [node.client.node_id() for node in cluster]
        script = Script(url(first), tmp_path)
        rows = [line.split("\t") for line in script("members").output.splitlines()]
        assert [(row[0], row[2], row[-1]) for row in rows] == [
            ("active", url(first), ids[0]),
            ("active", url(second), ids[1]),
        ]
        printed = [json.loads(line) for line in script("members", "--json").output.splitlines()]
        assert [member["nodeId"] for member in printed] == ids
        assert script("members", "--status", "lost") == Ended(0, "")
        table = on_terminal(script.environment, "members").output
        assert "STATUS" in table
        assert url(first) in table

        assert script("health") == Ended(0, "healthy: 1 of 1 other members active\n")
        assert json.loads(script("health", "--json").output)["status"] == "healthy"
        second.stop()
        assert script("health").code == 4


@pytest.mark.full
def test_health_is_degraded_until_forget_command_removes_dead_member(tmp_path: Path) -> None:
    quick = {
        "GOSSIP_HEARTBEAT_INTERVAL": "500",
        "GOSSIP_SUSPICION_TIMEOUT": "2000",
        "GOSSIP_CLEANUP_TIMEOUT": "2000",
    }
    with Cluster(tmp_path, 3, settings=quick) as cluster:
        first, second, third = cluster
        ids = [node.client.node_id() for node in cluster]
        third.kill()
        eventually(lambda: "lost" in first.client.statuses().values())
        script = Script(url(first), tmp_path)
        assert script("health").output.startswith("degraded: 1 of 2 other members active\n")

        assert script("forget").code == 2
        assert script("forget", ids[2], "typo").code == 3
        assert script("forget", ids[0]).code == script("forget", ids[1]).code == 4
        assert first.client.statuses()[ids[2]] == "lost"
        assert script("forget", "--lost") == Ended(0, f"forgot {ids[2]}\n")
        nobody = "gossipnode: No member has the status `lost`, so there is nothing to forget.\n"
        assert script("forget", "--lost") == Ended(0, "", nobody)
        assert script("health") == Ended(0, "healthy: 1 of 1 other members active\n")
        eventually(lambda: Script(url(second), tmp_path)("health").code == 0)
        third.bring_up()
        eventually(lambda: second.client.statuses().get(ids[2]) == "active")


def test_forget_command_picks_the_suspected_member_if_several_have_same_name(
    tmp_path: Path,
) -> None:
    with Cluster(tmp_path, 3, settings={"GOSSIP_NODE_NAME": "twin"}) as cluster:
        first, _, third = cluster
        script, gone = Script(url(first), tmp_path), third.client.node_id()
        assert script("forget", "twin").code == 2
        third.pause()
        eventually(lambda: first.client.statuses()[gone] == "suspected")
        assert script("forget", "twin") == Ended(0, f"forgot {gone}\n")
        assert first.client.statuses()[gone] == "inactive"
        third.resume()
        eventually(lambda: first.client.statuses()[gone] == "active")


def test_forget_accepts_address_shown_in_health_output(tmp_path: Path) -> None:
    with Cluster(tmp_path, 2, settings={"GOSSIP_CLEANUP_TIMEOUT": "1000"}) as cluster:
        first, second = cluster
        script, gone = Script(url(first), tmp_path), second.client.node_id()
        second.kill()
        eventually(lambda: first.client.statuses()[gone] == "lost")
        [address] = re.findall(r"lost: (\S+) since", script("health").output)
        assert script("forget", address) == Ended(0, f"forgot {gone}\n")


@pytest.mark.parametrize("name", ["node2", ""])
def test_forget_shows_name_or_address_on_terminal(tmp_path: Path, name: str) -> None:
    settings = {"GOSSIP_CLEANUP_TIMEOUT": "1000", "GOSSIP_NODE_NAME": name}
    with Cluster(tmp_path, 2, settings=settings) as (first, second):
        script, gone = Script(url(first), tmp_path), second.client.node_id()
        second.kill()
        eventually(lambda: first.client.statuses()[gone] == "lost")
        shown = on_terminal(script.environment, "forget", "--lost").output
        assert shown.strip() == f"forgot {gone} ({name or urlsplit(second.url).netloc})"


@pytest.mark.parametrize(("status", "cleanup"), [("inactive", "60000"), ("absent", "1000")])
def test_forget_picks_stopped_member_instead_of_running_namesake(tmp_path, status, cleanup):
    settings = {"GOSSIP_NODE_NAME": "twin", "GOSSIP_CLEANUP_TIMEOUT": cleanup}
    with Cluster(tmp_path, 2, settings=settings) as (running, stopped):
        script, gone = Script(url(running), tmp_path), stopped.client.node_id()
        stopped.stop()
        eventually(lambda: gone in script("members", "--status", status).output)
        assert script("forget", "twin") == Ended(0, f"forgot {gone}\n")
        eventually(lambda: gone not in script("members", "--status", "absent").output)
