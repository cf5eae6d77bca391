"""Checks that nodes converge, and that they report a problem while they haven't.

The kinds of finding are:

    healthy    A node reports good health for minutes, although its data differs from that of
               all the peers that it can reach.
    unmarked   For a minute, a node reports a key as missing although most nodes have it, and
               doesn't mark the response as stale.
    apart      The nodes have different values at the end.
    unready    A node isn't ready at the end, or the only node that has all the data starts to
               report that it is unready or incomplete.
    hasty      A node is ready before it has caught up.

These times apply to the default settings. They grow if the history has a `Configured` record for a
node that repairs its data more slowly, or that takes longer to detect a failed member. In the exact
limits below, R is the `repair_delay` and D is the `detection_delay` of the slowest node. Both are 0
with the default settings.

    healthy    150 + R seconds.
    unmarked   The greater of 60 + R and 30 + D seconds.
    apart      60 + R seconds after the last fault ends. This is how long the scenarios in
               `tests/simulation/troubles.py` wait before their final reads.
"""

from gossip.core.health import Problem
from gossip.core.machine.config import Config
from gossip.sim.history import FaultKind, HealthChecked, Observation, ProcessStarted
from gossip.sim.judge.checker_state import INCOMPLETE, CheckerState, is_complete

_LONG = 150.0
"""Seconds for which a node with default settings may report that it is healthy while its data
differs from that of its peers: two minutes, plus a few rounds to notice the difference."""
_UNMARKED = 60.0
"""Seconds for which a node with default settings may be missing a key that most nodes have.

After that, the node must either return the key or mark its responses as stale.
"""
_REPAIR_RESERVE = 15.0
"""Seconds that the checker's default deadlines allow for anti-entropy: three 5-second rounds."""
_DETECTION_RESERVE = 30.0
"""Seconds of extra failure detection time that are already included in `_UNMARKED`.

`_UNMARKED` is the deadline for a node that is missing a key to mark its responses as stale. It is
extended if a node's settings delay failure detection by more than this.
"""
_EVERY = 10.0
"""The minimum seconds between two comparisons of one node with its peers."""


class Configured(Observation):
    """Records a node's settings, so that the checker can extend its deadlines to suit them.

    A node without this record is assumed to use the default intervals and timeouts.
    """

    config: Config


def repair_delay(config: Config) -> float:
    """Return the extra seconds that anti-entropy may need with `config`, compared to the defaults.

    The checker normally allows three rounds. It allows six with a fanout of 1, because a round with
    only one peer is more likely to miss the nodes that have the data. `GOSSIP_INTERVAL` sets the
    time between rounds, and `GOSSIP_FANOUT` sets the fanout.
    """
    rounds = 6 if config.fanout == 1 else 3
    return max(0.0, rounds * config.interval - _REPAIR_RESERVE)


def detection_delay(config: Config) -> float:
    """Return the extra seconds to allow for a custom suspicion timeout and for slower probes.

    `GOSSIP_SUSPICION_TIMEOUT` counts in full, unless it is `auto`. Eight seconds are added for each
    second by which `GOSSIP_PROBE_INTERVAL` exceeds its default of one second. For example, the
    result is 30 with `GOSSIP_SUSPICION_TIMEOUT=30000` and the default probe interval.
    """
    timeout = config.suspicion_timeout if config.suspicion_timeout_is_set else 0.0
    return timeout + 8 * max(0.0, config.probe_interval - 1)


