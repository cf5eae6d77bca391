"""The stored members are deleted if the database was last used by another node or cluster."""

import pytest
from structlog.testing import capture_logs

from gossip.stores.loading import begin_epoch, load_peers
from tests.gossip.stores.databases import execute


@pytest.fixture(autouse=True)
def member(alias):
    begin_epoch("me", 1, cluster="shop", alias=alias)
    execute(
        alias,
        "INSERT INTO gossip_peer (node_id, public_key, region, capabilities, version,"
        " incarnation, last_seen) VALUES ('a', '', '', '[]', '', 0, 0)",
    )


@pytest.mark.parametrize(("node_id", "cluster"), [("other", "shop"), ("me", "other")])
def test_members_are_deleted_if_node_id_or_cluster_changes(alias, node_id, cluster):
    with capture_logs() as logs:
        epoch = begin_epoch(node_id, 2, cluster=cluster, alias=alias)
    assert load_peers(alias=alias) == ()
    assert epoch.sync_status.forgot_members
    assert [line["count"] for line in logs if line["event"] == "members_forgotten"] == [1]


def test_next_start_remembers_that_members_were_deleted(alias):
    begin_epoch("other", 2, cluster="shop", alias=alias)
    assert begin_epoch("other", 3, cluster="shop", alias=alias).sync_status.forgot_members


def test_members_are_kept_if_node_id_and_cluster_are_unchanged(alias):
    with capture_logs() as logs:
        epoch = begin_epoch("me", 2, cluster="shop", alias=alias)
    assert [peer.node_id for peer in load_peers(alias=alias)] == ["a"]
    assert not epoch.sync_status.forgot_members
    assert logs == []
