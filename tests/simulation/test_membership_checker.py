"""Tests of the membership checker's rules, and a few seeds of `make prove-members`."""

from math import inf

import pytest

from gossip.core.machine.effects import Notice, NoticeKind
from gossip.sim.history import ClientHistory, FaultKind, InjectedFault
from tests.simulation.clusters import crowd
from tests.simulation.member_faults import FAULTS, RIGHT, SHORTAGES, Trial, prove
from tests.simulation.member_judge import Deadlines, MemberJudge, MemberReport

pytestmark = pytest.mark.quick

NAMES = "abc"


def judging(*faults: InjectedFault, deadlines: Deadlines | None = None) -> MemberJudge:
    """Return a checker for three nodes that have all reported each other as active."""
    history = ClientHistory()
    judge = MemberJudge(history, deadlines or Deadlines())
    for name in NAMES:
        judge.started(name, name)
        for other in NAMES.replace(name, ""):
            judge.noticed(0, name, Notice(NoticeKind.PEER_JOINED, other))
    for fault in faults:
        history.add(fault)
    return judge


def cut(here: str, there: str, until: float = 20) -> InjectedFault:
    return InjectedFault(10, "", FaultKind.CUT, until, sides=(frozenset(here), frozenset(there)))


def report(name: str, active: str | None = None, *reasons: str) -> MemberReport:
    listed = NAMES.replace(name, "") if active is None else active
    return MemberReport(name, name, f"ws://{name}:1/ws", list(listed), reasons)


@pytest.mark.parametrize("kind", [NoticeKind.PEER_SUSPECTED, NoticeKind.PEER_REMOVED])
@pytest.mark.parametrize(
    ("fault", "at", "excused"),
    [
        (cut("a", "bc"), 15, True),
        (cut("b", "ac"), 50, True),
        (cut("b", "ac"), 51, False),
        (cut("c", "ab"), 15, False),
        (InjectedFault(10, "a", FaultKind.STALLED, 20), 21, True),
        (InjectedFault(10, "b", FaultKind.KILLED), 500, True),
        (InjectedFault(10, "c", FaultKind.KILLED), 15, False),
        (InjectedFault(10, "b", FaultKind.DISK), 15, False),
        (InjectedFault(10, "b", FaultKind.STARVED, 20), 15, True),
        (InjectedFault(10, "a", FaultKind.STARVED, 20), 15, False),
        (InjectedFault(10, "", FaultKind.LOSS), 15, True),
    ],
)
def test_checker_allows_suspicion_only_after_recent_fault_affecting_the_two_nodes(
    kind: NoticeKind, fault: InjectedFault, at: float, excused: bool
) -> None:
    judge = judging(fault)
    judge.noticed(at, "a", Notice(kind, "b"))
    assert list(judge.findings) == ([] if excused else ["suspected"])


@pytest.mark.parametrize(("at", "found"), [(49, []), (50, ["unlisted"])])
def test_member_lists_must_be_complete_30_seconds_after_last_fault(
    at: float, found: list[str]
) -> None:
    judge = judging(cut("a", "bc"))
    judge.noticed(15, "a", Notice(NoticeKind.PEER_SUSPECTED, "b"))
    judge.reported(at, [report("a", "c"), report("b"), report("c")])
    assert list(judge.findings) == found


@pytest.mark.parametrize(
    ("reason", "found"),
    [
        ("unreachable: This node can't connect to ws://b:1/ws, although others can.", ["named"]),
        ("legacy-state: New keys aren't sent to b:1. Delete large values.", ["named"]),
        ("lost: x since noon, b since noon", ["named"]),
        ("lost: bb since noon", []),
    ],
)
def test_checker_fails_if_health_check_calls_a_running_node_lost_or_unreachable(
    reason: str, found: list[str]
) -> None:
    judge = judging()
    judge.reported(1, [report("a", None, reason), report("b"), report("c")])
    assert list(judge.findings) == found


@pytest.mark.parametrize(("at", "found"), [(39, []), (40, ["ghost"])])
def test_killed_node_must_not_be_listed_as_active_after_30_seconds(
    at: float, found: list[str]
) -> None:
    judge = judging(InjectedFault(10, "c", FaultKind.KILLED))
    judge.reported(at, [report("a"), report("b")])
    assert list(judge.findings) == found


def test_replaced_node_id_may_be_suspected_and_must_not_stay_active() -> None:
    judge = judging()
    judge.started("c", "d")
    judge.noticed(1, "b", Notice(NoticeKind.PEER_SUSPECTED, "c"))
    judge.reported(1, [report("a"), report("b", "a")])
    assert [(each.kind, each.node) for each in judge.findings.values()] == [("ghost", "a")]


@pytest.mark.parametrize(("at", "found"), [(24, []), (25, ["unisolated"])])
def test_isolated_node_must_list_no_active_members_after_15_seconds(
    at: float, found: list[str]
) -> None:
    judge = judging(cut("a", "bc", until=inf))
    judge.reported(at, [report(name) for name in NAMES])
    assert list(judge.findings) == found


