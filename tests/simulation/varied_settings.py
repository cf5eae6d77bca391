"""Chooses the environment variables of simulated nodes by seed, and applies them.

A *profile* is a way of choosing the variables:

    default        No variable is set.
    specification  Every node has the example values from the specification.
    random         Every node has the same random values, of a size that operators might choose.
    mixed          The nodes form two groups with different values, as during a rollout.
    extreme        Every node has the same random values, which are very small or very large.

The variables go through `gossip.conf.loading.load`, so a simulated node gets the configuration
that a real node would get from them.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from random import Random
from typing import Any

from msgspec.structs import asdict, replace

from gossip.conf.loading import load
from gossip.core.errors import ConfigurationError
from gossip.core.machine.config import Config
from gossip.sim.cluster import Cluster
from gossip.sim.judge.agreement import Configured
from gossip.sim.scenario import Operation

type Variables = dict[str, str]
type Choices = Mapping[str, Sequence[int]]

PROFILES = ("default", "specification", "random", "mixed", "extreme")
SPECIFICATION: Variables = {
    "GOSSIP_INTERVAL": "5000",
    "GOSSIP_FANOUT": "3",
    "GOSSIP_MAX_TTL": "5",
    "GOSSIP_HEARTBEAT_INTERVAL": "10000",
    "GOSSIP_SUSPICION_TIMEOUT": "30000",
    "GOSSIP_CLEANUP_TIMEOUT": "60000",
    "GOSSIP_MAX_MESSAGE_HISTORY": "1000",
}
"""The specification's example. Its other two variables are addresses, which the simulator sets."""
_USUAL: Choices = {
    "GOSSIP_INTERVAL": (500, 1_000, 2_000, 5_000, 10_000, 30_000),
    "GOSSIP_FANOUT": (1, 1, 2, 3, 5, 10),
    "GOSSIP_MAX_TTL": (1, 2, 3, 5, 10),
    "GOSSIP_HEARTBEAT_INTERVAL": (1_000, 2_000, 5_000, 10_000, 30_000),
    "GOSSIP_SUSPICION_TIMEOUT": (3_000, 5_000, 10_000, 30_000, 60_000, 90_000),
    "GOSSIP_CLEANUP_TIMEOUT": (5_000, 10_000, 30_000, 60_000, 120_000, 300_000),
    "GOSSIP_MAX_MESSAGE_HISTORY": (1, 10, 100, 1_000, 10_000),
}
_EXTREME: Choices = {
    "GOSSIP_INTERVAL": (200, 60_000),
    "GOSSIP_FANOUT": (1, 64),
    "GOSSIP_MAX_TTL": (1, 255),
    "GOSSIP_HEARTBEAT_INTERVAL": (200, 60_000),
    "GOSSIP_SUSPICION_TIMEOUT": (500, 1_000, 2_000, 120_000),
    "GOSSIP_CLEANUP_TIMEOUT": (100, 2_000, 3_600_000),
    "GOSSIP_PROBE_INTERVAL": (200, 5_000),
    "GOSSIP_MAX_MESSAGE_HISTORY": (1, 2),
}
_CHANCE_OF_BEING_SET = 0.6


class Configure(Operation, frozen=True):
    """Set environment variables for the next process on these hosts, or on all hosts."""

    variables: Variables
    hosts: tuple[str, ...] = ()

    def apply(self, cluster: Cluster) -> None:
        fields = config_fields(self.variables)
        for name in self.hosts or cluster.hosts:
            host = cluster.hosts[name]
            host.config = replace(host.config, **fields)
            cluster.world.history.add(Configured(cluster.now, name, host.config))

    @property
    def config(self) -> Config:
        """The configuration that a real node would get from these variables."""
        return _load(self.variables)

    def __str__(self) -> str:
        assignments = " ".join(f"{name}={value}" for name, value in self.variables.items())
        return f"{assignments or 'no variables'} on {' '.join(self.hosts) or 'all nodes'}"


def config_fields(variables: Variables) -> dict[str, Any]:
    """Return the fields of `Config` that these variables change, with their new values.

    Raises:
        ConfigurationError: A real node would refuse to start with these variables.
    """
    defaults, loaded = asdict(_load({})), asdict(_load(variables))
    return {name: value for name, value in loaded.items() if value != defaults[name]}


def _load(variables: Variables) -> Config:
    return load(variables, Path("/")).core(node_id="", public_key="")


def choose_settings(profile: str, seed: int, hosts: Sequence[str]) -> tuple[Configure, ...]:
    """Return the operations that configure these hosts. Apply them before the nodes start.

    This has its own random generator, so a seed has the same faults with every profile.
    """
    rng = Random(f"settings/{seed}")
    match profile:
        case "default":
            return ()
        case "specification":
            return (Configure(SPECIFICATION),)
        case "random":
            return (Configure(_draw(rng, _USUAL)),)
        case "extreme":
            return (Configure(_draw(rng, _EXTREME)),)
        case "mixed":
            return _two_groups(rng, hosts)
    raise ValueError(f"Unknown profile {profile!r}. Choose one of {', '.join(PROFILES)}.")


def describe(settings: Sequence[Configure]) -> str:
    """Return the variables of each group of nodes as one line of text."""
    return "; ".join(map(str, settings)) or "no variables on all nodes"


def _two_groups(rng: Random, hosts: Sequence[str]) -> tuple[Configure, ...]:
    if rng.random() < 0.3:
        # An operator is pasting the specification's values into one node after another.
        first, second = SPECIFICATION, {}
    else:
        first = second = _draw(rng, _USUAL)
        while not _can_be_mixed(_load(first), _load(second)):
            second = _draw(rng, _USUAL)
    shuffled = rng.sample(hosts, len(hosts))
    split = rng.randint(1, max(1, len(hosts) - 1))
    groups = (first, shuffled[:split]), (second, shuffled[split:])
    return tuple(Configure(variables, tuple(sorted(group))) for variables, group in groups if group)


def _can_be_mixed(one: Config, other: Config) -> bool:
    """Return True if these differ, but not in the cleanup timeout, on which nodes must agree."""
    return one != other and one.cleanup_timeout == other.cleanup_timeout


def _draw(rng: Random, choices: Choices) -> Variables:
    """Draw values for some of the variables, and repeat until the loader accepts them."""
    while True:
        variables = {
            name: str(rng.choice(values))
            for name, values in choices.items()
            if rng.random() < _CHANCE_OF_BEING_SET
        }
        with suppress(ConfigurationError):
            if config_fields(variables):
                return variables
