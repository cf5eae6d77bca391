"""Scenarios: the operations on a simulated cluster, as a value.

The repr of a `Scenario` is the Python code that builds it. So the scenario of a seed that fails can
be pasted into a test and cut down there.
"""

from typing import Any

import msgspec

from gossip.core.events import Copies
from gossip.core.replica.sync_status import SyncStatus
from gossip.sim.cluster import Cluster
from gossip.sim.conditions import Conditions


class Operation(msgspec.Struct, frozen=True):
    """One step of a scenario."""

    def apply(self, cluster: Cluster) -> None:
        """Carry out this step."""
        raise NotImplementedError


class Start(Operation, frozen=True):
    """Start the nodes of these hosts, or of all, so many seconds apart."""

    hosts: tuple[str, ...] = ()
    apart: float = 0.0

    def apply(self, cluster: Cluster) -> None:
        cluster.start(*self.hosts, apart=self.apart)


class Establish(Operation, frozen=True):
    """Before the first start, give all hosts the disks of an old cluster without keys.

    A store follows other rules in its first ten minutes, which is longer than most scenarios.
    """

    def apply(self, cluster: Cluster) -> None:
        for host in cluster.hosts.values():
            host.disk.sync_status = SyncStatus(contact=host.clock().wall)


class Run(Operation, frozen=True):
    """Let virtual time pass."""

    seconds: float

    def apply(self, cluster: Cluster) -> None:
        cluster.run(self.seconds)


class Write(Operation, frozen=True):
    """Write normalised JSON, or delete (None), at this host if its node is up."""

    host: str
    key: str
    value: bytes | None
    lifetime: int | None = None
    """Milliseconds until the entry expires; None: never."""

    def apply(self, cluster: Cluster) -> None:
        cluster.write(self.host, self.key, self.value, self.lifetime)


class Batch(Operation, frozen=True):
    """Write new values of these keys at this host, all or none."""

    host: str
    keys: tuple[str, ...]
    copies: Copies = 1

    def apply(self, cluster: Cluster) -> None:
        cluster.clients.batch(self.host, self.keys, self.copies)


class Kill(Operation, frozen=True):
    """End a process without warning; a dark host does not even reset its connections."""

    host: str
    dark: bool = False

    def apply(self, cluster: Cluster) -> None:
        cluster.kill(self.host, dark=self.dark)


class Stall(Operation, frozen=True):
    """Suspend a process for so many seconds."""

    host: str
    seconds: float

    def apply(self, cluster: Cluster) -> None:
        cluster.stall(self.host, self.seconds)


class Stop(Operation, frozen=True):
    """Ask a node to shut down."""

    host: str

    def apply(self, cluster: Cluster) -> None:
        cluster.stop(self.host)


class Restart(Operation, frozen=True):
    """Start a node that has ended, on its old disk or on an empty one."""

    host: str
    keep_disk: bool = True

    def apply(self, cluster: Cluster) -> None:
        cluster.restart(self.host, keep_disk=self.keep_disk)


class Partition(Operation, frozen=True):
    """Cut these hosts off from others, or from all others."""

    hosts: tuple[str, ...]
    reset: bool = False
    others: tuple[str, ...] | None = None

    def apply(self, cluster: Cluster) -> None:
        cluster.partition(self.hosts, self.others, reset=self.reset)


class Heal(Operation, frozen=True):
    """End all partitions."""

    def apply(self, cluster: Cluster) -> None:
        cluster.heal()


class SetClock(Operation, frozen=True):
    """Set a host's wall clock so many milliseconds ahead of the true time."""

    host: str
    ahead: int

    def apply(self, cluster: Cluster) -> None:
        cluster.hosts[self.host].skew = self.ahead


class SetKey(Operation, frozen=True):
    """Give the next process of a host the key of the cluster, or a wrong one."""

    host: str
    right: bool = True

    def apply(self, cluster: Cluster) -> None:
        cluster.hosts[self.host].set_key(right=self.right)


class FailDisk(Operation, frozen=True):
    """Make a host's disk fail, or work again."""

    host: str
    failing: bool
    in_doubt: bool = False
    """Only the fsync fails, so the outcome of a commit is unknown."""

    def apply(self, cluster: Cluster) -> None:
        unsynced = self.failing and self.in_doubt
        cluster.hosts[self.host].fail_disk(failing=self.failing and not unsynced, unsynced=unsynced)


