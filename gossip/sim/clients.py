"""Simulated clients: they read, watch and write at every node, and record it in the history.

They make only the calls that the HTTP interface makes, so the history holds what real clients would
see.
"""

import random
from collections.abc import Collection, Iterable, Mapping
from itertools import count

from gossip.core.events import Copies, KeyWrite
from gossip.core.replica.conditions import Absent
from gossip.sim.history import HealthChecked, Read, Watching
from gossip.sim.host import Host
from gossip.sim.world import World

_POLL_INTERVAL = 2.0
"""Seconds between two reads of all keys at all nodes."""
_ERA = 60.0
"""Seconds after which writers turn to other keys, so that no later write covers up a loss."""
_TTLS = (10, 60, 60, 3_600, 30 * 86_400)
_COPIES: tuple[Copies, ...] = (1, 2, 2, 3, "all")
_SETTINGS = tuple(f"setting/{number}" for number in range(3))
"""Keys that clients write only if they are absent, as programs do with their defaults."""


class Clients:
    """The clients of one cluster. They do nothing before `begin`."""

    def __init__(self, hosts: Mapping[str, Host], world: World) -> None:
        self._hosts = hosts
        self._world = world
        self._rng = random.Random(f"{world.seed}/clients")  # noqa: S311  # to repeat
        self._numbers = count(1_000)
        self._begun = False
        self.copies = False
        """Whether writers ask for copies."""
        self._rate = 0.0
        self._load = 0
        """Counts the calls of `load`. A writer stops when a later call has begun."""

    def begin(self) -> None:
        """Read and watch at all nodes from now on."""
        self._begun = True
        self._poll_again()

    def load(self, rate: float) -> None:
        """Send so many writes a second, on average, to random nodes."""
        self._rate, self._load = rate, self._load + 1
        if rate:
            self._write_again(self._load)

    def greet(self, name: str, pause: float = 0.001) -> None:
        """Poll a node often right after its start, because it catches up in milliseconds."""
        if self._begun and pause < _POLL_INTERVAL:
            host = self._hosts[name]
            self.poll(host)
            if self._rate and self._is_responsive(host):
                host.write(self._rng.choice(_SETTINGS), self._value(), only_if=Absent())
            self._world.scheduler.after(pause, self.greet, name, 5 * pause)

    def fill(self, name: str, keys: int, size: int) -> None:
        """Write so many new keys with values of so many bytes."""
        for _ in range(keys):
            value = b'"%s"' % self._value().ljust(size - 2, b"x")
            self._hosts[name].write(f"ballast/{next(self._numbers)}", value)

    def batch(self, name: str, keys: Iterable[str], copies: Copies) -> None:
        """Write new values of these keys in one batch."""
        self._send(self._hosts[name], [KeyWrite(key, self._value()) for key in keys], copies)

    def clear(self, names: Collection[str]) -> None:
        """Delete the keys of `fill`, each at the first of these nodes that shows it."""
        for key in [key for key in self._world.ledger.asked if key.startswith("ballast/")]:
            for host in filter(self._is_responsive, (self._hosts[name] for name in names)):
                if self._read(host, [key]).values.get(key) is not None:
                    host.write(key, None)
                    break

    def poll_all(self) -> bool:
        """Read all keys at all nodes; return whether all gave the same values."""
        reads = [seen for host in self._hosts.values() if (seen := self.poll(host)) is not None]
        return all(seen.values == reads[0].values for seen in reads)

    def _poll_again(self) -> None:
        self._world.scheduler.after(_POLL_INTERVAL, self._poll_again)
        if any(host.up for host in self._hosts.values()):
            self.poll_all()

    @staticmethod
    def _is_responsive(host: Host) -> bool:
        return host.up and host.process is not None and not host.process.stalled

    def poll(self, host: Host) -> Read | None:
        """Read the health and all keys of this node, if it is responsive."""
        if host.process is None or not self._begun or not self._is_responsive(host):
            return None
        node, now, history = host.node, self._world.scheduler.now, self._world.history
        seen = node.overview(host.clock())
        healthy = not seen.reasons and seen.active > 0 and seen.suspected <= seen.active
        said = node.ready, healthy, seen.reasons, node.stale, not seen.listed, node.caught_up
        history.add(HealthChecked(now, host.name, *said))
        read = self._read(host, self._world.ledger.asked)
        if not host.process.watched and node.unsure() is None:
            host.process.watched = True
            history.add(Watching(now, host.name, read.values))
        return read

    def _read(self, host: Host, keys: Iterable[str]) -> Read:
        node, wall = host.node, host.clock().wall
        values, unsure = dict[str, bytes | None](), []
        for key in keys:
            entry = node.get(key)
            if entry is not None and entry.lasts(wall):
                values[key] = entry.value
            elif node.unsure(key) is None:
                values[key] = None
            else:
                unsure.append(key)
        read = Read(self._world.scheduler.now, host.name, values, tuple(unsure), node.stale)
        self._world.history.add(read)
        return read

    def _write_again(self, load: int) -> None:
        if load == self._load:
            self._world.scheduler.after(self._rng.expovariate(self._rate), self._write_again, load)
            if hosts := list(filter(self._is_responsive, self._hosts.values())):
                self._write(self._rng.choice(hosts))

    def _write(self, host: Host) -> None:
        rng = self._rng
        kind = rng.choice(("plain", "deleted", "deleted", "renewed", "lease", "setting", "batch"))
        era = int(self._world.scheduler.now / _ERA)
        copies = rng.choice(_COPIES) if self.copies else 1
        if kind == "batch":
            batch = [self._set_or_delete(host, f"deleted/{era}/{number}") for number in range(3)]
            if rng.random() < 0.3:
                # A condition that fails refuses the writes before it too.
                batch.append(KeyWrite(rng.choice(_SETTINGS), self._value(), Absent()))
            self._read(host, [write.key for write in batch])
            self._send(host, batch, copies)
            return
        key = rng.choice(_SETTINGS) if kind == "setting" else f"{kind}/{era}/{rng.randrange(3)}"
        self._read(host, [key])
        if kind == "lease":
            # Two rivals ask at the same moment.
            for _ in range(2):
                host.write(key, self._value(), rng.choice((15_000, 60_000)), Absent())
        elif kind == "setting":
            host.write(key, self._value(), only_if=Absent())
        elif kind == "renewed":
            self._send(
                host, [KeyWrite(key, self._value(), None, 1_000 * rng.choice(_TTLS))], copies
            )
        elif kind == "deleted":
            self._send(host, [self._set_or_delete(host, key)], copies)
        else:
            self._send(host, [KeyWrite(key, self._value())], copies)

    def _set_or_delete(self, host: Host, key: str) -> KeyWrite:
        deletes = self._rng.random() < 0.5
        if deletes and host.node.get(key) is None:
            # A node skips the tombstone of a missing key once tombstones take 40 % of its quota.
            # That delete may be lost, so don't send it if the node could be near the limit.
            overview = host.node.overview(host.clock())
            deletes = overview.state_bytes < 0.3 * overview.max_state_bytes
        return KeyWrite.delete(key) if deletes else KeyWrite(key, self._value())

    def _send(self, host: Host, batch: list[KeyWrite], copies: Copies) -> None:
        def read_everywhere() -> None:
            for each in filter(self._is_responsive, self._hosts.values()):
                self._read(each, [write.key for write in batch])

        host.batch(*batch, copies=copies, then=read_everywhere if copies == "all" else None)

    def _value(self) -> bytes:
        return b"%d" % next(self._numbers)
