"""A fake legacy (TypeScript) node for tests, which runs on the current event loop.

The docstrings of `settings`, `wire`, `connections` and `incoming` describe how the real nodes
behave. docs/operating/migration.md describes their HTTP API. With `Settings.recent`, the fake
imitates release 1.13, which behaves as follows:

- Each heartbeat has a signature in `data.auth`, as it has since release 1.12. The node sets the
  timestamp before it signs, so the heartbeats of a slow signer arrive with old timestamps.
- The node sends `leave` when it shuts down, as it has since release 1.12. It can hang after SIGTERM
  while it still has open connections.
- Signers request joint signatures with `cosign-request` and `cosign-response`, which have `ttl` 0.
- According to the release's source code, an optional auditor proposes a penalty after ten minutes
  without a signed heartbeat. It verifies five heartbeats per connection every ten seconds.

The fake differs from that release in a few ways. The contents of `data.auth` and of the `cosign`
messages are invented, and so is everything in the `/health` response except `"status":"ok"`. The
fake has no auditor, and it never hangs.
"""

import asyncio
import json
from collections.abc import Callable
from dataclasses import replace
from typing import Any, Self

from websockets.exceptions import InvalidHandshake
from websockets.uri import WebSocketURI

from tests.compatibility.interop.double.http import Api, Request
from tests.compatibility.interop.double.incoming import Incoming
from tests.compatibility.interop.double.javascript import truthy
from tests.compatibility.interop.double.listener import Listener, closing
from tests.compatibility.interop.double.node import Node
from tests.compatibility.interop.double.outgoing import Outgoing
from tests.compatibility.interop.double.peers import Peer, oneself
from tests.compatibility.interop.double.schedule import Schedule
from tests.compatibility.interop.double.settings import Settings
from tests.compatibility.interop.double.sockets import WebSocket, upgrade
from tests.compatibility.interop.double.urls import dialable
from tests.compatibility.interop.double.wire import now_ms


