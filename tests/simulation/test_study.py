"""Studies of simulated clusters, their report, and the command `simulategossip`."""

import re
from collections.abc import Iterator
from io import StringIO
from itertools import count
from pathlib import Path
from xml.etree import ElementTree as ET

import msgspec
import pytest
from django.core.management import CommandError, call_command

from gossip.management.commands import simulategossip
from gossip.sim.conditions import Conditions
from gossip.sim.host import Host
from gossip.sim.report import lines, picture
from gossip.sim.study import ProgressCallback, Study, StudyPlan, _Run, _Spreading, study

SVG = "{http://www.w3.org/2000/svg}"
STEADY = Conditions(latency=0.05, jitter=0.0)
SMALL = StudyPlan(nodes=8, conditions=STEADY, quiet=30.0, writes=3, kills=2)


def quiet(_: str) -> None:
    pass


@pytest.fixture(scope="module")
def small() -> Study:
    return study(SMALL, quiet)


@pytest.mark.full
def test_simulating_twice_with_same_parameters_gives_identical_results(small: Study) -> None:
    assert study(SMALL, quiet) == small


def test_in_a_small_cluster_each_write_reaches_all_nodes_in_one_hop(small: Study) -> None:
    assert small.formed is not None
    assert small.links == [7] * 8
    assert small.hops == {0: 3, 1: 21}
    # Each node except the writer receives a write once, or twice if anti-entropy also sends it.
    assert 7 / 8 <= small.copies < 1
    assert small.everywhere == pytest.approx([0.055] * 3)
    assert len(small.coverage) == 3 * 8
    assert (small.missed, small.suspected, small.removed) == (0, 0, 0)


def test_killed_process_is_detected_sooner_than_power_failure(small: Study) -> None:
    assert (len(small.noticed), len(small.hosts_noticed)) == (7, 6)
    assert max(small.noticed) < 1 < min(small.hosts_noticed)


def test_dead_node_is_removed_from_member_lists_after_cleanup_timeout(small: Study) -> None:
    # Each of the six survivors removes both dead nodes. Suspecting a node takes a few seconds, and
    # the removal time is rounded up to a multiple of a twelfth of the timeout.
    assert len(small.gone) == 12
    assert 60 < min(small.gone) <= max(small.gone) < 70
    hasty = msgspec.structs.replace(SMALL, settings={"cleanup_timeout": 30.0})
    assert 30 < max(study(hasty, quiet).gone) < 38


def test_study_reports_median_time_for_a_write_to_reach_a_given_fraction_of_nodes() -> None:
    spread = Study(nodes=4, arrivals=[[0.0, 0.1, 0.2, 0.3], [0.0, 0.3, 0.4, 0.5], [0.0, 0.2]])
    assert [spread.reached(share) for share in (0.25, 0.5, 0.51, 1.0)] == [0.0, 0.2, 0.4, 0.5]
    spread.arrivals[0].pop()
    assert spread.reached(1.0) is None


@pytest.mark.parametrize(
    ("sent", "settled"),
    [([9, 9], 20.0), ([90, 60, 40, 33], 40.0), ([50, 10, 9, 9], 30.0), ([0, 0], 20.0)],
)
def test_cluster_counts_as_settled_when_traffic_stops_falling(
    sent: list[int], settled: float
) -> None:
    assert settle(iter(sent)).settled == settled


def test_study_stops_waiting_if_traffic_never_settles() -> None:
    study = settle(10**100 >> number for number in count())
    assert study.settled is None
    assert "traffic was still decreasing" in "\n".join(lines(SMALL, study))


def settle(sent: Iterator[int]) -> Study:
    """Run `_settle` with fake traffic. `sent` yields the bytes of each ten-second window."""
    run = _Run(SMALL, quiet)

    def sent_in(seconds: float) -> tuple[int, int]:
        run._cluster.run(seconds)
        return 0, next(sent)

    run._sent_in = sent_in  # type: ignore[method-assign]
    run._settle()
    run._study.links = [0]
    return run._study


