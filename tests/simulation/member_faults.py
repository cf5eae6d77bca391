"""Injects one kind of fault into a large cluster, and checks the nodes with `MemberJudge`."""

import gc
import random
import time
from collections.abc import Callable, Mapping
from functools import partial
from itertools import count
from math import ceil

from msgspec.structs import replace

from gossip.core.limits import Limits
from gossip.core.members.record import PeerRecord
from gossip.core.trust.admission_rules import Admission, ClusterKey, Rules
from gossip.sim.cluster import Cluster, name_of, url_of
from gossip.sim.conditions import Conditions
from gossip.sim.history import FaultKind, InjectedFault
from gossip.sim.invariants import InvariantBroken
from tests.simulation.busy import BusyCluster
from tests.simulation.clusters import CALM
from tests.simulation.member_judge import Deadlines, MemberJudge, MemberReport
from tests.simulation.varied_settings import choose_settings, describe
from tests.support.proofs import proof

RIGHT = "right"
_KEYED = Rules(mode=Admission.REQUIRE, keys=(ClusterKey(b"k" * 32),))
_SIZES = {(40, 70): 20, (71, 80): 65, (81, 110): 12, (111, 250): 3}
"""Ranges of cluster sizes, with their weights. Most clusters are only just large enough to form a
partial mesh, because those are the cheapest partial meshes to simulate.
"""
_SIZES_OF_SITES = {(8, 40): 1}
"""Cluster sizes for the `two-sites` fault. Only a full mesh is sure to keep the single connection
between the sites.
"""
_PROFILE_TURNS = ("mixed", "default", "specification", "random", "default")
"""The settings profiles that consecutive seeds cycle through."""
_HOPS_BETWEEN_SITES = 3
"""The hops from a node to its gateway, on to the other gateway, and to a node of that site."""
_RESTARTED = 16
"""The number of nodes in a rolling restart. Each restart sends two membership entries to every
other node.
"""
_SPARE = 2
"""The CPU capacity after a shortage on all nodes, as a multiple of their normal usage."""
_SPARE_OF_ONE = 5
"""Like `_SPARE`, after a shortage on one node. This is higher because indirect probes from its
peers double the node's load while it is slow.
"""
_CALM = 1.5
"""The highest acceptable CPU usage after recovery, as a multiple of the normal usage."""


class Run(proof.Run, frozen=True, kw_only=True):
    """The result of one seed. The outcome is `right`, or the first finding of each kind."""

    fault: str
    nodes: int
    behind_nat: int
    keyed: bool
    settings: str
    """The name of the settings profile."""
    false_suspicions: int
    virtual_seconds: float
    frames: int


