"""A simulated machine with a clock and a disk, on which a node can be started repeatedly."""

import random
from collections.abc import Callable
from math import inf

from msgspec.structs import replace

from gossip.core.machine.config import Config
from gossip.core.machine.events import Copies, Instant, KeyWrite, RequestId, Started
from gossip.core.node import Node
from gossip.core.replica.conditions import Condition
from gossip.core.trust.admission_rules import Admission, ClusterKey, Rules
from gossip.sim import history
from gossip.sim.disk import Disk
from gossip.sim.history import FaultKind, InjectedFault
from gossip.sim.process import Process
from gossip.sim.services import Services
from gossip.sim.world import World

EPOCH = 1_800_000_000_000
"""The Unix time, in milliseconds, at which every simulation begins."""

MakeNode = Callable[[Config, random.Random], Node]


class Host:
    """A machine, which outlives its processes. Faults injected here are recorded in the history."""

    def __init__(self, name: str, config: Config, world: World, make_node: MakeNode) -> None:
        self.name = name
        self.config = config
        self.disk = Disk()
        self.seeds: tuple[str, ...] = ()
        """The names of this host's bootstrap peers."""
        self.process: Process | None = None
        self.make_process: Callable[..., Process] = Process
        """The process factory. Tests replace it to simulate the CPU time that events take."""
        self._world = world
        self._make_node = make_node
        self._starts = 0
        self._skew = 0
        self._backup = 0.0, Disk()
        if config.gossip_endpoint is not None:
            world.network.register(config.gossip_endpoint, name)

    @property
    def up(self) -> bool:
        """Whether this host's node process is running. False once the process is asked to stop."""
        return self.process is not None and self.process.alive and not self.process.stopping

    @property
    def node(self) -> Node:
        """The node of the most recent process. Raises `RuntimeError` if none was ever started."""
        if self.process is None:
            raise RuntimeError(f"The host {self.name} was never started. Call start() first.")
        return self.process.node

    @property
    def services(self) -> Services:
        """The client API of the most recent process. Raises `RuntimeError` if there is none."""
        if self.process is None:
            raise RuntimeError(f"The host {self.name} was never started. Call start() first.")
        return Services(self.process, self._world)

    @property
    def skew(self) -> int:
        """Milliseconds by which the wall clock is ahead."""
        return self._skew

    @skew.setter
    def skew(self, ahead: int) -> None:
        self._skew = ahead
        self._world.history.end(self._world.scheduler.now, self.name, FaultKind.CLOCK)
        if ahead:
            self._record(FaultKind.CLOCK, amount=ahead / 1000)

    def clock(self) -> Instant:
        """Return this host's monotonic time and wall-clock time."""
        now = self._world.scheduler.now
        return Instant(now, EPOCH + int(now * 1000) + self.skew)

    def start(self) -> None:
        """Start a node with the data on the disk."""
        if self.process is not None and self.process.alive:
            raise RuntimeError(f"The host {self.name} is already running.")
        disk, world = self.disk, self._world
        self._starts += 1
        rng = random.Random(f"{world.seed}/{self.name}/{self._starts}")  # noqa: S311  # to repeat
        node = self._make_node(self.config, rng)
        disk.incarnation = max(self.clock().wall, disk.incarnation + 1)
        hashes = self.config.limits.tombstone_hashes
        process = self.process = self.make_process(self.name, node, disk, world, self.clock, hashes)
        world.history.add(history.ProcessStarted(world.scheduler.now, self.name, self.seeds))
        process.feed(disk.load())
        world.network.listen(process)
        peers, damaged = tuple(disk.peers.values()), tuple(sorted(disk.damaged))
        process.feed(Started(disk.incarnation, peers, disk.sync_status, damaged))
        world.ledger.check_restored(self.name, disk, node.get)

    def write(
        self,
        key: str,
        value: bytes | None,
        lifetime: int | None = None,
        only_if: Condition | None = None,
    ) -> RequestId | None:
        """Pass a write or a delete directly to the core. Returns None if this node is down.

        This is for tests of the core. It skips the waits and checks that apply to real requests, so
        use `services` to simulate a client.
        """
        return self.batch(KeyWrite(key, value, only_if, lifetime))

    def batch(
        self, *writes: KeyWrite, copies: Copies = 1, then: Callable[[], None] | None = None
    ) -> RequestId | None:
        """Pass several writes directly to the core as one atomic batch.

        The keys must be different. `then` is called after the reply.
        """
        if self.process is None or not self.up:
            return None
        request = self.process.expect(writes)
        self.process.write(request, writes, copies, then)
        return request

    def stall(self, seconds: float) -> None:
        """Suspend the process for `seconds`. Its events are queued until it resumes."""
        if self.process is not None and self.up:
            self._record(FaultKind.STALLED, seconds)
            self.process.stall(seconds)

    def kill(self, *, dark: bool) -> None:
        """Kill the process. With `dark`, simulate a power failure, which sends no TCP resets."""
        if self.process is not None and self.process.alive:
            self._record(FaultKind.KILLED)
            self.process.kill(dark=dark)

    def stop(self) -> None:
        """Ask the process to shut down."""
        if self.process is not None and self.up:
            self._record(FaultKind.STOPPED)
            self.process.stop()

    def set_key(self, *, right: bool) -> None:
        """Configure the correct cluster key or a wrong one, effective from the next start."""
        key = ClusterKey(32 * (b"r" if right else b"w"))
        self.config = replace(self.config, admission=Rules(mode=Admission.REQUIRE, keys=(key,)))
        self._world.history.end(self._world.scheduler.now, self.name, FaultKind.WRONG_KEY)
        if not right:
            self._record(FaultKind.WRONG_KEY)

    def lose_disk(self) -> None:
        """Replace the disk by an empty one, for the next process."""
        self.disk = Disk()
        self._world.history.end(self._world.scheduler.now, self.name, FaultKind.DISK)
        self._record(FaultKind.WIPED, 0)

    def fail_disk(self, *, failing: bool = False, unsynced: bool = False) -> None:
        """Make commits (`failing`) or fsync (`unsynced`) fail. With neither, repair the disk."""
        self.disk.failing, self.disk.unsynced = failing, unsynced
        self._world.history.end(self._world.scheduler.now, self.name, FaultKind.DISK)
        if failing or unsynced:
            self._record(FaultKind.DISK)

    def damage(self, key: str) -> None:
        """Corrupt the stored row of this key. The node notices at its next start."""
        self.disk.damage(key, self._world.rng)
        self._record(FaultKind.DAMAGED, 0, key=key)

    def back_up(self) -> None:
        """Copy the disk as it is now."""
        self._backup = self._world.scheduler.now, self.disk.copy()

    def restore(self) -> None:
        """Replace the disk by the latest backup, for the next process."""
        now, (taken, backup) = self._world.scheduler.now, self._backup
        self.disk = backup.copy()
        self._world.history.end(now, self.name, FaultKind.DISK)
        self._record(FaultKind.RESTORED, 0, amount=now - taken)

    def _record(
        self, kind: FaultKind, lasts: float = inf, amount: float = 0.0, key: str = ""
    ) -> None:
        now = self._world.scheduler.now
        self._world.history.add(InjectedFault(now, self.name, kind, now + lasts, amount, key))