def test_idle_traffic_includes_frame_headers(small: Study) -> None:
    assert 1 < small.frames < 10
    assert small.bytes > 60 * small.frames


@pytest.mark.full
def test_a_write_takes_several_hops_in_a_larger_cluster() -> None:
    plan = StudyPlan(nodes=75, conditions=STEADY, quiet=1.0, writes=2, kills=0)
    larger = study(plan, quiet)
    assert sum(larger.links) / 75 < 20
    assert sum(larger.hops.values()) == 150
    assert 2 <= max(larger.hops) <= 4


CHURNED = StudyPlan(nodes=8, conditions=STEADY, quiet=60.0, churn=4.0, writes=1, kills=0)


def test_hop_count_uses_first_arrival_of_write_at_each_node() -> None:
    run = _Run(msgspec.structs.replace(SMALL, nodes=3), quiet)
    run._form()
    cluster = run._cluster
    ends = {(end.peer.owner.name, it.name): end for it in cluster.up for end in it.process.ends()}
    write = _Spreading("study/0", cluster.now, cluster.up, [], {"n000": 0})
    arrivals = [
        ("n000", "n001"),
        ("n001", "n002"),
        # The remaining copies are duplicates. One took a shorter path, and two took longer paths.
        ("n000", "n002"),
        ("n002", "n001"),
        ("n002", "n000"),
    ]
    with run._tracing({b"study/0": write}):
        for sender, receiver in arrivals:
            cluster.world.network.arrived(ends[sender, receiver], b'{"key":"study/0"}')
    assert write.away == {"n000": 0, "n001": 1, "n002": 2}


def test_lost_frames_are_not_counted_as_deliveries_of_a_write() -> None:
    run = _Run(msgspec.structs.replace(SMALL, writes=1), quiet)
    run._form()
    run._cluster.world.network.conditions = Conditions(loss=1.0)
    run._write()
    assert run._study.copies == 0


def test_churn_crashes_do_not_count_as_false_suspicions() -> None:
    churned = study(CHURNED, quiet)
    assert churned.crashes == 4
    assert (churned.suspected, churned.removed) == (0, 0)
    assert churned.everywhere != [None]
    assert "restarted during the measurement: 4" in "\n".join(lines(CHURNED, churned))


@pytest.mark.full
def test_idle_traffic_counts_only_measurement_period() -> None:
    still = msgspec.structs.replace(CHURNED, quiet=10.0, churn=0.0)
    # With this churn the first node would crash only after 30 s.
    seldom = msgspec.structs.replace(still, churn=1.0)
    assert study(seldom, quiet).bytes == study(still, quiet).bytes
    often = study(msgspec.structs.replace(still, churn=12.0), quiet)
    assert study(still, quiet).bytes < often.bytes < 3_000


@pytest.mark.parametrize(
    ("churn", "crashes", "returns"),
    [(1.0, [30.0], [40.0]), (6.0, [5.0, 15.0, 25.0], [15.0, 25.0, 35.0])],
)
def test_a_crashed_node_returns_after_ten_seconds(
    monkeypatch: pytest.MonkeyPatch, churn: float, crashes: list[float], returns: list[float]
) -> None:
    plan = msgspec.structs.replace(CHURNED, churn=churn)
    killed, started = list[float](), list[float]()
    kill, start = Host.kill, Host.start

    def killing(host: Host, *, dark: bool) -> None:
        killed.append(host.clock().monotonic)
        kill(host, dark=dark)

    def starting(host: Host) -> None:
        started.append(host.clock().monotonic)
        start(host)

    monkeypatch.setattr(Host, "kill", killing)
    monkeypatch.setattr(Host, "start", starting)
    study(plan, quiet)
    begun = killed[0] - crashes[0]
    assert killed[: len(crashes)] == pytest.approx([begun + after for after in crashes])
    assert started[plan.nodes :][: len(returns)] == pytest.approx([begun + r for r in returns])
    assert len(started) == plan.nodes + len(killed)


