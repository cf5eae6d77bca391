"""Compares the `effect` of a failed delete with what a real node has stored."""

from tests.support.nodes.node_process import NodeProcess

FOREIGN = f"@0x{'1' * 64}/status"


def test_delete_of_missing_key_reports_whether_tombstone_was_stored(node: NodeProcess) -> None:
    node.settings["GOSSIP_MAX_STATE_BYTES"] = str(2**20)
    # Keys belong to a node only if authentication is enabled.
    node.settings["GOSSIP_ADMISSION"] = "accept"
    node.bring_up()
    client = node.client

    def delete(key: str, query: str = "") -> tuple[str, bool]:
        """Return the effect that the node reports, and whether the key's entry really changed."""
        before = client.state().get(key)
        response = client.request("DELETE", f"/gossip/data/{key}{query}")
        assert (response.status, response.json["reason"]) == (404, "missing-key")
        return response.effect, client.state().get(key) != before

    assert delete("new") == ("applied", True)
    assert delete("new") == ("applied", True)
    assert delete("conditional", "?ifVersion=5") == ("none", False)
    assert delete(FOREIGN) == ("none", False)

    # Fill the store until it refuses the tombstone of a missing key.
    for number in range(5_000):
        if (refused := client.delete(key := f"{number:0500}")).status != 404:
            break
    assert (refused.status, refused.effect, key in client.state()) == (507, "none", False)
    assert delete("new") == ("applied", True)
