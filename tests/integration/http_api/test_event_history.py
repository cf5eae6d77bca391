"""The history of events that a node keeps and shows."""

from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import eventually


def test_history_survives_restart_and_crash(node: NodeProcess) -> None:
    node.bring_up()
    assert node.stop() == 0
    node.bring_up()
    eventually(lambda: node.client.get("/metrics").body.count(b"gossip_journal_backlog 0.0"))
    node.kill()
    node.bring_up()
    started, *before = node.client.get("/gossip/history").json["history"]
    assert started["detail"] == "the previous run didn't shut down cleanly"
    assert [record["kind"] for record in before] == ["started", "stopped", "started"]
