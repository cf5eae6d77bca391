"""How a legacy node handles a message: it checks the ID, acts on the type, then forwards it.

A real legacy (TypeScript) node behaves as follows:

- It forwards every message whose `ttl` is above 0 on up to `fanout` random connections. That
  includes unknown message types and unknown fields. It puts no upper limit on `ttl`.
- It stores an entry if the version is greater than the stored one, according to JavaScript's `>`
  operator. Two nodes with different values of the same version therefore never converge. A write
  over HTTP replaces the value without comparing versions.
- It doesn't verify the sender, so it accepts a `join`, `leave` or `heartbeat` in any node's name.
- Its process crashes on a malformed endpoint in a `peer_discovery` or `peer_announcement`. It also
  crashes on a value that is nested 100,000 levels deep.
- It has no quota, never removes a key, and logs every value. With the 224 MB heap of a single-board
  computer, it runs out of memory at 110 MB of data. It can also run out of memory while it serves a
  large response to `GET /gossip/state`.
- It stores strings that contain unpaired surrogates. It serializes integers below 1e21 with all
  their digits, rather than with an exponent.
"""

from collections.abc import Callable
from typing import Any

from tests.compatibility.interop.double.connections import Socket
from tests.compatibility.interop.double.javascript import UNDEFINED, map_key, truthy
from tests.compatibility.interop.double.jsontext import parse
from tests.compatibility.interop.double.node import Node, kind_of
from tests.compatibility.interop.double.outgoing import Outgoing
from tests.compatibility.interop.double.peers import Peer
from tests.compatibility.interop.double.urls import dialable
from tests.compatibility.interop.double.wire import Message, now_ms

Dial = Callable[[Any, float], None]
"""A callback that connects to an endpoint (possibly malformed) after a delay in seconds."""


class Incoming:
    """Handles the messages that the fake node receives on any of its sockets."""

    def __init__(self, node: Node, outgoing: Outgoing, dial: Dial) -> None:
        self._node = node
        self._outgoing = outgoing
        self._dial = dial

    def receive(self, text: str, socket: Socket) -> None:
        """Handle one message. Raises `RecursionError` if a value is nested too deeply."""
        self._node.stats.bytes_received += len(text)
        try:
            message = parse(text)
        except ValueError:
            return
        if not isinstance(message, dict):
            return
        self._node.stats.received[kind_of(message.get("type"))] += 1
        message_id = message.get("messageId", UNDEFINED)
        if message_id in self._node.history:
            return
        self._node.history.add(message_id, message.get("timestamp", UNDEFINED), now_ms())
        self._handle(message, socket)
        self._outgoing.forward(message, socket)

    def _handle(self, message: Message, socket: Socket) -> None:
        data = message.get("data")
        match message.get("type"):
            case "gossip":
                self._merge([data], message)
            case "sync" if isinstance(data, list):
                self._merge(data, message)
            case "join" if isinstance(data, dict):
                self._join(message.get("from", UNDEFINED), data, socket)
            case "heartbeat":
                self._heartbeat(message.get("from", UNDEFINED), data)
            case "leave":
                self._leave(message.get("from", UNDEFINED))

    def _merge(self, items: list[Any], message: Message) -> None:
        sent, now = message.get("timestamp", UNDEFINED), now_ms()
        for item in items:
            self._node.state.merge(item, sent, now)

    def _join(self, sender: Any, data: dict[str, Any], socket: Socket) -> None:
        if self._is_me(sender):
            return
        match data.get("type"):
            case "peer_discovery":
                names = data.get("peers")
                self._learn(names if isinstance(names, list) else [])
            case "peer_announcement":
                self._learn([data.get("peer")])
            case _:
                self._direct_join(sender, data, socket)

    def _is_me(self, node_id: Any) -> bool:
        return map_key(node_id) == map_key(self._node.settings.node_id)

    def _direct_join(self, sender: Any, data: dict[str, Any], socket: Socket) -> None:
        endpoint = data.get("gossipEndpoint")
        if truthy(endpoint) and not dialable(endpoint):
            return
        known = self._node.peers.get(sender) is not None
        peer = self._node.peers.record(sender, data, now_ms())
        if socket.dialed is None and truthy(endpoint):
            self._node.connections.came_in(endpoint, socket)
        if not known:
            self._outgoing.sync(socket)
            self._outgoing.discovery(peer, socket)
            self._outgoing.announce(peer, besides=socket)
            self._dial_new(peer, self._node.settings.timers.dial_back)

    def _learn(self, names: list[Any]) -> None:
        """Add the unknown peers from a `peer_discovery` or `peer_announcement`, and connect."""
        now = now_ms()
        newcomers = [
            self._node.peers.record(name["id"], name, now)
            for name in names
            if isinstance(name, dict) and "id" in name and self._is_new(name["id"])
        ]
        for peer in newcomers:
            self._dial_new(peer, self._node.settings.timers.dial_learned)

    def _is_new(self, node_id: Any) -> bool:
        return not self._is_me(node_id) and self._node.peers.get(node_id) is None

    def _dial_new(self, peer: Peer, delay: float) -> None:
        if truthy(peer.gossip_endpoint):
            self._dial(peer.gossip_endpoint, delay)

    def _heartbeat(self, sender: Any, data: Any) -> None:
        if peer := self._node.peers.get(sender):
            if isinstance(data, dict) and "auth" in data:
                self._node.auth[sender] = data["auth"]
            peer.status = "active"
            peer.last_seen = now_ms()
            peer.heartbeat_count += 1

    def _leave(self, sender: Any) -> None:
        if peer := self._node.peers.get(sender):
            peer.status = "inactive"
            if mapped := self._node.connections.get(peer.gossip_endpoint):
                mapped.close()
