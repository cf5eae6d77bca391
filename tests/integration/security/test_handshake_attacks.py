"""Tests that real nodes reject replayed, reflected and relayed authentication handshakes.

They must also reject nodes that belong to another cluster.
"""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from threading import Thread

import msgspec
import pytest
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey
from websockets.exceptions import ConnectionClosed
from websockets.sync.client import connect
from websockets.sync.connection import Connection
from websockets.sync.server import serve

from gossip.conf.cluster_key import new_key, read_key, write_key
from tests.integration.cluster_keys import NOT_ADMITTED, give
from tests.integration.node_settings import SETTINGS
from tests.integration.security.link_observations import kind, rest
from tests.support.core.frames import exchange
from tests.support.marks import mostly_full
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import SERVERS, Launch, NodeProcess
from tests.support.waiting import PROMPTLY, eventually

KEY, OTHER_KEY = (write_key(new_key()) for _ in range(2))
SOON = SETTINGS | {"GOSSIP_FOUND_AFTER": "1000"}


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Callable[..., NodeProcess]]:
    """Return a function that starts a node that requires peers to have the given cluster key."""
    with ExitStack() as ending:

        def started(
            key: str = KEY, launch: Launch = Launch.RUNGOSSIP, **settings: str
        ) -> NodeProcess:
            port = free_port()
            directory = tmp_path / f"node-{port}"
            node = NodeProcess(port, directory, launch=launch, settings=SOON | settings)
            give([node], key)
            ending.callback(node.kill)
            node.start()
            # A node that is rejected by its bootstrap peer never becomes ready, so also stop
            # waiting when it reports the rejection.
            eventually(lambda: node.client.is_ready() or "refused" in readiness(node))
            return node

        yield started


def readiness(node: NodeProcess) -> str:
    try:
        return node.client.get("/readyz").body.decode()
    except OSError:
        return ""


def url(port: int) -> str:
    return f"ws://127.0.0.1:{port}/ws"


@contextmanager
def listening(port: int, handle: Callable[[Connection], None]) -> Iterator[None]:
    """Serve WebSocket connections on this port of the loopback address."""
    with serve(handle, "127.0.0.1", port, compression=None) as server:
        thread = Thread(target=server.serve_forever)
        thread.start()
        try:
            yield
        finally:
            server.shutdown()
            thread.join()


class Relay:
    """A man in the middle without the cluster key, which forwards and records all frames."""

    def __init__(self) -> None:
        self.target = 0
        """The port of the cluster member to which the relay forwards connections."""
        self.dialer: list[str | bytes] = []
        """The frames sent by the nodes that connected to the relay."""
        self.member: list[str | bytes] = []

    def handle(self, dialer: Connection) -> None:
        with connect(url(self.target), compression=None, proxy=None) as member:
            back = Thread(target=self._pass, args=(member, dialer, self.member))
            back.start()
            self._pass(dialer, member, self.dialer)
            back.join()

    @staticmethod
    def _pass(source: Connection, sink: Connection, seen: list[str | bytes]) -> None:
        with suppress(ConnectionClosed):
            for frame in source:
                seen.append(frame)
                sink.send(frame)
        sink.close()


@pytest.mark.parametrize("launch", mostly_full(SERVERS))
def test_replayed_handshake_receives_only_challenge_and_is_rejected(
    start: Callable[..., NodeProcess], launch: Launch
) -> None:
    relay, port = Relay(), free_port()
    member = start(launch=launch, GOSSIP_PUBLIC_URL=url(port))
    relay.target = member.port
    with listening(port, relay.handle):
        dialer = start(GOSSIP_BOOTSTRAP_PEERS=url(port), GOSSIP_PUBLIC_URL="none")
        name = dialer.client.node_id()
        eventually(lambda: member.client.statuses() == {name: "active"})
        # Wait until the connecting node lists the member too. Before that, it wouldn't send the
        # member a `leave` message when it stops.
        eventually(dialer.client.statuses)
        assert dialer.stop() == 0
    eventually(lambda: member.client.statuses() == {name: "inactive"})
    session = list(relay.dialer)
    assert [kind(frame) for frame in session[:3]] == ["join", "proof", "encrypted"]
    with connect(url(member.port), compression=None, proxy=None) as stranger:
        with suppress(ConnectionClosed):
            for frame in session:
                stranger.send(frame)
        assert rest(stranger) == (["challenge"], NOT_ADMITTED)
    assert member.client.statuses() == {name: "inactive"}


def test_reflected_authentication_proof_is_rejected(start: Callable[..., NodeProcess]) -> None:
    port = free_port()
    ends = []

    def reflect(dialer: Connection) -> None:
        hello = msgspec.json.decode(dialer.recv(timeout=PROMPTLY))["data"]
        asked = {
            "id": "mirror",
            "nodeKey": hello["nodeKey"],
            "nonce": "AA==",
            "share": X25519PrivateKey.generate().public_key().public_bytes_raw(),
            "urls": [url(port)],
            "keys": [key.name] if (key := read_key(KEY)) else [],
        }
        dialer.send(msgspec.json.encode(exchange("", "challenge", **asked)).decode())
        proof = dialer.recv(timeout=PROMPTLY)
        assert kind(proof) == "proof"
        dialer.send(proof)
        ends.append(rest(dialer))

    with listening(port, reflect):
        victim = start(GOSSIP_BOOTSTRAP_PEERS=url(port))
        eventually(lambda: ends)
        assert ends[0] == ([], NOT_ADMITTED)
        assert victim.client.statuses() == {}
        victim.kill()


def test_joining_node_does_not_authenticate_through_man_in_the_middle(
    start: Callable[..., NodeProcess],
) -> None:
    relay, port = Relay(), free_port()
    member = start()
    relay.target = member.port
    with listening(port, relay.handle):
        dialer = start(GOSSIP_BOOTSTRAP_PEERS=url(port))
        # The challenge contains the member's real address, so the node connects there directly.
        eventually(lambda: member.client.statuses() == {dialer.client.node_id(): "active"})
        assert {kind(frame) for frame in relay.dialer} == {"join"}
        assert {kind(frame) for frame in relay.member} == {"challenge"}
        dialer.kill()


@pytest.mark.parametrize(
    ("key", "cluster", "why"),
    [(KEY, "b", "it belongs to the cluster 'b'"), (OTHER_KEY, "a", "it has no cluster key")],
    ids=["another name", "another key"],
)
def test_node_of_other_cluster_is_rejected_and_reason_is_logged(
    start: Callable[..., NodeProcess], key: str, cluster: str, why: str
) -> None:
    member = start(launch=Launch.DAPHNE, GOSSIP_CLUSTER="a")
    other = start(key, GOSSIP_CLUSTER=cluster, GOSSIP_BOOTSTRAP_PEERS=member.url)
    eventually(lambda: why in member.output.read_text() + other.output.read_text())
    assert (member.client.statuses(), other.client.statuses()) == ({}, {})