class AgreementChecker:
    """Compares the latest responses of the nodes."""

    def __init__(self, state: CheckerState) -> None:
        self._state = state
        self._repair_delay = self._detection_delay = 0.0
        """Extra seconds to allow for anti-entropy and failure detection on the slowest node."""
        self._compared: dict[str, float] = {}
        self._odd: dict[str, dict[tuple[str, bytes | None], float]] = {}
        """Tracks how long each node has disagreed with all reachable peers while reporting good
        health. For each node, it maps a differing (key, value) pair to when it was first seen.
        """
        self._lacking: dict[str, dict[str, float]] = {}
        """For each node and key, when the node began to wrongly report the key as missing.

        A response is wrong if most nodes have the key and the response isn't marked as stale.
        """
        self._met: set[str] = set()
        """The nodes that have listed at least one other member since they started."""
        self._complete: set[str] = set()
        """The nodes whose latest health check reported that they have all the data."""

    def take(self, record: Observation) -> None:
        """Process the next record of the client history, and verify it if it is a health check."""
        node = record.node
        match record:
            case Configured(config=config):
                self._repair_delay = max(self._repair_delay, repair_delay(config))
                self._detection_delay = max(self._detection_delay, detection_delay(config))
            case ProcessStarted():
                self._odd.pop(node, None)
                self._lacking.pop(node, None)
                self._met.discard(node)
                self._complete.discard(node)
            case HealthChecked():
                self._check_readiness(record)
                self._check(record)

    def finish(self) -> None:
        """Check that all running nodes are ready and return the same values."""
        state = self._state
        for node in state.running:
            # A node with a quota problem must be ready, but may report incomplete data. Nodes
            # report that for two minutes after their quota makes them reject a peer's entry.
            health = state.health.get(node)
            if health and not (
                health.ready if state.says(node, Problem.QUOTA) else is_complete(health)
            ):
                state.find("unready", node, "", f"its health check reports {health.reasons}")
        for key in state.writes:
            # Treat a 503 like a missing key. If a key's only copy is corrupt, its node keeps
            # responding with 503, while the other nodes report the key as missing.
            results = {node: state.values[node].get(key) for node in state.running}
            if len(set(results.values())) > 1:
                text = ", ".join(f"{node} {value!r:.30}" for node, value in results.items())
                state.find("apart", next(iter(results)), key, text)

    def _check_readiness(self, health: HealthChecked) -> None:
        state, node = self._state, health.node
        if health.ready and not health.caught_up:
            state.find("hasty", node, "", f"the node is ready, but reports {health.reasons}")
        if is_complete(health):
            self._complete.add(node)
        elif node in self._complete:
            self._complete.remove(node)
            peers = [state.health.get(peer) for peer in state.running if peer != node]
            only = peers and all(each and each.stale in INCOMPLETE for each in peers)
            if only and not state.says(node, Problem.QUOTA):
                state.find("unready", node, "", f"no node has all the data: {health.reasons}")

    def _check(self, health: HealthChecked) -> None:
        node = health.node
        if not health.alone:
            self._met.add(node)
        if not health.healthy:
            self._odd.pop(node, None)
        if health.stale is not None or node not in self._met:
            self._lacking.pop(node, None)
        if health.at >= self._compared.get(node, 0.0) + _EVERY:
            self._compared[node] = health.at
            self._miss(node)
            if health.healthy:
                self._compare(node)

    def _miss(self, node: str) -> None:
        """Track the keys that this node reports as missing although most nodes have them.

        A key counts only if those nodes agree on its value, and the value doesn't expire.
        """
        state, faults, now = self._state, self._state.faults, self._state.now
        before, self._lacking[node] = self._lacking.get(node, {}), {}
        span = now - _EVERY, now
        if faults.during("", *span, FaultKind.LOSS, FaultKind.SLOW) or not faults.runs(node, *span):
            return
        peers = [
            state.values[peer]
            for peer in state.running
            if peer in self._complete
            and faults.runs(peer, *span)
            and not faults.during(peer, *span, FaultKind.WRONG_KEY)
        ]
        limit = _UNMARKED + max(self._repair_delay, self._detection_delay - _DETECTION_RESERVE)
        for key in [key for key, value in state.values[node].items() if value is None]:
            shown = [value for values in peers if (value := values.get(key)) is not None]
            if 2 * len(shown) <= len(faults.nodes) or len(set(shown)) > 1:
                continue
            write = state.writes[key].by_value.get(shown[0])
            if write and write.invoked.ttl is None:
                since = self._lacking[node][key] = before.get(key, now)
                if now - since >= limit:
                    state.find("unmarked", node, key, f"missing {write} since {since:.3f} s")

    def _compare(self, node: str) -> None:
        state, now = self._state, self._state.now
        peers = [
            peer
            for peer in state.running
            if peer != node and state.faults.reach(node, peer, now - _EVERY, now)
        ]
        before = self._odd.get(node, {})
        self._odd[node] = odd = {
            (key, value): before.get((key, value), now)
            for key, value in state.values[node].items()
            if peers and all(self._differ(node, peer, key) for peer in peers)
        }
        for (key, value), since in odd.items():
            if now - since >= _LONG + self._repair_delay:
                state.find(
                    "healthy", node, key, f"no peer has had {value!r:.30} since {since:.3f} s"
                )

    def _differ(self, node: str, peer: str, key: str) -> bool:
        state = self._state
        mine = state.values[node][key]
        theirs = state.values[peer].get(key, mine)
        if mine == theirs:
            return False
        # Each node expires entries by its own clock, so different clocks can explain a missing key.
        clocks = {state.faults.ahead(each, state.now, state.now) for each in (node, peer)}
        expires = any(write.invoked.ttl is not None for write in state.writes[key].all)
        return not (expires and len(clocks) > 1 and None in (mine, theirs))