def test_checker_fails_if_a_node_refuses_to_admit_a_member_even_during_a_fault() -> None:
    judge = judging(InjectedFault(10, "b", FaultKind.STARVED, 20))
    judge.noticed(15, "a", Notice(NoticeKind.NOT_ADMITTED, "b"))
    assert list(judge.findings) == ["refused"]


def test_checker_fails_if_node_lists_a_member_as_active_after_logging_that_it_left() -> None:
    judge = judging()
    judge.noticed(1, "a", Notice(NoticeKind.PEER_LEFT, "b"))
    judge.reported(1, [report(name) for name in NAMES])
    assert list(judge.findings) == ["untold"]


@pytest.mark.full
@pytest.mark.parametrize(
    "fault", [each for each in FAULTS if each not in {*SHORTAGES, "two-sites"}]
)
def test_partial_mesh_passes_membership_checks_under_each_fault(fault: str) -> None:
    assert prove(19, "", fault=fault, nodes=72, profile="default").outcome == RIGHT


@pytest.mark.full
@pytest.mark.parametrize("seed", [1, 4, 20])
def test_two_sites_joined_by_one_connection_pass_membership_checks(seed: int) -> None:
    assert prove(seed, "", fault="two-sites", profile="default").outcome == RIGHT


@pytest.mark.full
def test_low_hop_limit_between_two_sites_causes_only_temporary_suspicions() -> None:
    """This seed has two sites, and sets `GOSSIP_MAX_TTL=1` on all nodes."""
    run = prove(293, "")
    assert (run.fault, run.outcome) == ("two-sites", RIGHT)
    assert run.false_suspicions > 0


@pytest.mark.full
@pytest.mark.parametrize("fault", SHORTAGES)
@pytest.mark.parametrize("keyed", [False, True])
def test_cpu_load_returns_to_normal_after_cpu_shortage(fault: str, keyed: bool) -> None:
    assert prove(1, "", fault=fault, nodes=40, keyed=keyed, profile="default").outcome == RIGHT


@pytest.mark.full
@pytest.mark.parametrize("seed", [17, 24, 63, 101])
def test_partition_that_heals_during_probes_causes_no_false_suspicion(seed: int) -> None:
    assert prove(seed, "", fault="half-for-seconds", profile="default").outcome == RIGHT


@pytest.mark.full
def test_member_returning_during_connect_timeout_is_not_reported_unreachable() -> None:
    assert prove(55, "", fault="replacements", profile="default").outcome == RIGHT


@pytest.mark.full
def test_member_behind_nat_is_not_suspected_when_its_peer_is_overloaded() -> None:
    assert prove(168, "", fault="one-starved-under-writes", profile="default").outcome == RIGHT


@pytest.mark.full
def test_node_partitioned_from_all_its_peers_causes_no_false_suspicion() -> None:
    trial = Trial(1, 72)
    trial.form()
    trial.cluster.run(10)
    peers = [name for pair in trial.cluster.links() if "n007" in pair for name in pair]
    trial.cluster.partition(set(peers) - {"n007"}, reset=True)
    trial.cluster.run(15)
    assert trial.judge.findings == {}


@pytest.mark.full
@pytest.mark.parametrize(("size", "crashes"), [(72, 0), (66, 2)], ids=["sparse", "mesh-fills"])
def test_partition_that_separates_node_from_one_peer_causes_no_false_suspicion(
    size: int, crashes: int
) -> None:
    """All helpers of n007's indirect probe respond, and the partition heals just after n007
    suspects the peer.
    """
    trial = Trial(1, size)
    trial.form()
    cluster = trial.cluster
    cluster.run(5)

    def with_its_peers() -> set[str]:
        return {name for pair in cluster.links() if "n007" in pair for name in pair}

    others = sorted(set(trial.names) - with_its_peers())
    for name in others[len(others) - crashes :]:
        cluster.kill(name)
    cluster.run(0.2)
    side = with_its_peers()
    cluster.partition(side - {max(side)}, reset=False)
    # n007 suspects the peer when its probe fails, or when another node's suspicion arrives.
    node = cluster.hosts["n007"].node
    cluster.wait_for(lambda: node.status_of(max(side)) == "suspected", within=20, every=0.005)
    cluster.heal()
    cluster.run(5)
    assert trial.judge.findings == {}


@pytest.mark.full
def test_node_in_large_full_mesh_detects_own_isolation_promptly() -> None:
    """The isolated node has more peers than an indirect probe can ask for help."""
    assert prove(1, "", fault="one-for-minutes", nodes=40, profile="default").outcome == RIGHT


@pytest.mark.full
def test_two_nodes_partitioned_from_large_cluster_report_minority() -> None:
    cluster = crowd(60, seconds=3)
    pair = max(cluster.links())
    cluster.partition(pair)
    marked = {name: "minority" if name in pair else None for name in cluster.hosts}
    cluster.wait_for(lambda: {h.name: h.node.stale for h in cluster.up} == marked, within=20)
