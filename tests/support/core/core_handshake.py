"""Connects two real node cores in memory, to test the handshake and encryption between them.

The node that opens the connection is called the dialer, and the other one the acceptor.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import Any

from gossip.core.machine.effects import CloseLink, Effect, Send
from gossip.core.members.record import NodeKey
from gossip.core.trust.admission_rules import Admission, ClusterKey, Rules
from tests.support.core.core_harness import Subject

LINK = 1
DIALER, ACCEPTOR = "dialer", "acceptor"
URL = "ws://acceptor.example:3001/ws"
KEY, OTHER_KEY = ClusterKey(b"k" * 32), ClusterKey(b"o" * 32)


def key_of(node_id: str) -> NodeKey:
    """The node key of the dialer or the acceptor."""
    return NodeKey(node_id.encode().ljust(32, b"-")[:32])


def rules(mode: Admission = Admission.REQUIRE, *keys: ClusterKey, **others: object) -> Rules:
    """Return admission rules. By default, they require peers to have the cluster key `KEY`."""
    return Rules(mode=mode, keys=keys or (KEY,), **others)


def node(node_id: str, wanted: Rules, seed: int = 0, **changes: Any) -> Subject:
    """A node with this id that admits peers by these rules."""
    return Subject(
        seed=1_000 * seed + sum(node_id.encode()),
        node_id=node_id,
        node_key=key_of(node_id),
        gossip_endpoint=f"ws://{node_id}.example:3001/ws",
        admission=wanted,
        **changes,
    )


class Meeting:
    """Two nodes and the connection between them.

    Pass `url` to make the dialer connect to an address that isn't the acceptor's own.
    """

    def __init__(
        self,
        dialing: Rules,
        accepting: Rules,
        url: str = URL,
        *,
        between: Callable[[int, bytes], Iterable[bytes]] = lambda _, frame: [frame],
        seed: int = 0,
    ) -> None:
        """Connect the nodes, and deliver frames until neither has any more to send.

        `between` simulates tampering. It receives each frame's index and bytes, and returns the
        frames to deliver in its place.
        """
        self.dialer, self.acceptor = node(DIALER, dialing, seed), node(ACCEPTOR, accepting, seed)
        self._between = between
        self.frames: list[tuple[str, bytes]] = []
        """Sender and content of each frame, in order."""
        self.codes: dict[str, int] = {}
        """The close code that each node sent, by node name, if it closed the connection."""
        self.effects: dict[str, list[Effect]] = {DIALER: [], ACCEPTOR: []}
        """The effects of each node."""
        self.acceptor.accept(LINK)
        self.carry(self.dialer.reach(LINK, url), DIALER)

    def node(self, name: str) -> Subject:
        """The dialer or the acceptor, by name."""
        return self.dialer if name == DIALER else self.acceptor

    def wait(self, seconds: float) -> None:
        """Advance both clocks, and deliver the frames that the nodes send meanwhile."""
        for _ in range(round(seconds / 0.1)):
            for name in DIALER, ACCEPTOR:
                self.carry(self.node(name).wait(0.1), name)

    def carry(self, effects: Iterable[Effect], sender: str) -> None:
        """Deliver the frames in `effects`, and then all the replies, until none are left."""
        waiting = list(self._sent(effects, sender))
        while waiting:
            source, frame = waiting.pop(0)
            self.frames.append((source, frame))
            name = ACCEPTOR if source == DIALER else DIALER
            for arrives in self._between(len(self.frames) - 1, frame):
                waiting += self._sent(self.node(name).receive(LINK, arrives), name)

    def _sent(self, effects: Iterable[Effect], sender: str) -> Iterator[tuple[str, bytes]]:
        for effect in effects:
            self.effects[sender].append(effect)
            match effect:
                case Send(links, frame) if LINK in links:
                    yield sender, frame
                case CloseLink(link, code) if link == LINK:
                    self.codes[sender] = code

    @property
    def encryption(self) -> list[str | None]:
        """The encryption that each node reports for the other, if it lists it as a member."""
        ends = self.dialer, self.acceptor
        return [view.encryption for end in ends for view in end.node.members()]

    @property
    def together(self) -> bool:
        """Whether each node lists the other as active."""
        return (self.dialer.statuses(), self.acceptor.statuses()) == (
            {ACCEPTOR: "active"},
            {DIALER: "active"},
        )
