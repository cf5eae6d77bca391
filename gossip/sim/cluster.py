"""A simulated cluster in virtual time, with methods to control and inspect it.

Hosts are named `n000`, `n001` and so on. The same seed and the same calls always produce the same
events.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping
from math import inf
from typing import Any

from gossip.core.machine.config import Config
from gossip.core.machine.effects import NoticeKind
from gossip.core.machine.events import KeyWrite, RequestId, SendRequested
from gossip.core.machine.message_items import Outgoing
from gossip.core.node import Node
from gossip.core.replica.entries import Entry
from gossip.sim.clients import Clients
from gossip.sim.conditions import Conditions
from gossip.sim.history import FaultKind, InjectedFault
from gossip.sim.host import Host, MakeNode
from gossip.sim.invariants import InvariantBroken
from gossip.sim.judge import judge
from gossip.sim.world import Noticed, World


def name_of(index: int) -> str:
    """Return the name and node id of the host with this number."""
    return f"n{index:03}"


def url_of(name: str) -> str:
    """Return the URL at which the node on this host accepts connections."""
    return f"ws://{name}.example:3000/ws"


class Cluster:
    """The hosts of one simulation."""

    def __init__(
        self,
        seed: int,
        size: int,
        *,
        conditions: Conditions | None = None,
        settings: Mapping[str, Any] | None = None,
        bootstraps: int = 1,
        unreachable: Collection[str] = (),
        make_node: MakeNode = Node,
        keep_trace: int = 0,
        keep_notices: Collection[NoticeKind] = tuple(NoticeKind),
    ) -> None:
        """Create `size` hosts, without starting their nodes.

        `settings` overrides fields of `Config` on all hosts. The first `bootstraps` hosts are every
        node's bootstrap peers. The hosts in `unreachable` accept no connections, as if they were
        behind NAT.

        `keep_trace` is the number of recent events to keep as text. `keep_notices` selects the
        kinds of notices to store. Restrict it to save memory in a large cluster, where every node
        reports every join.
        """
        self.world = World(seed, conditions or Conditions(), keep_trace, keep_notices)
        self.hosts: dict[str, Host] = {}
        bootstrap_urls = [url_of(name_of(index)) for index in range(bootstraps)]
        for name in map(name_of, range(size)):
            own = url_of(name)
            fields: dict[str, Any] = {
                "node_id": name,
                "public_key": f"key of {name}",
                "gossip_endpoint": None if name in unreachable else own,
                "api_endpoint": f"http://{name}.example:3000",
                "bootstrap": tuple(url for url in bootstrap_urls if url != own),
                **(settings or {}),
            }
            self.hosts[name] = Host(name, Config(**fields), self.world, make_node)
        for host in self.hosts.values():
            urls = host.config.bootstrap
            host.seeds = tuple(
                name for name in map(name_of, range(bootstraps)) if url_of(name) in urls
            )
        self.clients = Clients(self.hosts, self.world)

    # Time

    @property
    def now(self) -> float:
        """Virtual seconds since the beginning."""
        return self.world.scheduler.now

    def run(self, seconds: float) -> None:
        """Let virtual time pass."""
        self.world.scheduler.run_until(self.now + seconds)

    def wait_for(
        self, condition: Callable[[], bool], *, within: float, every: float = 0.01
    ) -> float:
        """Run the simulation until the condition is true, and return the elapsed seconds.

        The condition is checked every `every` seconds. If it is still false after `within` seconds,
        this raises `InvariantBroken` with a description of the cluster.
        """
        begun = self.now
        while not condition():
            if self.now - begun >= within:
                raise InvariantBroken(f"Condition not met within {within} s: {self.describe()}")
            self.run(every)
        return self.now - begun

    # Operations

    def start(self, *names: str, apart: float = 0.0) -> None:
        """Start the named nodes (by default, all), waiting `apart` seconds after each one."""
        for name in names or self.hosts:
            self.hosts[name].start()
            self.clients.greet(name)
            self.run(apart)

    def kill(self, name: str, *, dark: bool = False) -> None:
        """Kill a process, like `kill -9`.

        With `dark`, simulate a power failure instead, in which peers receive no TCP reset.
        """
        self.hosts[name].kill(dark=dark)

    def stall(self, name: str, seconds: float) -> None:
        """Suspend a process for `seconds`, as with SIGSTOP and SIGCONT."""
        self.hosts[name].stall(seconds)

    def stop(self, name: str) -> None:
        """Ask a node to shut down, as by SIGTERM."""
        self.clients.poll(self.hosts[name])
        self.hosts[name].stop()

    def restart(self, name: str, *, keep_disk: bool = True) -> None:
        """Start a stopped or killed node again, with its old disk or an empty one."""
        host = self.hosts[name]
        if not keep_disk:
            host.lose_disk()
            self.world.ledger.release(other.disk for other in self.hosts.values())
        host.start()
        self.clients.greet(name)

    def write(
        self, name: str, key: str, value: bytes | None, lifetime: int | None = None
    ) -> RequestId | None:
        """Write a key as a client of this node would. Does nothing if the node is down.

        `value` is normalized JSON, or None to delete the key. `lifetime` is the number of
        milliseconds until the entry expires, or None if it never does.
        """
        host = self.hosts[name]
        return host.services.write(KeyWrite(key, value, None, lifetime)) if host.up else None

    def send(self, name: str, *messages: Outgoing) -> None:
        """Send application messages from this node, unless it is down.

        Each recipient collects the messages in `Process.messages`.
        """
        host = self.hosts[name]
        if host.process is not None and host.up:
            host.process.feed(SendRequested(messages))

    def partition(
        self, one: Iterable[str], other: Iterable[str] | None = None, *, reset: bool = False
    ) -> None:
        """Partition the hosts in `one` from `other` (by default, all the rest) until `heal`."""
        here = frozenset(one)
        there = self.hosts.keys() - here if other is None else frozenset(other)
        self.world.network.partition(here, there, reset=reset)
        self.world.history.add(
            InjectedFault(self.now, "", FaultKind.CUT, sides=(here, frozenset(there)))
        )

    def heal(self) -> None:
        """End all partitions."""
        self.world.network.heal()
        self.world.history.end(self.now, "", FaultKind.CUT)

    # Inspecting the cluster

    @property
    def up(self) -> list[Host]:
        """The hosts with a running node that was not asked to stop."""
        return [host for host in self.hosts.values() if host.up]

    def get(self, name: str, key: str) -> Entry | None:
        """Return this host's entry for a key, which may be a tombstone."""
        return self.hosts[name].node.get(key)

    def visible(self, key: str, value: bytes | None) -> bool:
        """Return whether every running node has this value. None stands for a tombstone."""
        entries = (host.node.get(key) for host in self.up)
        return all(entry is not None and entry.raw == value for entry in entries)

    def equal(self, *, but: Collection[str] = ()) -> bool:
        """Return whether the running nodes have the same entries. Nodes in `but` are ignored."""
        first, *others = (host for host in self.up if host.name not in but)
        reference = list(first.node.entries())
        return all(list(host.node.entries()) == reference for host in others)

    def complete(
        self, *, statuses: tuple[str, ...] = ("active",), but: Collection[str] = ()
    ) -> bool:
        """Return whether the member lists of all running nodes are correct.

        Each node must list all other running nodes, each with one of `statuses`. A node that is
        down must be unlisted or have the status `lost`. The nodes in `but` are ignored.
        """
        judges = (host for host in self.up if host.name not in but)
        return not any(self._misjudged(host, statuses).keys() - set(but) for host in judges)

    def statuses(self, name: str) -> dict[str, str]:
        """Return the status of each member that this host lists, except failed (`lost`) ones."""
        members = self.hosts[name].node.members()
        return {view.record.node_id: view.status for view in members if view.status != "lost"}

    def links(self) -> Counter[tuple[str, str]]:
        """Return the number of open connections for each pair of hosts."""
        return Counter(
            (min(host.name, end.peer.owner.name), max(host.name, end.peer.owner.name))
            for host in self.up
            if host.process is not None
            for end in host.process.ends()
            # If both ends are open, count only the initiator's end.
            if end.dialed or not end.peer.open
        )

    def links_of_each(self) -> Counter[str]:
        """Return the number of open connections of each host that has any."""
        held: Counter[str] = Counter()
        for pair, count in self.links().items():
            for host in pair:
                held[host] += count
        return held

    def notices(self, *kinds: NoticeKind) -> list[Noticed]:
        """Return the notices (log events) of these kinds from all nodes."""
        return [noticed for noticed in self.world.notices if noticed.notice.kind in kinds]

    def verify(self, *, but: Collection[str] = ()) -> None:
        """Check that the cluster has converged, or raise `InvariantBroken`.

        All running nodes must have the same entries, including each acknowledged write or a newer
        one. They must also list each other as active or suspected. The nodes in `but` are ignored.
        """
        for host in self.up:
            if host.name in but:
                continue
            if missing := self.world.ledger.missing(host.node.get):
                raise InvariantBroken(f"{host.name} is missing acknowledged writes: {missing!r}")
            if invented := self.world.ledger.invented(host.node.entries()):
                raise InvariantBroken(f"{host.name} has values that nobody wrote: {invented!r}")
        if not self.equal(but=but) or not self.complete(statuses=("active", "suspected"), but=but):
            raise InvariantBroken(self.describe())

    def judge(self) -> None:
        """Run the consistency checker on the whole client history. Call `clients.begin` first.

        If a guarantee was violated, this raises `InvariantBroken`. The error shows the first
        finding of each kind, followed by the history of the first affected key.
        """
        config = next(iter(self.hosts.values())).config
        # Try the final reads up to three times. Nodes may briefly disagree just because a tombstone
        # is still replicating.
        for _ in range(3):
            if self.clients.poll_all():
                break
            self.run(0.1)
        history = self.world.history
        found_after = config.found_after if config.found_after_is_set else inf
        if findings := judge(history, found_after=found_after, quota=config.max_state_bytes):
            first = {finding.kind: finding for finding in reversed(findings)}
            lines = [str(finding) for finding in findings if first[finding.kind] is finding]
            lines += history.about(findings[0].key)
            raise InvariantBroken("\n  ".join(lines))

    def describe(self) -> str:
        """Describe what is wrong with the cluster, for people who read a failed test."""
        lines = [f"seed {self.world.seed}, {self.now:.3f} s, {len(self.up)} nodes up"]
        judged = ((host.name, self._misjudged(host, ("active",))) for host in self.up)
        lines += [
            f"{name} has wrong statuses: {misjudged}" for name, misjudged in judged if misjudged
        ]
        lines += [f"{key}: {versions}" for key, versions in self._differing().items()]
        return "\n  ".join([*lines[:30], *self.world.trace.latest])

    def _misjudged(self, host: Host, statuses: tuple[str, ...]) -> dict[str, str]:
        others = {other.name for other in self.up} - {host.name}
        listed = self.statuses(host.name)
        wrong = {name: status for name, status in listed.items() if status not in statuses}
        wrong |= {name: "ghost" for name in listed if name not in others}
        return wrong | {name: "hole" for name in sorted(others) if name not in listed}

    def _differing(self) -> dict[str, dict[str, int | None]]:
        held = {host.name: {e.key: e for e in host.node.entries()} for host in self.up}
        keys = sorted({key for entries in held.values() for key in entries})
        return {
            key: {
                name: entry.version if (entry := entries.get(key)) else None
                for name, entries in held.items()
            }
            for key in keys
            if len({entries.get(key) for entries in held.values()}) > 1
        }
