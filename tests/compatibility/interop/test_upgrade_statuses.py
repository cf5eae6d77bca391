"""Nodes of the last release and current nodes report each other's status correctly."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.nodes.cluster import Cluster
from tests.support.nodes.earlier_releases import NEWEST_RELEASE, checkout, run_from
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import PROMPTLY, eventually

pytestmark = pytest.mark.full


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """One node of the last release, followed by two current nodes."""
    cluster = Cluster(tmp_path, 3)
    run_from(cluster.nodes[0], checkout(tmp_path / "released", NEWEST_RELEASE))
    with cluster:
        yield cluster


def test_stop_restart_and_crash_of_peer_are_detected_across_releases(
    cluster: Cluster,
) -> None:
    old, new, _ = cluster.nodes
    ids = {node: node.client.node_id() for node in cluster}

    def wait_for_status(subject: NodeProcess, status: str) -> None:
        """Wait until every node lists `subject` with this status, and the others as active."""

        def check() -> bool:
            for node in filter(lambda each: each.is_running, cluster):
                expected = dict.fromkeys(ids.values(), "active") | {ids[subject]: status}
                del expected[ids[node]]
                assert node.client.statuses() == expected, "old node" if node is old else "new node"
            return True

        # This is shorter than the 30 seconds after which a silent connection is closed anyway.
        eventually(check, within=PROMPTLY)

    for subject in new, old:
        wait_for_status(subject, "active")
        assert subject.stop() == 0
        wait_for_status(subject, "inactive")
        subject.bring_up()
        wait_for_status(subject, "active")
        subject.kill()
        wait_for_status(subject, "suspected")
        subject.bring_up()
        wait_for_status(subject, "active")