def test_churn_leaves_at_least_two_nodes_running() -> None:
    plan = msgspec.structs.replace(CHURNED, nodes=3, churn=120.0, quiet=21.0)
    assert study(plan, quiet).crashes == 3


def test_a_network_that_loses_everything_forms_no_cluster() -> None:
    plan = StudyPlan(nodes=3, conditions=Conditions(loss=1.0), quiet=1.0, writes=1, kills=1)
    lonely = study(plan, quiet)
    assert lonely.formed is None
    assert lonely.everywhere == [None]
    text = "\n".join(lines(plan, lonely))
    assert "100% of the frames lost and never resent" in text
    assert "every node lists all others: timed out" in text
    assert "reaches all nodes: never, 1 did not" in text
    assert " 50% of the nodes: never (median)" in text


def test_text_report_includes_measured_figures(small: Study) -> None:
    text = "\n".join(lines(SMALL, small))
    assert text.startswith("8 nodes, 50 to 50 ms of latency, 0% of the frames lost, seed 1")
    assert "connections per node: 7 to 7" in text
    assert "a write reaches all nodes: 55 ms (median)" in text
    assert " 50% of the nodes: after 55 ms (median)" in text
    assert "100% of the nodes: after 55 ms (median)" in text
    assert "hops from the writer to a node: 0 for 12.5%, 1 for 87.5%" in text
    assert "suspected 0 times, removed 0 times" in text
    assert text.endswith("resolution: writes were checked every 5 ms, and member lists every 50 ms")


def test_chart_is_svg_with_three_rising_curves(small: Study) -> None:
    root = ET.fromstring(picture(SMALL, small))  # our own
    curves = root.findall(f"{SVG}polyline")
    assert len(curves) == 3
    for curve in curves:
        ends = [float(point.split(",")[1]) for point in curve.attrib["points"].split()]
        assert ends == sorted(ends, reverse=True)


def test_chart_curve_ends_at_fraction_of_nodes_that_were_reached() -> None:
    partly = Study(
        nodes=4,
        arrivals=[[0.1, 0.2, 0.3, 0.4], [0.1, 0.2]],
        noticed=[0.5],
        missed=1,
        hosts_noticed=[0.8, 0.9],
        hosts_missed=6,
    )
    root = ET.fromstring(picture(StudyPlan(nodes=4), partly))  # our own
    _, top, bottom, *_ = re.findall(r"\d+", root.findall(f"{SVG}path")[0].attrib["d"])
    curves = root.findall(f"{SVG}polyline")
    last = [float(curve.attrib["points"].split(",")[-1]) for curve in curves]
    shares = [(float(bottom) - height) / (float(bottom) - float(top)) for height in last]
    assert shares == pytest.approx([6 / 8, 1 / 2, 2 / 8], abs=0.001)


def test_report_includes_failures_that_were_never_detected() -> None:
    blind = Study(nodes=4, links=[1], missed=1, hosts_missed=6)
    report = "\n".join(lines(StudyPlan(nodes=4), blind))
    assert "a crashed process is suspected: never\n" in report
    assert "a silent host is suspected: never\n" in report
    assert "stayed active: 7" in report
    assert "not measured" in report  # the removal
    root = ET.fromstring(picture(StudyPlan(nodes=4), blind))  # our own
    for curve in root.findall(f"{SVG}polyline"):
        heights = {point.split(",")[1] for point in curve.attrib["points"].split()}
        assert len(heights) == 1
    assert len(root.findall(f"{SVG}polyline")) == 2


@pytest.mark.parametrize(("loss", "expected"), [(0.005, "0.5%"), (0.05, "5%"), (0.0, "0%")])
def test_report_does_not_round_small_loss_rate_to_zero(loss: float, expected: str) -> None:
    plan = StudyPlan(nodes=4, conditions=Conditions(loss=loss))
    nothing = Study(nodes=4, links=[1])
    assert f" {expected} of the frames lost" in next(lines(plan, nothing))
    assert f", {expected} loss, seed 1" in picture(plan, nothing)