class Double:
    """A fake legacy node (a test double). Use it as `async with Double(Settings("0xd9d6")):`.

    The node runs until the block ends, or until it receives a message that would crash a real
    legacy node. All its sockets are then aborted, as when a process exits. Leaving the block raises
    any exceptions from the node's background tasks.
    """

    node: Node
    outgoing: Outgoing

    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self.port = settings.port
        self.died: str | None = None
        """Why the node crashed, or None if no message or request has crashed it."""
        self._schedule = Schedule()
        self._listener = Listener(self._answer, self._serve, self._schedule.run)
        self._sockets: set[WebSocket] = set()

    @property
    def url(self) -> str:
        """The WebSocket URL that the node listens on. It may advertise a different URL."""
        return f"ws://{self.settings.host}:{self.port}/ws"

    @property
    def api(self) -> str:
        """The base URL of the node's HTTP API."""
        return f"http://{self.settings.host}:{self.port}"

    @property
    def open_sockets(self) -> int:
        """The number of open WebSockets, including those that aren't in the `Connections` map."""
        return len(self._sockets)

    def get(self, key: str) -> Any:
        """The value of a key, or `UNDEFINED`."""
        return self.node.state.get(key)

    def set(self, key: str, value: Any) -> None:
        """Write a key, as an HTTP request would.

        Nothing is sent until a gossip round picks this key at random.
        """
        self.node.state.write(key, value, now_ms())

    async def __aenter__(self) -> Self:
        self.port = await self._listener.start(self.settings.host, self.settings.port)
        endpoint = self.settings.gossip_endpoint or self.url
        me = oneself(self.settings.node_id, self.settings.public_key, self.api, endpoint)
        self.node = Node(self.settings, me)
        self.outgoing = Outgoing(self.node)
        self._incoming = Incoming(self.node, self.outgoing, self._dial_later)
        self._api = Api(self.node)
        self._start_timers()
        for url in self.settings.bootstrap:
            self._dial(url)
        for peer in self._remembered():
            self._dial(peer.gossip_endpoint)
        self.outgoing.introduce()
        return self

    def _remembered(self) -> list[Peer]:
        """Load the peers that the previous run saved, and return those that have an endpoint.

        Their IDs now count as known, so the node won't answer their `join` with a `sync`.
        """
        file = self.settings.peers_file
        if file is None or not file.exists():
            return []
        named = json.loads(file.read_text())
        known = [self.node.peers.record(peer["nodeId"], peer, now_ms()) for peer in named]
        return [peer for peer in known if truthy(peer.gossip_endpoint)]

    def _remember(self) -> None:
        if self.settings.peers_file is not None:
            named = [peer.as_join() for peer in self.node.peers]
            self.settings.peers_file.write_text(json.dumps(named))

    def identify(self, node_id: str) -> None:
        """Change the ID of the running node, as the dashboard of a real legacy node can."""
        self.node.settings = replace(self.node.settings, node_id=node_id)
        self.node.me.node_id = node_id

    async def __aexit__(self, *_: object) -> None:
        await self.end()

    async def end(self) -> None:
        """Stop the node as SIGTERM would, and raise any exceptions from its background tasks."""
        self._remember()
        if self.settings.recent:
            self.outgoing.leave()
        self._halt()
        await self._listener.closed()
        await self._schedule.ended()

    def _start_timers(self) -> None:
        timers, every = self.settings.timers, self._schedule.every
        every(timers.interval, lambda: self._alive(lambda: self.outgoing.round(now_ms())))
        every(timers.heartbeat, self._heartbeat)
        every(timers.cleanup, lambda: self.node.clean(now_ms()))
        every(timers.redial, self._redial)

    def _heartbeat(self) -> None:
        now = now_ms()
        self.node.check_liveness(now)
        self.outgoing.heartbeat(now)

    def _redial(self) -> None:
        """Reconnect to peers that aren't active, and to peers that have no connection.

        If the node has no connections at all, also connect to the bootstrap peers. A peer in
        several of these groups gets one new connection for each. A real legacy node was observed to
        open three.
        """
        connections, endpoints = self.node.connections, list[Any]()
        endpoints += [peer.gossip_endpoint for peer in self.node.peers if peer.status != "active"]
        endpoints += [
            peer.gossip_endpoint
            for peer in self.node.peers
            if peer.gossip_endpoint not in connections
        ]
        if not len(connections):
            endpoints += self.settings.bootstrap
        for endpoint in filter(truthy, endpoints):
            self._dial(endpoint)

    def _dial_later(self, endpoint: Any, seconds: float) -> None:
        self._schedule.after(seconds, lambda: self._dial(endpoint))

    def _dial(self, endpoint: Any) -> None:
        if uri := dialable(endpoint):
            self.node.stats.dials += 1
            self._schedule.run(self._connect(endpoint, uri))
        else:
            self._die(f"dialed {endpoint!r}")

    async def _connect(self, url: str, uri: WebSocketURI) -> None:
        try:
            reader, writer = await asyncio.open_connection(uri.host, uri.port, ssl=uri.secure)
        except OSError:
            self.node.connections.never_opened(url)
            return
        async with closing(writer):
            try:
                socket = await upgrade(url, uri, reader, writer)
            except InvalidHandshake:
                self.node.connections.never_opened(url)
                return
            self.node.connections.opened(url, socket)
            self.outgoing.join(socket)
            await self._serve(socket)

    async def _serve(self, socket: WebSocket) -> None:
        self._sockets.add(socket)
        try:
            async for text in socket.messages():
                self._receive(text, socket)
        finally:
            self._sockets.discard(socket)
            self.node.connections.closed(socket)

    def _receive(self, text: str, socket: WebSocket) -> None:
        if self.died is None:
            self._alive(lambda: self._incoming.receive(text, socket))
            fatal = self.settings.fatal_state
            if fatal is not None and self.node.state.size() >= fatal:
                self._die("out of memory")

    def _answer(self, request: Request) -> bytes | None:
        return self._alive(lambda: self._api.answer(request))

    def _alive[T](self, action: Callable[[], T]) -> T | None:
        """Run the action, and crash the node if it meets a value that is nested too deeply.

        Real legacy nodes crash at a depth of 100,000. Their exact limit is unknown, so the fake
        uses the limit of `jsontext.parse`.
        """
        try:
            return action()
        except RecursionError:
            self._die("a value nested too deep")
            return None

    def _die(self, cause: str) -> None:
        self.died = cause
        self._halt()

    def _halt(self) -> None:
        self._listener.close()
        self._schedule.cancel()
