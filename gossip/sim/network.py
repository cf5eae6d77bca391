"""Simulated connections between hosts, and the ways in which they can fail.

A connection has two ends, each owned by a process. Frames in the same direction stay in order,
unless `Conditions` enables reordering. If a frame reaches an end that no longer exists, the sender
receives a TCP reset. If the host is *dark*, which means that it has lost power or its network, the
sender receives nothing and keeps a half-open connection.

Random loss doesn't affect close frames, although a partition does. Random loss affects connection
attempts only if `Conditions.resend` is set, and then delays them by the time that TCP would need to
retransmit the lost packets.

The network never looks at the contents of a frame.
"""

import random
from collections.abc import Callable, Iterable
from typing import Protocol

import msgspec

from gossip.core.machine.events import LinkId
from gossip.sim.conditions import Conditions
from gossip.sim.scheduler import Scheduler

SYN_RESEND = 1.0
"""Seconds until TCP retransmits the first packet of a connection (RFC 6298, section 2)."""


class SocketOwner(Protocol):
    """A process as the network sees it. It receives no more events once `alive` is false."""

    name: str
    alive: bool

    def opened(self, end: End, dialed: str | None) -> None:
        """Handle a new connection. `dialed` is its URL if this process opened it, or None."""

    def dial_failed(self, url: str, refused: bool) -> None:
        """Handle a failed connection attempt. `refused` means that nothing listens on the host."""

    def received(self, end: End, frame: bytes) -> None:
        """A frame arrived."""

    def closed(self, end: End, code: int | None) -> None:
        """Handle the end of a connection. `code` is None if the connection broke.

        This is called at most once, and is the last call for that connection.
        """

    def ends(self) -> Iterable[End]:
        """Return the connections of this process."""


class End:
    """One end of one connection."""

    __slots__ = ("closing", "dialed", "free", "horizon", "link", "open", "owner", "peer", "usable")

    peer: End
    link: LinkId
    """The owner's number for the connection, assigned in `SocketOwner.opened`."""

    def __init__(self, owner: SocketOwner, *, dialed: bool) -> None:
        self.owner = owner
        self.dialed = dialed
        self.open = False
        self.closing = False
        """Whether this end has sent a close frame, after which it can't send anything else."""
        self.free = 0.0
        """The time at which all queued bytes will have been sent, if the bandwidth is limited."""
        self.horizon = 0.0
        """When the last in-order frame from this end arrives. To preserve the order, the next frame
        is delivered no earlier.
        """
        self.usable = 0.0
        """For an accepting end, when the initiator's end opens. No frame arrives there earlier."""


class Traffic(msgspec.Struct):
    """The numbers of frames and bytes sent, and of frames that were lost."""

    frames: int = 0
    bytes: int = 0
    lost: int = 0
    """How many frames and handshake packets were lost, even if they were then retransmitted."""


