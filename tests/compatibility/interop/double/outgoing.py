"""The messages that a legacy node sends."""

from collections.abc import Iterable
from typing import Any, Literal

from tests.compatibility.interop.double.connections import Socket
from tests.compatibility.interop.double.javascript import UNDEFINED, greater, one_less
from tests.compatibility.interop.double.jsontext import stringify
from tests.compatibility.interop.double.node import Node, kind_of
from tests.compatibility.interop.double.peers import Peer
from tests.compatibility.interop.double.state import Entry
from tests.compatibility.interop.double.wire import Message, envelope, now_ms, passed_on, signature


class Outgoing:
    """Builds the fake node's messages, chooses their recipients, and counts them."""

    def __init__(self, node: Node) -> None:
        self._node = node

    def join(self, socket: Socket) -> None:
        """Send a `join`, which is the first message on every connection that this node opens."""
        self._send(self._message("join", self._node.me.as_join(), 0), [socket])

    def introduce(self) -> None:
        """Send a `join` on all connections, as a legacy node does when it finishes starting."""
        self._broadcast(self._message("join", self._node.me.as_join(), self._max_ttl))

    def sync(self, socket: Socket) -> None:
        """Send the whole state in one frame."""
        entries = [entry.as_sync() for entry in self._node.state.entries.values()]
        self._send(self._message("sync", entries, 0), [socket])

    def discovery(self, newcomer: Peer, socket: Socket) -> None:
        """Send the list of all other active peers to a newcomer, if there are any."""
        others = [peer for peer in self._node.peers.active() if peer is not newcomer]
        if others:
            data = {"type": "peer_discovery", "peers": [peer.as_mentioned() for peer in others]}
            self._send(self._message("join", data, 0), [socket])

    def announce(self, newcomer: Peer, *, besides: Socket) -> None:
        """Announce a new peer on all connections except the one that the peer joined on."""
        data = {"type": "peer_announcement", "peer": newcomer.as_mentioned()}
        self._broadcast(self._message("join", data, 1), besides=besides)

    def round(self, now: int) -> None:
        """Run one gossip round: send a random key on each of up to `fanout` connections."""
        node = self._node
        if not node.stats.rounds and not list(node.peers):
            # A legacy node doesn't start its rounds until it has had a peer.
            return
        node.stats.rounds += 1
        node.stats.last_gossip = now
        if entries := list(node.state.entries.values()):
            for socket in self._some(node.connections.sockets()):
                self._send(self._gossip(node.rng.choice(entries)), [socket])

    def heartbeat(self, now: int) -> None:
        """Send a heartbeat on all connections."""
        node = self._node
        now -= round(node.settings.signing * 1_000)
        data = {"timestamp": now, "status": "active", "version": node.state.applied}
        if node.settings.recent:
            data["auth"] = signature(node.settings.node_id, now)
        self._broadcast(self._message("heartbeat", data, 1) | {"timestamp": now})

    def leave(self) -> None:
        """Send `leave` on all connections, to announce that this node is shutting down."""
        self._broadcast(self._message("leave", {"reason": "shutdown"}, self._max_ttl))

    def cosign(self, kind: Literal["cosign-request", "cosign-response"]) -> None:
        """Send a joint-signature message on all connections. Its `data` is only a placeholder."""
        self._broadcast(self._message(kind, {}, 0))

    def forward(self, message: Message, source: Socket) -> None:
        """Forward a message on up to `fanout` connections if its `ttl` is positive.

        Only the socket that it arrived on is excluded, so a sender with a second connection may
        receive its own message back.
        """
        ttl = message.get("ttl", UNDEFINED)
        if greater(ttl, 0):
            sockets = self._node.connections.sockets(besides=source)
            self._send(passed_on(message, one_less(ttl)), self._some(sockets))

    @property
    def _max_ttl(self) -> int:
        return self._node.settings.max_ttl

    def _gossip(self, entry: Entry) -> Message:
        return self._message("gossip", entry.as_gossip(), self._max_ttl)

    def _message(self, kind: str, data: Any, ttl: int) -> Message:
        """Build a message, and add its ID to the history so that we ignore it if it comes back."""
        node = self._node
        message = envelope(kind, node.settings.node_id, data, ttl, node.state.applied)
        node.history.add(message["messageId"], message["timestamp"], now_ms())
        return message

    def _some(self, sockets: list[Socket]) -> list[Socket]:
        return self._node.rng.sample(sockets, min(self._node.settings.fanout, len(sockets)))

    def _broadcast(self, message: Message, *, besides: Socket | None = None) -> None:
        self._send(message, self._node.connections.sockets(besides=besides))

    def _send(self, message: Message, sockets: Iterable[Socket]) -> None:
        text = stringify(message)
        for socket in sockets:
            socket.send(text)
            self._node.stats.sent[kind_of(message.get("type"))] += 1