class Trial:
    """A cluster with one bootstrap peer, and the `MemberJudge` that receives its notices."""

    def __init__(
        self,
        seed: int,
        nodes: int | None = None,
        *,
        busy: bool = False,
        nat: bool = False,
        keyed: bool = False,
        sizes: Mapping[tuple[int, int], int] = _SIZES,
        profile: str = "default",
    ) -> None:
        """With `busy`, events cost CPU time. With `nat`, a fifth of the nodes are behind NAT."""
        self.rng = rng = random.Random(f"members/{seed}")
        [bounds] = rng.choices(list(sizes), list(sizes.values()))
        drawn, conditions = rng.randint(*bounds), rng.choice([Conditions(), CALM])
        size = nodes or drawn
        self.hidden = [name_of(index) for index in range(3, size, 5) if nat]
        self.cluster = (BusyCluster if busy else Cluster)(
            seed, size, conditions=conditions, unreachable=self.hidden, keep_notices=()
        )
        if keyed:
            for host in self.cluster.hosts.values():
                host.config = replace(host.config, admission=_KEYED)
        self.complaints: list[str] = []
        """Failures that were found by checks other than `MemberJudge`."""
        self.names = list(self.cluster.hosts)
        self.settings = choose_settings(profile, seed, self.names)
        for configure in self.settings:
            configure.apply(self.cluster)
        self.deadlines = Deadlines.for_cluster(
            [host.config for host in self.cluster.hosts.values()]
        )
        self.judge = MemberJudge(self.cluster.world.history, self.deadlines)
        # A partial mesh has members that aren't connected, and so are at least two hops apart.
        self.judge.hop_limit_too_low = size > Limits().full_mesh + 1 and self.limits_hops_below(2)
        self.cluster.world.noticed = self.judge.noticed
        self.cluster.world.trace.enabled = False

    def limits_hops_below(self, distance: int) -> bool:
        """Return True if any node has a `GOSSIP_MAX_TTL` that is lower than `distance`."""
        configs = (host.config for host in self.cluster.hosts.values())
        return any(config.max_ttl_is_set and config.max_ttl < distance for config in configs)

    def start(self, name: str) -> None:
        self.judge.started(name, self.cluster.hosts[name].config.node_id)
        self.cluster.start(name)

    def form(self) -> None:
        """Start all nodes, and wait until they have found each other.

        They start at the same moment, because otherwise the first nodes would build a full mesh.
        """
        for name in self.names:
            self.start(name)
        self.cluster.wait_for(self._all_listed, within=self.deadlines.recovery, every=1.0)
        self.cluster.run(self.rng.uniform(2, 5))

    def _all_listed(self) -> bool:
        return all(host.node.listed == len(self.names) - 1 for host in self.cluster.up)

    def ask(self) -> None:
        """Pass every running node's member list and health reasons to the checker."""
        reports = []
        for host in self.cluster.up:
            node, config = host.node, host.config
            members = node.members()
            active = [each.record.node_id for each in members if each.status == "active"]
            lost = [each.record for each in members if each.status == "lost"]
            reasons = tuple(_with_ids(each, lost) for each in node.overview(host.clock()).reasons)
            reports.append(
                MemberReport(host.name, config.node_id, config.gossip_endpoint, active, reasons)
            )
        self.judge.reported(self.cluster.now, reports)


def _with_ids(reason: str, lost: list[PeerRecord]) -> str:
    """Return a health reason in which these lost members are identified by their IDs.

    A replaced member stays lost until an operator forgets it. The health check shows its address,
    which the checker would mistake for the new node at that address.
    """
    for record in lost:
        reason = reason.replace(f" {record.called} since ", f" {record.node_id} since ", 1)
    return reason


