"""Tests whether a stopping node notices that its only peer couldn't save its writes to disk."""

import resource
from pathlib import Path

import pytest

from tests.integration.node_settings import SETTINGS
from tests.support.nodes.cluster import Cluster
from tests.support.waiting import eventually


@pytest.mark.parametrize("full", [False, True], ids=["room", "full"])
def test_stopping_node_warns_if_no_peer_has_saved_its_writes_to_disk(
    tmp_path: Path, full: bool
) -> None:
    written = {f"key{number}": number for number in range(20)}
    with Cluster(tmp_path, 2, settings=SETTINGS) as cluster:
        stays, leaves = cluster.nodes
        if full:
            # Wait for pending commits before filling the disk. A node that bootstraps a cluster is
            # ready before it has saved that its data is complete. Without that record, it would
            # restart as a new node and wait for its peer.
            eventually(lambda: b"gossip_journal_backlog 0.0" in stays.client.get("/metrics").body)
            _, hard = resource.prlimit(stays.pid, resource.RLIMIT_FSIZE)
            resource.prlimit(stays.pid, resource.RLIMIT_FSIZE, (1, hard))
        for key, value in written.items():
            leaves.client.set(key, value)
        cluster.wait_equal()
        assert leaves.stop() == 0
        stays.kill()
        stays.bring_up()
        assert len(stays.client.data()) == (0 if full else len(written))
        assert ("not_handed_over" in leaves.output.read_text()) == full