class Network:
    """All connections of a simulation."""

    def __init__(self, scheduler: Scheduler, rng: random.Random, conditions: Conditions) -> None:
        self.conditions = conditions
        self.traffic = Traffic()
        self.arrived: Callable[[End, bytes], None] | None = None
        """Called with each frame that reaches an open end, before the owner gets it."""
        self._scheduler = scheduler
        self._rng = rng
        self._names: dict[str, list[str]] = {}
        self._listeners: dict[str, SocketOwner] = {}
        self._dark: set[str] = set()
        self._cut: set[tuple[str, str]] = set()

    # Hosts

    def register(self, url: str, name: str) -> None:
        """Make a URL resolve to this host, whether or not a process listens there.

        If a URL resolves to several hosts, each connection attempt goes to a random one.
        """
        names = self._names.setdefault(url, [])
        if name not in names:
            names.append(name)

    def listen(self, owner: SocketOwner) -> None:
        """Start accepting connections for this process. This also ends a power failure."""
        self._listeners[owner.name] = owner
        self._dark.discard(owner.name)

    def deafen(self, owner: SocketOwner) -> None:
        """Stop accepting connections for this process. Existing connections stay open."""
        self._listeners.pop(owner.name, None)

    def vanish(self, owner: SocketOwner, *, dark: bool) -> None:
        """Kill this process. Its peers receive TCP resets, unless `dark` (a power failure)."""
        self.deafen(owner)
        owner.alive = False
        if dark:
            self._dark.add(owner.name)
        for end in owner.ends():
            self._abandon(end)

    # Connections

    def dial(self, owner: SocketOwner, url: str) -> None:
        """Start a connection attempt, which later calls `opened` or `dial_failed` on the owner."""
        there, back = self._travel() + self._opening(), self._opening()
        if there + back < self.conditions.dial_timeout:
            since = self._scheduler.now
            self._scheduler.after(there, self._dial_arrives, owner, url, since, back)
        else:
            self._scheduler.after(self.conditions.dial_timeout, self._fail, owner, url, False)

    def send(self, end: End, frame: bytes) -> None:
        """Send one frame. Depending on the conditions, it may be lost, duplicated or late."""
        if not end.open or end.closing:
            return
        conditions, traffic, chance = self.conditions, self.traffic, self._rng.random
        traffic.frames += 1
        traffic.bytes += len(frame)
        if not self._passable(end):
            traffic.lost += 1
            return
        if conditions.resend is not None:
            self._transmit(end, frame, self._resent(conditions.resend))
        elif conditions.loss and chance() < conditions.loss:
            traffic.lost += 1
            return
        else:
            self._transmit(end, frame)
        if conditions.duplication and chance() < conditions.duplication:
            self._transmit(end, frame)

    def close(self, end: End, code: int) -> None:
        """Send a close frame. It can overtake only frames that `Conditions.reordering` delayed.

        The owner's `closed` is called when the peer responds, or after `close_timeout`.
        """
        if not end.open or end.closing:
            return
        end.closing = True
        self._scheduler.after(self.conditions.close_timeout, self._finish, end, code)
        if self._passable(end):
            self._scheduler.at(self._in_order(end), self._close_arrives, end, code)

    # Partitions

    def partition(self, one: Iterable[str], other: Iterable[str], *, reset: bool) -> None:
        """Block new traffic between these two groups of hosts until `heal`.

        Frames that are already on their way still arrive. Without `reset`, both ends of the blocked
        connections stay open and silent.
        """
        here, there = frozenset(one), frozenset(other)
        self._cut.update((a, b) for a in here for b in there)
        self._cut.update((b, a) for a in here for b in there)
        if reset:
            for name in sorted(here):
                self._reset_towards(name, there)

    def heal(self) -> None:
        """End all partitions. Connections that went silent work again."""
        self._cut.clear()

    # Delivering frames

    def _resent(self, first: float) -> float:
        """Return the delay that retransmissions add to a packet. `first` is the first timeout."""
        late, wait = 0.0, first
        while self.conditions.loss and self._rng.random() < self.conditions.loss:
            self.traffic.lost += 1
            late, wait = late + wait, 2 * wait
        return late

    def _opening(self) -> float:
        """Return the total seconds that packet loss adds to opening a connection.

        This covers the packets of the TCP and HTTP handshakes that travel in one direction.
        """
        if self.conditions.resend is None:
            return 0.0
        return self._resent(SYN_RESEND) + self._resent(self.conditions.resend)

    def _travel(self) -> float:
        return self.conditions.latency + self.conditions.jitter * self._rng.random()

    def _in_order(self, end: End, late: float = 0.0) -> float:
        end.horizon = max(end.horizon, self._scheduler.now + self._travel() + late)
        return end.horizon

    def _transmit(self, end: End, frame: bytes, late: float = 0.0) -> None:
        conditions = self.conditions
        if conditions.bandwidth is not None:
            end.free = max(end.free, self._scheduler.now) + len(frame) / conditions.bandwidth
            late += end.free - self._scheduler.now
        if conditions.reordering and self._rng.random() < conditions.reordering:
            late += self._travel() + conditions.reordering_delay * self._rng.random()
            arrival = max(end.usable, self._scheduler.now + late)
            self._scheduler.at(arrival, self._arrive, end.peer, frame)
        else:
            self._scheduler.at(self._in_order(end, late), self._arrive, end.peer, frame)

    def _passable(self, end: End) -> bool:
        return not self._cut or (end.owner.name, end.peer.owner.name) not in self._cut

    def _arrive(self, end: End, frame: bytes) -> None:
        if end.open:
            if self.arrived is not None:
                self.arrived(end, frame)
            end.owner.received(end, frame)
        else:
            self._send_reset(end)

    # Opening

    def _dial_arrives(self, owner: SocketOwner, url: str, since: float, back: float) -> None:
        names = self._names.get(url)
        if names is None:
            self._fail(owner, url, refused=False)
            return
        name = names[0] if len(names) == 1 else self._rng.choice(names)
        if name in self._dark or (owner.name, name) in self._cut:
            timeout = since + self.conditions.dial_timeout
            self._scheduler.at(timeout, self._fail, owner, url, False)
        elif listener := self._listeners.get(name):
            self._connect(owner, listener, url, back)
        else:
            self._scheduler.after(self._travel(), self._fail, owner, url, True)

    def _fail(self, owner: SocketOwner, url: str, refused: bool) -> None:
        if owner.alive:
            owner.dial_failed(url, refused)

    def _connect(self, dialer: SocketOwner, listener: SocketOwner, url: str, late: float) -> None:
        near, far = End(dialer, dialed=True), End(listener, dialed=False)
        near.peer, far.peer = far, near
        far.open = True
        far.usable = self._in_order(far, late)
        self._scheduler.at(far.usable, self._connected, near, url)
        listener.opened(far, None)

    def _connected(self, end: End, url: str) -> None:
        if end.owner.alive:
            end.open = True
            end.owner.opened(end, url)
            if not end.peer.open:
                self._send_reset(end.peer)
        else:
            self._send_reset(end)

    # Closing

    def _close_arrives(self, end: End, code: int) -> None:
        peer = end.peer
        if peer.open:
            self._finish(peer, code)
        if peer.owner.name not in self._dark and self._passable(peer):
            self._scheduler.at(self._in_order(peer), self._finish, end, code)

    def _finish(self, end: End, code: int | None) -> None:
        if end.open:
            end.open = False
            end.owner.closed(end, code)

    def _abandon(self, end: End) -> None:
        end.open = False
        if end.owner.name not in self._dark and self._passable(end):
            self._scheduler.at(self._in_order(end), self._break, end.peer)

    def _send_reset(self, end: End) -> None:
        if end.owner.name not in self._dark and self._passable(end):
            self._scheduler.after(self._travel(), self._break, end.peer)

    def _break(self, end: End) -> None:
        # An end that has sent a close frame ignores the reset, and waits for the response or the
        # timeout.
        if not end.closing:
            self._finish(end, None)

    def _reset_towards(self, name: str, others: frozenset[str]) -> None:
        owner = self._listeners.get(name)
        for end in owner.ends() if owner else ():
            if end.peer.owner.name in others:
                self._scheduler.after(self._travel(), self._break, end)
                self._scheduler.after(self._travel(), self._break, end.peer)