def test_simulategossip_prints_statistics_and_writes_svg_chart(tmp_path: Path) -> None:
    output, progress, file = StringIO(), StringIO(), tmp_path / "curves.svg"
    options = {"nodes": 5, "writes": 1, "kills": 1, "quiet_seconds": 5, "picture": file}
    call_command("simulategossip", stdout=output, stderr=progress, **options)
    assert output.getvalue().startswith("5 nodes, 0.5 to 1.5 ms")
    assert "every node lists all others" in progress.getvalue()
    assert file.read_text().startswith("<svg")


@pytest.mark.parametrize(
    ("option", "value", "expected"),
    [
        ("nodes", 2, "--nodes must be from 3 to 20000, not 2."),
        (
            *("loss", 1.0),
            (
                "--loss must be at least 0 and less than 1, not 1.0. For example, use 0.05 for a"
                " loss of 5%."
            ),
        ),
        ("latency", -1.0, "--latency must be a finite number of at least 0, not -1.0."),
        ("churn", float("inf"), "--churn must be a finite number of at least 0, not inf."),
        (
            *("kills", 99),
            (
                "--kills 99 is too high, because at least two of the 5 nodes must keep running."
                " Use at most 3, or increase --nodes."
            ),
        ),
        (
            "probe_interval",
            9,
            (
                "--probe-interval='9' is invalid. It must be an integer from 10 to 3600000. The"
                " value is in milliseconds, so write 60000 for 60 seconds, for example."
            ),
        ),
        ("fanout", -1, "--fanout='-1' is invalid. It must be an integer from 1 to 64."),
        (
            *("heartbeat_interval", 30_000),
            (
                "--heartbeat-interval='30000' must be less than --suspicion-timeout (30000), or"
                " connections would time out between heartbeats. Lower the interval."
            ),
        ),
        (
            *("cleanup_timeout", 29_999),
            (
                "--cleanup-timeout='29999' must be at least as long as --suspicion-timeout"
                " (30000). Increase the cleanup timeout."
            ),
        ),
        (
            *("picture", Path("/nowhere/x.svg")),
            (
                "Can't save the chart to /nowhere/x.svg. Check that its directory exists and is"
                " writable."
            ),
        ),
    ],
)
def test_command_rejects_invalid_option_with_one_line_error(
    monkeypatch: pytest.MonkeyPatch, option: str, value: object, expected: str
) -> None:
    """The command rejects the option before the simulation starts."""
    monkeypatch.delattr(simulategossip, "study")
    options = {"nodes": 5, "writes": 0, "kills": 0, "quiet_seconds": 1} | {option: value}
    options["suspicion_timeout"] = 30_000
    with pytest.raises(CommandError) as refusal:
        call_command("simulategossip", stdout=StringIO(), stderr=StringIO(), **options)
    assert str(refusal.value) == expected


def test_command_options_use_same_units_as_environment_variables(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    plans: list[StudyPlan] = []

    def noting(plan: StudyPlan, progress: ProgressCallback) -> Study:
        plans.append(plan)
        return Study(nodes=plan.nodes, links=[1])

    monkeypatch.setattr(simulategossip, "study", noting)
    options = {"interval": 250, "probe_interval": "100", "fanout": 4, "suspicion_timeout": 20_000}
    streams = {"stdout": StringIO(), "stderr": StringIO()}
    call_command("simulategossip", **streams, **options)
    assert plans[0].settings == {
        "interval": 0.25,
        "probe_interval": 0.1,
        "fanout": 4,
        "suspicion_timeout": 20.0,
        "suspicion_timeout_is_set": True,
    }
    call_command("simulategossip", **streams, loss=0.1, no_resend=True)
    assert [plan.conditions.resend for plan in plans] == [0.2, None]
    call_command("simulategossip", **streams, nodes=3)
    assert [plan.kills for plan in plans] == [6, 6, 1]
