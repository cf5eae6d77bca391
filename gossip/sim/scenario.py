"""Scenarios, which describe a simulated cluster and a sequence of operations on it.

The `repr` of a `Scenario` is the Python code that builds it. If a seed fails, you can paste its
scenario into a test and simplify it there.
"""

from typing import Any

import msgspec

from gossip.core.machine.events import Copies
from gossip.core.replica.sync_status import SyncStatus
from gossip.sim.cluster import Cluster
from gossip.sim.conditions import Conditions


class Operation(msgspec.Struct, frozen=True):
    """One step of a scenario."""

    def apply(self, cluster: Cluster) -> None:
        """Carry out this step."""
        raise NotImplementedError


class Start(Operation, frozen=True):
    """Start the nodes on `hosts` (by default, all), waiting `apart` seconds after each one."""

    hosts: tuple[str, ...] = ()
    apart: float = 0.0

    def apply(self, cluster: Cluster) -> None:
        cluster.start(*self.hosts, apart=self.apart)


class Establish(Operation, frozen=True):
    """Make all disks look as if they belonged to a long-running cluster that has no data.

    Apply this before starting any node. Otherwise, each node counts as new until it has been
    connected to fully synced peers for ten minutes. A new node may repeat its initial sync when it
    meets a peer with more data.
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
    """Write a key on this host, unless it is down. `value` is normalized JSON, or None
    to delete.
    """

    host: str
    key: str
    value: bytes | None
    lifetime: int | None = None
    """Milliseconds until the entry expires, or None if it never does."""

    def apply(self, cluster: Cluster) -> None:
        cluster.write(self.host, self.key, self.value, self.lifetime)


class Batch(Operation, frozen=True):
    """Write new values to these keys on this host, in one atomic batch."""

    host: str
    keys: tuple[str, ...]
    copies: Copies = 1

    def apply(self, cluster: Cluster) -> None:
        cluster.clients.batch(self.host, self.keys, self.copies)


class Kill(Operation, frozen=True):
    """Kill a process. With `dark`, simulate a power failure, which sends no TCP resets."""

    host: str
    dark: bool = False

    def apply(self, cluster: Cluster) -> None:
        cluster.kill(self.host, dark=self.dark)


class Stall(Operation, frozen=True):
    """Suspend a process for `seconds`."""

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
    """Start a stopped or killed node again, with its old disk or an empty one."""

    host: str
    keep_disk: bool = True

    def apply(self, cluster: Cluster) -> None:
        cluster.restart(self.host, keep_disk=self.keep_disk)


class Partition(Operation, frozen=True):
    """Partition `hosts` from `others`, or by default from all other hosts."""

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
    """Set a host's wall clock to `ahead` milliseconds after the true time."""

    host: str
    ahead: int

    def apply(self, cluster: Cluster) -> None:
        cluster.hosts[self.host].skew = self.ahead


class SetKey(Operation, frozen=True):
    """Give a host the correct cluster key or a wrong one, effective from its next start."""

    host: str
    right: bool = True

    def apply(self, cluster: Cluster) -> None:
        cluster.hosts[self.host].set_key(right=self.right)


class FailDisk(Operation, frozen=True):
    """Make a host's disk fail, or work again."""

    host: str
    failing: bool
    in_doubt: bool = False
    """If True, only the fsync fails, so the outcome of a commit is unknown."""

    def apply(self, cluster: Cluster) -> None:
        unsynced = self.failing and self.in_doubt
        cluster.hosts[self.host].fail_disk(failing=self.failing and not unsynced, unsynced=unsynced)


class Damage(Operation, frozen=True):
    """Corrupt up to `rows` random rows on the disk of a node that isn't running."""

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
    """Restore the latest backup to the disk of a node that isn't running."""

    host: str

    def apply(self, cluster: Cluster) -> None:
        cluster.hosts[self.host].restore()


class Replace(Operation, frozen=True):
    """Stop or kill a node, start it on an empty disk, and wait until it is ready.

    Fails if either the shutdown or the startup takes more than `within` seconds.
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
    """Make the clients run an average of `rate` write operations per second from now on."""

    rate: float

    def apply(self, cluster: Cluster) -> None:
        cluster.clients.load(self.rate)


class AskForCopies(Operation, frozen=True):
    """Make many of the clients' writes ask to be stored on 2, 3 or all nodes from now on."""

    def apply(self, cluster: Cluster) -> None:
        cluster.clients.copies = True


class Fill(Operation, frozen=True):
    """Write `keys` new keys on this host all at once, each with a value of `size` bytes."""

    host: str
    keys: int
    size: int

    def apply(self, cluster: Cluster) -> None:
        cluster.clients.fill(self.host, self.keys, self.size)


class Clear(Operation, frozen=True):
    """Delete the keys that `Fill` wrote and that a read finds on `hosts` (by default, all)."""

    hosts: tuple[str, ...] = ()

    def apply(self, cluster: Cluster) -> None:
        cluster.clients.clear(self.hosts or cluster.hosts)


class SetConditions(Operation, frozen=True):
    """Change the conditions of the network from now on."""

    conditions: Conditions

    def apply(self, cluster: Cluster) -> None:
        cluster.world.set_conditions(self.conditions)


class Converge(Operation, frozen=True):
    """Wait until running nodes not in `but` have the same entries; fail after `within` seconds."""

    within: float
    but: tuple[str, ...] = ()

    def apply(self, cluster: Cluster) -> None:
        cluster.wait_for(lambda: cluster.equal(but=self.but), within=self.within, every=1.0)


class Settle(Operation, frozen=True):
    """Wait until the running nodes have the same entries and correct member lists.

    Each node must list all other running nodes as active. A node that is down must be unlisted or
    have the status `lost`. Fails after `within` seconds.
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
    """The hosts that accept no connections, as if they were behind NAT."""
    left_out: tuple[str, ...] = ()
    """Nodes that the final check of entries and member lists skips. Ignored if `judged` is set."""
    judged: bool = False
    """Whether to verify the run with the consistency checker, instead of comparing final entries.

    If True, clients read and watch on all nodes throughout the run. Each write to a key must have a
    different value, because the checker identifies writes by their values.
    """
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