class Damage(Operation, frozen=True):
    """Flip a bit in so many random rows on the disk of a node that has ended."""

    host: str
    rows: int = 1

    def apply(self, cluster: Cluster) -> None:
        host = cluster.hosts[self.host]
        keys = sorted(host.disk.entries)
        for key in cluster.world.rng.sample(keys, min(self.rows, len(keys))):
            host.damage(key)


class BackUp(Operation, frozen=True):
    """Copy a host's disk."""

    host: str

    def apply(self, cluster: Cluster) -> None:
        cluster.hosts[self.host].back_up()


class Restore(Operation, frozen=True):
    """Put the latest backup on the disk of a node that has ended."""

    host: str

    def apply(self, cluster: Cluster) -> None:
        cluster.hosts[self.host].restore()


class Replace(Operation, frozen=True):
    """Stop or kill a node, start it on an empty disk, and wait until it is ready.

    Fails after `within` seconds.
    """

    host: str
    orderly: bool = True
    within: float = 90.0

    def apply(self, cluster: Cluster) -> None:
        host = cluster.hosts[self.host]
        if self.orderly:
            cluster.stop(self.host)
        else:
            host.kill(dark=False)
        cluster.wait_for(lambda: host.process is None or not host.process.alive, within=self.within)
        cluster.restart(self.host, keep_disk=False)
        cluster.wait_for(lambda: host.node.ready, within=self.within)
        cluster.clients.poll_all()


class Load(Operation, frozen=True):
    """Let the clients of a judged scenario send so many writes a second from now on."""

    rate: float

    def apply(self, cluster: Cluster) -> None:
        cluster.clients.load(self.rate)


class AskForCopies(Operation, frozen=True):
    """Let most writes of the load ask for two copies, three or all, from now on."""

    def apply(self, cluster: Cluster) -> None:
        cluster.clients.copies = True


class Fill(Operation, frozen=True):
    """Write so many new keys with values of so many bytes at this host, all at once."""

    host: str
    keys: int
    size: int

    def apply(self, cluster: Cluster) -> None:
        cluster.clients.fill(self.host, self.keys, self.size)


class Clear(Operation, frozen=True):
    """Delete the keys of `Fill` that these hosts show, or any."""

    hosts: tuple[str, ...] = ()

    def apply(self, cluster: Cluster) -> None:
        cluster.clients.clear(self.hosts or cluster.hosts)


class SetConditions(Operation, frozen=True):
    """Change the conditions of the network from now on."""

    conditions: Conditions

    def apply(self, cluster: Cluster) -> None:
        cluster.world.set_conditions(self.conditions)


class Converge(Operation, frozen=True):
    """Wait until all nodes except `but` have the same entries; fail after `within` seconds."""

    within: float
    but: tuple[str, ...] = ()

    def apply(self, cluster: Cluster) -> None:
        cluster.wait_for(lambda: cluster.equal(but=self.but), within=self.within, every=1.0)


class Settle(Operation, frozen=True):
    """Wait until all nodes have the same entries and list exactly each other, as active.

    Fails after `within` seconds.
    """

    within: float

    def apply(self, cluster: Cluster) -> None:
        cluster.wait_for(
            lambda: cluster.equal() and cluster.complete(), within=self.within, every=1.0
        )


class Scenario(msgspec.Struct, frozen=True, kw_only=True):
    """A cluster and the operations on it, in order."""

    seed: int
    size: int
    conditions: Conditions = Conditions()
    settings: dict[str, Any] = {}
    bootstraps: int = 1
    unreachable: tuple[str, ...] = ()
    """Hosts that nobody can dial."""
    left_out: tuple[str, ...] = ()
    """Nodes whose entries may differ at the end, because their clocks are impossible."""
    judged: bool = False
    """Clients read and watch at all nodes throughout, and their history decides, not the entries.
    No two writes of a key may then have the same value."""
    operations: tuple[Operation, ...]

    def run(self, keep_trace: int = 0) -> Cluster:
        """Run the operations and verify the cluster at the end. Raises `InvariantBroken`."""
        cluster = Cluster(
            self.seed,
            self.size,
            conditions=self.conditions,
            settings=self.settings,
            bootstraps=self.bootstraps,
            unreachable=self.unreachable,
            keep_trace=keep_trace,
        )
        if self.judged:
            cluster.clients.begin()
        for operation in self.operations:
            operation.apply(cluster)
        if self.judged:
            cluster.judge()
        else:
            cluster.verify(but=self.left_out)
        return cluster