def _cut(trial: Trial, *, half: bool, shortest: float, longest: float) -> None:
    cluster, rng = trial.cluster, trial.rng
    trial.form()
    away = rng.sample(trial.names, len(trial.names) // 2 if half else 1)
    cluster.partition(away, reset=rng.random() < 0.25)
    # Favor short partitions. They heal while probes and connection attempts are still in progress.
    seconds = shortest * (longest / shortest) ** rng.random()
    isolation, detection = trial.deadlines.isolation, trial.deadlines.detection
    for due in isolation, detection - isolation:
        if seconds > due:
            cluster.run(due + 0.001)
            seconds -= due
            trial.ask()
    cluster.run(seconds)
    cluster.heal()


def _pause(trial: Trial) -> None:
    trial.form()
    seconds = trial.rng.choice([2, 8, 35, 70]) * trial.rng.uniform(0.8, 1.2)
    for name in trial.rng.sample(trial.names, trial.rng.randint(1, 3)):
        trial.cluster.stall(name, seconds)
    trial.cluster.run(seconds)


def _rolling_restart(trial: Trial) -> None:
    trial.form()
    _restart_in_turn(trial, trial.names[:_RESTARTED])


def _restart_in_turn(trial: Trial, names: list[str]) -> None:
    cluster = trial.cluster
    for name in names:
        process = cluster.hosts[name].process
        assert process is not None
        cluster.stop(name)
        while process.alive:
            cluster.run(0.05)
        cluster.run(trial.rng.uniform(0, 1))
        trial.start(name)
        cluster.run(trial.rng.uniform(0, 1))


def _two_sites(trial: Trial) -> None:
    """Connect two sites through one pair of nodes, restart some nodes, and split the sites.

    This simulates two data centers, with only one connection between them. Use it with at most 64
    nodes, because nodes in larger clusters may close that connection.

    A message needs up to three hops to reach a node in the other data center. If the hop limit,
    `GOSSIP_MAX_TTL`, is below 3, a suspected node's announcement that it is still alive doesn't get
    that far. The distant nodes learn of it only when they next compare their data. For that reason,
    if a run has a hop limit below 3, the membership checker allows healthy nodes to be suspected.
    """
    cluster, rng = trial.cluster, trial.rng
    near, far, *others = trial.names
    # Give each site a second node that accepts connections, so that a restart isolates nobody.
    public = [name for name in others if name not in trial.hidden]
    free = [name for name in others if name not in public[:2]]
    west = [far, public[0], *rng.sample(free, rng.randint(1, len(free) - 1))]
    east = [name for name in trial.names if name not in west]
    for name in west[1:]:
        host = cluster.hosts[name]
        host.config = replace(host.config, bootstrap=(url_of(far),))
    trial.judge.hop_limit_too_low = trial.limits_hops_below(_HOPS_BETWEEN_SITES)
    # Don't record these partitions in the history, so that the checker doesn't accept them as a
    # reason for suspicions.
    cluster.world.network.partition(set(east) - {near}, west, reset=False)
    cluster.world.network.partition([near], west[1:], reset=False)
    trial.form()
    cluster.run(rng.uniform(20, 120))
    _restart_in_turn(trial, rng.sample(trial.names[:6], 6))
    cluster.run(trial.deadlines.recovery + rng.uniform(0, 60))
    ending = rng.choice(["the link fails", "a gateway stops", "a site loses its power"])
    if ending == "a gateway stops":
        cluster.stop(rng.choice([near, far]))
        cluster.run(1)
    elif ending == "a site loses its power":
        for name in west:
            cluster.kill(name, dark=True)
    cluster.partition(east, west)
    cluster.run(trial.deadlines.distant_behind_nat if trial.hidden else trial.deadlines.distant)
    trial.ask()
    cluster.heal()


def _replacements(trial: Trial) -> None:
    """Replace crashed nodes with empty ones at the same addresses, most with new node IDs."""
    cluster, rng = trial.cluster, trial.rng
    trial.form()
    # Keep the bootstrap peer running, or the new nodes couldn't find the cluster.
    crashed = rng.sample(trial.names[1:], rng.randint(1, 5))
    for name in crashed:
        cluster.kill(name, dark=rng.random() < 0.5)
        cluster.run(rng.uniform(0, 1))
    cluster.run(rng.uniform(0, 15))
    for name in crashed:
        host = cluster.hosts[name]
        host.lose_disk()
        if rng.random() < 0.75:
            host.config = replace(host.config, node_id=f"new-{name}")
        trial.start(name)
        cluster.run(rng.uniform(0, 1))
    # The final check comes after the recovery time, and the old IDs must be suspected by then.
    cluster.run(max(0.0, trial.deadlines.detection - trial.deadlines.recovery))


def _cold_start(trial: Trial) -> None:
    """Start all nodes within five seconds in random order, so the bootstrap peer may be late."""
    spread = trial.rng.choice([0.0, 1.0, 5.0])
    for name in trial.rng.sample(trial.names, len(trial.names)):
        trial.start(name)
        trial.cluster.run(spread / len(trial.names))


def _packet_loss(trial: Trial) -> None:
    world = trial.cluster.world
    trial.form()
    calm = world.conditions
    world.set_conditions(replace(calm, loss=trial.rng.choice([0.05, 0.2, 0.3]), resend=0.2))
    trial.cluster.run(trial.rng.uniform(10, 40))
    world.set_conditions(calm)


def _shortage(trial: Trial, *, of_all: bool, writes: bool) -> None:
    """Give one or all nodes less CPU time than they need, and then check that they recover."""
    cluster, rng, history = trial.cluster, trial.rng, trial.cluster.world.history
    assert isinstance(cluster, BusyCluster)
    trial.form()
    starved = trial.names if of_all else [rng.choice(trial.names)]
    processor, keys = cluster.share(starved), count()

    def load(seconds: int) -> float:
        """Run for `seconds`, writing once a second if enabled. Return the average cores used."""
        before = processor.used
        for _ in range(seconds):
            if writes:
                cluster.write(rng.choice(trial.names), f"key/{next(keys)}", b"1")
            cluster.run(1)
        return (processor.used - before) / seconds

    # Wait until the new cluster has opened its connections before measuring its normal load.
    load(25 if len(trial.names) <= 70 else 5)
    need = load(10)
    processor.cores = need * rng.choice([0.2, 0.5])
    seconds = rng.randint(20, 50)
    for name in starved:
        history.add(InjectedFault(cluster.now, name, FaultKind.STARVED, cluster.now + seconds))
    load(seconds)
    processor.cores = need * (_SPARE if of_all else _SPARE_OF_ONE)
    load(ceil(trial.deadlines.recovery))
    cluster.run(0.001)
    trial.ask()
    if (after := load(30)) > _CALM * need:
        trial.complaints.append(f"overloaded: {after / need:.1f} times the usual load")


SHORTAGES: dict[str, Callable[[Trial], None]] = {
    "all-starved": partial(_shortage, of_all=True, writes=False),
    "all-starved-under-writes": partial(_shortage, of_all=True, writes=True),
    "one-starved": partial(_shortage, of_all=False, writes=False),
    "one-starved-under-writes": partial(_shortage, of_all=False, writes=True),
}
FAULTS: dict[str, Callable[[Trial], None]] = {
    "one-for-seconds": partial(_cut, half=False, shortest=1, longest=45),
    "one-for-minutes": partial(_cut, half=False, shortest=70, longest=130),
    "half-for-seconds": partial(_cut, half=True, shortest=1, longest=45),
    "half-for-minutes": partial(_cut, half=True, shortest=70, longest=130),
    "pause": _pause,
    "rolling-restart": _rolling_restart,
    "two-sites": _two_sites,
    "replacements": _replacements,
    "cold-start": _cold_start,
    "packet-loss": _packet_loss,
    **SHORTAGES,
}
_TURNS = [*FAULTS, *(name for name in FAULTS if "minutes" not in name and name not in SHORTAGES)]
"""The faults that consecutive seeds cycle through. Long partitions and CPU shortages are the
slowest to simulate, so they occur half as often.
"""


def prove(
    seed: int,
    at: str,
    *,
    fault: str | None = None,
    nodes: int | None = None,
    keyed: bool | None = None,
    profile: str | None = None,
) -> Run:
    """Run one seed. If it fails, print its settings.

    The seed chooses the fault, the size, the cluster key and the settings profile, unless they are
    given. Two in seven seeds have nodes behind NAT. The lengths of `_TURNS` and `_PROFILE_TURNS`
    have no common divisor, so every fault occurs with every profile.
    """
    fault = fault or _TURNS[(seed - 1) % len(_TURNS)]
    if keyed is None:
        # Use a cluster key for every other seed. Swap the pattern on each pass through `_TURNS`, so
        # that every fault runs with and without a key.
        keyed = sum(divmod(seed - 1, len(_TURNS))) % 2 == 0
    profile = profile or _PROFILE_TURNS[seed % len(_PROFILE_TURNS)]
    begun = time.monotonic()
    sizes = _SIZES_OF_SITES if fault == "two-sites" else _SIZES
    nat = seed % 7 in {0, 4}
    trial = Trial(
        seed, nodes, busy=fault in SHORTAGES, nat=nat, keyed=keyed, sizes=sizes, profile=profile
    )
    # Disable garbage collection for speed. The nodes create few reference cycles, and each
    # collection would scan all of their tables.
    gc.collect()
    gc.disable()
    try:
        FAULTS[fault](trial)
        trial.cluster.run(0 if fault in SHORTAGES else trial.deadlines.recovery + 0.001)
        trial.ask()
    except InvariantBroken as broken:
        trial.complaints.append(str(broken).partition("\n")[0])
    finally:
        gc.enable()
    if errors := "; ".join(map(str, [*trial.judge.findings.values(), *trial.complaints])):
        print(f"# seed {seed} failed with these settings: {describe(trial.settings)}", flush=True)
    return Run(
        revision=at,
        seed=seed,
        outcome=errors or RIGHT,
        seconds=round(time.monotonic() - begun, 1),
        fault=fault,
        nodes=len(trial.names),
        behind_nat=len(trial.hidden),
        keyed=keyed,
        settings=profile,
        false_suspicions=trial.judge.false_suspicions,
        virtual_seconds=round(trial.cluster.now, 1),
        frames=trial.cluster.world.network.traffic.frames,
    )
