"""The simulated proofs vary their settings by seed, and their time limits follow the settings."""

from collections.abc import Iterator
from functools import partial
from math import inf
from random import Random

import pytest
from msgspec.structs import replace

from gossip.core.errors import ConfigurationError
from gossip.core.limits import Limits
from gossip.sim import scenario
from gossip.sim.cluster import Cluster
from gossip.sim.history import FaultKind
from gossip.sim.invariants import InvariantBroken
from gossip.sim.judge.agreement import Configured
from tests.proofs import proving
from tests.simulation import member_faults
from tests.simulation.histories import Tale
from tests.simulation.member_judge import Deadlines
from tests.simulation.troubles import CALM, troubles
from tests.simulation.varied_settings import PROFILES, Configure, Variables, choose_settings

HOSTS = ["n000", "n001", "n002"]
SLOW_ROUNDS = {"GOSSIP_INTERVAL": "30000"}
FAST_ROUNDS = {"GOSSIP_INTERVAL": "500"}
LONG_TIMEOUT = {"GOSSIP_SUSPICION_TIMEOUT": "90000"}


def test_simulated_environment_variables_are_parsed_by_real_settings_loader() -> None:
    cluster = Cluster(1, 2, settings={"found_after": inf})
    before = [host.config for host in cluster.hosts.values()]
    Configure({"GOSSIP_SUSPICION_TIMEOUT": "3000"}, ("n001",)).apply(cluster)
    # The loader shortens the heartbeat interval so that three heartbeats fit into the timeout.
    changes = {"suspicion_timeout": 3, "suspicion_timeout_is_set": True, "heartbeat_interval": 1}
    after = [host.config for host in cluster.hosts.values()]
    assert after == [before[0], replace(before[1], **changes)]


def test_contradictory_environment_variables_are_rejected() -> None:
    variables = {"GOSSIP_SUSPICION_TIMEOUT": "3000", "GOSSIP_HEARTBEAT_INTERVAL": "5000"}
    with pytest.raises(ConfigurationError, match="GOSSIP_HEARTBEAT_INTERVAL"):
        Configure(variables).apply(Cluster(1, 1))


@pytest.mark.parametrize("profile", ["random", "mixed", "extreme"])
def test_settings_depend_only_on_seed(profile: str) -> None:
    first, second = ([choose_settings(profile, seed, HOSTS) for seed in range(5)] for _ in range(2))
    assert first == second
    assert len(set(map(repr, first))) == 5


@pytest.mark.parametrize("seed", range(5))
def test_nodes_given_mixed_settings_still_share_the_same_cleanup_timeout(seed: int) -> None:
    one, other = choose_settings("mixed", seed, HOSTS)
    assert sorted(one.hosts + other.hosts) == HOSTS
    assert one.config != other.config
    assert one.config.cleanup_timeout == other.config.cleanup_timeout


def test_random_fault_scenarios_use_every_settings_profile() -> None:
    # These seeds all have more than one node, so each profile gives a different scenario.
    used = {
        profile
        for seed in range(1, 9)
        for profile in PROFILES
        if troubles(seed) == troubles(seed, profile=profile)
    }
    assert used == set(PROFILES)


@pytest.mark.parametrize(
    ("variables", "expected"),
    [
        ({}, Deadlines(30, 30, 15, 60, 90)),
        (FAST_ROUNDS, Deadlines(30, 30, 15, 60, 90)),
        (SLOW_ROUNDS, Deadlines(105, 30, 15, 60, 90)),
        (LONG_TIMEOUT, Deadlines(30, 120, 105, 240, 360)),
    ],
)
def test_time_limits_of_membership_checker_follow_node_with_slowest_settings(
    variables: Variables, expected: Deadlines
) -> None:
    assert Deadlines.for_cluster([Configure({}).config, Configure(variables).config]) == expected


@pytest.mark.parametrize(
    ("variables", "limit"), [({}, 60), (FAST_ROUNDS, 60), (SLOW_ROUNDS, 135), (LONG_TIMEOUT, 120)]
)
def test_deadline_for_isolated_node_to_mark_responses_stale_depends_on_settings(
    variables: Variables, limit: int
) -> None:
    def findings(seconds: int) -> set[str]:
        tale = Tale("abc").fault("c", FaultKind.CUT, seconds + 20)
        tale.history.add(Configured(tale.now, "c", Configure(variables).config))
        tale.write("a", b"1").read("ab", b"1")
        for _ in range(seconds // 10 + 1):
            tale.read("c", None).wait(10).says("c", "lost: a, b")
        return tale.read("c", b"1").found()

    assert findings(limit - 10) == set()
    assert findings(limit + 10) == {"unmarked"}


def test_scenario_waits_longer_for_convergence_only_if_gossip_rounds_are_slow() -> None:
    for profile in "default", "specification":
        assert troubles(1, profile=profile).operations[-1] == scenario.Run(CALM)
    # This seed sets an interval of 30 seconds and a fanout of 1: six rounds, less 15 seconds.
    assert troubles(55).operations[-1] == scenario.Run(CALM + 165)


def permanent_partition(_rng: Random, names: list[str]) -> Iterator[scenario.Operation]:
    """A fault sequence that must fail, because its partition never heals."""
    yield scenario.Partition((names[0],))


def test_failed_consistency_simulation_prints_settings_and_scenario_that_reproduces_it(
    capsys: pytest.CaptureFixture[str],
) -> None:
    make = partial(troubles, faults=["stall"], story=permanent_partition, profile="mixed")
    run = proving.prove(make, 1, "")
    printed = capsys.readouterr().out
    for configure in choose_settings("mixed", 1, HOSTS[:2]):
        assert all(f"{name}={value}" in printed for name, value in configure.variables.items())

    names = vars(scenario) | {"Configure": Configure, "Limits": Limits, "inf": inf}
    with pytest.raises(InvariantBroken) as broken:
        eval(printed, names).run()
    assert str(broken.value).partition("\n")[0] == run.outcome


def test_failed_membership_simulation_prints_settings_and_is_reproducible(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    def unreported_partition(trial: member_faults.Trial) -> None:
        trial.form()
        trial.cluster.world.network.partition(HOSTS[:1], HOSTS[1:], reset=True)
        trial.cluster.run(trial.deadlines.detection)

    monkeypatch.setitem(member_faults.FAULTS, "unreported", unreported_partition)
    first, second = (member_faults.prove(2, "", fault="unreported", nodes=3) for _ in range(2))
    assert first.settings == "specification"
    assert first.outcome.startswith("suspected: ")
    assert (first.outcome, first.frames) == (second.outcome, second.frames)
    assert "GOSSIP_SUSPICION_TIMEOUT=30000" in capsys.readouterr().out
