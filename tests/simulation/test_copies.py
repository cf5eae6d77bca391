"""Writes that ask for several copies, and handovers at shutdown, including with failing disks."""

import pytest

from gossip.core.machine.effects import Commit, NoticeKind
from gossip.core.machine.events import Copies, KeyWrite, Started, WriteRequested
from gossip.core.replica.sync_status import SyncStatus
from gossip.sim.cluster import Cluster
from gossip.sim.history import WriteCompleted
from tests.support.core.core_harness import Subject


def started(size: int) -> Cluster:
    cluster = Cluster(1, size)
    cluster.start(apart=1.0)
    cluster.run(10.0)
    return cluster


def write(cluster: Cluster, copies: Copies) -> tuple[WriteCompleted, list[str]]:
    """Write `k` on the first node. Return the reply, and the hosts that had stored it by then."""
    disks: list[str] = []

    def scan_disks() -> None:
        disks.extend(name for name, host in cluster.hosts.items() if "k" in host.disk.entries)

    cluster.hosts["n000"].batch(KeyWrite("k", b"1"), copies=copies, then=scan_disks)
    cluster.wait_for(lambda: bool(disks), within=6.0)
    [answer] = [each for each in cluster.world.history.records if isinstance(each, WriteCompleted)]
    return answer, disks


@pytest.mark.parametrize(("copies", "least"), [(2, 2), (3, 3), ("all", 5)])
def test_acknowledged_write_is_on_requested_number_of_disks(copies: Copies, least: int) -> None:
    answer, disks = write(started(5), copies)
    assert (answer.confirmed, answer.copies) == (True, least)
    assert len(disks) >= least


def test_healthy_peers_provide_copies_when_others_are_failing_or_stalled() -> None:
    cluster = started(5)
    cluster.hosts["n001"].fail_disk(failing=True)
    cluster.stall("n002", 3.0)
    answer, disks = write(cluster, 3)
    assert (answer.confirmed, disks) == (True, ["n000", "n003", "n004"])


@pytest.mark.parametrize("fault", ["failing", "unsynced"])
def test_write_with_too_few_copies_reports_count_and_still_replicates(fault: str) -> None:
    cluster = started(3)
    cluster.hosts["n002"].fail_disk(**{fault: True})
    answer, disks = write(cluster, "all")
    assert (answer.refused, answer.confirmed, answer.copies) == (None, False, 2)
    assert disks == ["n000", "n001"]
    assert cluster.visible("k", b"1")


@pytest.mark.parametrize(("failing", "warned"), [(["n001"], False), (["n001", "n002"], True)])
def test_stopping_node_warns_of_unreplicated_data_if_disks_of_all_peers_are_failing(
    failing: list[str], warned: bool
) -> None:
    cluster = started(3)
    for name in failing:
        cluster.hosts[name].fail_disk(failing=True)
    cluster.write("n000", "k", b"1")
    cluster.run(20.0)
    cluster.stop("n000")
    cluster.run(1.1)
    assert bool(cluster.notices(NoticeKind.NOT_HANDED_OVER)) == warned


@pytest.mark.parametrize("size", [2, 3, 8])
def test_stopping_all_nodes_together_logs_no_handover_warning(size: int) -> None:
    cluster = started(size)
    write(cluster, "all")
    for name in cluster.hosts:
        cluster.stop(name)
    cluster.run(0.5)
    assert not cluster.up
    assert not cluster.notices(NoticeKind.NOT_HANDED_OVER)


def test_write_requiring_all_members_is_temporarily_refused_after_member_list_reset() -> None:
    """The node becomes ready first, and accepts `copies="all"` only later."""
    subject = Subject(started=False)
    subject.handle(Started(incarnation=subject.wall, sync_status=SyncStatus(forgot_members=True)))
    seen = []
    for seconds in (9, 2, 50):
        subject.wait(seconds)
        effects = subject.handle(WriteRequested(seconds, (KeyWrite("k", b"1"),), copies="all"))
        seen.append((subject.node.ready, any(isinstance(each, Commit) for each in effects)))
    assert seen == [(False, False), (True, False), (True, True)]
