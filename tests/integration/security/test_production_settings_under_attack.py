"""Tests the manual's production settings with five nodes on a network that an attacker controls.

Each node runs in its own network namespace. The code calls the attacker the "stranger".
"""

import re
import socket
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from http.client import HTTPConnection
from pathlib import Path
from threading import Event, Thread

import pytest
from websockets.exceptions import ConnectionClosed
from websockets.sync.client import connect
from websockets.sync.connection import Connection
from websockets.sync.server import serve

from gossip.conf.cluster_key import new_key, write_key
from gossipnode.client import Client as Program
from tests.integration.cluster_keys import NOT_ADMITTED
from tests.integration.security.link_observations import encryption, rest
from tests.support.clients.node_client import Client, frame
from tests.support.docs.manual import code_blocks, text_of
from tests.support.network.network_namespace import (
    Machine,
    add_switch,
    in_own_network,
    skip_without_own_network,
)
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import PROMPTLY, eventually

pytestmark = pytest.mark.full

PORT = 29001
TOKEN = "the-token-of-root"
STRANGER = "10.0.0.254"
ADDRESSES = [f"10.0.0.{number}" for number in range(1, 6)]
FAULTS: list[Callable[[bytes], list[bytes]]] = [
    lambda data: [bytes([data[0] ^ 1]) + data[1:]],
    lambda _: [],
    lambda data: [data, data],
]
_ALL_PROTOCOLS = socket.htons(3)


def url(address: str) -> str:
    return f"ws://{address}:{PORT}/ws"


def variables(keys: Path, own: str, first: str) -> dict[str, str]:
    """Return the manual's production settings, with this test's addresses and cluster key file."""
    block = code_blocks(text_of("docs/operating/start.md"), "ini")[0]
    shown = dict(line.replace("'", "").split("=") for line in block.splitlines())
    del shown["GOSSIP_REDIS_URL"]  # These nodes are single processes.
    (tokens := keys.with_name("tokens.toml")).touch(0o600)
    ours = {
        "GOSSIP_NODE_NAME": f"node{own.rpartition('.')[2]}",
        "GOSSIP_PUBLIC_URL": url(own),
        "GOSSIP_BOOTSTRAP_PEERS": url(first),
        "GOSSIP_CLUSTER_KEYS_FILE": str(keys),
        "GOSSIP_API_TOKENS": TOKEN,
        "GOSSIP_TOKENS_FILE": str(tokens),
    }
    assert len(shown) == len(shown | ours) == 8
    return shown | ours


def root_client() -> Client:
    client = Client(PORT)
    client.token = TOKEN
    return client


class Tap:
    """A packet sniffer that records all traffic on the virtual network switch."""

    def __init__(self) -> None:
        self._packets = bytearray()

    @contextmanager
    def recording(self) -> Iterator[None]:
        over = Event()
        with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, _ALL_PROTOCOLS) as tap:
            tap.settimeout(0.1)
            thread = Thread(target=self._record, args=(tap, over))
            thread.start()
            try:
                yield
            finally:
                over.set()
                thread.join()

    def _record(self, tap: socket.socket, over: Event) -> None:
        while not over.is_set():
            with suppress(TimeoutError):
                self._packets += tap.recv(70_000)

    def shows(self, text: bytes) -> bool:
        """Return whether `text` was captured, either unmasked or with WebSocket masking."""
        return _unmasked(text) in _unmasked(bytes(self._packets))


def _unmasked(data: bytes) -> bytes:
    """XOR each byte with the byte four positions later, which cancels any WebSocket mask."""
    return (int.from_bytes(data[4:]) ^ int.from_bytes(data[:-4])).to_bytes(len(data) - 4)


class Meddler:
    """A man-in-the-middle proxy in front of the first node.

    Each function in `faults` alters, drops or duplicates one binary frame that the node sends. A
    connection receives at most one fault.
    """

    def __init__(self) -> None:
        self.faults: list[Callable[[bytes], list[bytes]]] = []

    def handle(self, dialer: Connection) -> None:
        with suppress(OSError), connect(url(ADDRESSES[0]), compression=None, proxy=None) as member:
            back = Thread(target=self._pass, args=(member, dialer, self.faults))
            back.start()
            self._pass(dialer, member, [])
            back.join()

    @staticmethod
    def _pass(source: Connection, sink: Connection, faults: list) -> None:
        with suppress(ConnectionClosed):
            for data in source:
                passed = [data]
                if isinstance(data, bytes):
                    with suppress(IndexError):
                        passed, faults = faults.pop()(data), []
                for each in passed:
                    sink.send(each)
        sink.close()


def test_documented_production_settings_protect_cluster(tmp_path: Path) -> None:
    skip_without_own_network()
    in_own_network(lambda: run(tmp_path))


def run(directory: Path) -> None:
    add_switch(STRANGER)
    tap, meddler = Tap(), Meddler()
    with ExitStack() as stack:
        stack.enter_context(tap.recording())
        relay = stack.enter_context(serve(meddler.handle, STRANGER, PORT, compression=None))
        Thread(target=relay.serve_forever, daemon=True).start()
        machines = start(stack, directory)
        share(machines)
        for fault in FAULTS:
            # Retry, because on a busy machine the connection may close for another reason before
            # the node detects the tampering.
            eventually(partial(spoil, meddler, fault, machines))
        eventually(lambda: ask(machines, encryption) == [["keys"] * 4] * 5)
        machines[0].run(lambda: root_client().set("after the faults", 1))
        eventually(lambda: all(ask(machines, lambda client: client.data("after"))))
        for address in ADDRESSES:
            knock(address)
    # Check that the sniffer can read the unencrypted handshake in both directions. Only the
    # connecting node sends a `join` before authentication.
    assert tap.shows(b'"x":"challenge"')
    assert tap.shows(b'{"type":"join"')
    for kind in "key", "value", "tag", "label", "topic", "message":
        assert not tap.shows(f"hidden-{kind}".encode()), kind


def spoil(meddler: Meddler, fault: Callable[[bytes], list[bytes]], machines: list[Machine]) -> bool:
    """Tamper with one frame, and wait until a node closes the connection for failed decryption."""
    before = sum(ask(machines, undecrypted))
    meddler.faults[:] = [fault]

    def is_noticed() -> bool:
        # Only the next frame reveals a dropped one. An idle connection would be replaced before
        # that, perhaps by one that the first node opens, which bypasses the proxy.
        machines[0].run(lambda: root_client().set("traffic", 1))
        return sum(ask(machines, undecrypted)) > before

    # Give up early, so that the caller has time to try another frame.
    return eventually(is_noticed, within=15)


def start(stack: ExitStack, directory: Path) -> list[Machine]:
    """Start a node on each machine. The first node is reached through the attacker's proxy."""
    keys = directory / "cluster.keys"
    keys.touch(0o600)
    keys.write_text(write_key(new_key()))
    machines = [stack.enter_context(Machine(address)) for address in ADDRESSES]
    for machine in machines:
        own = STRANGER if machine is machines[0] else machine.address
        settings = variables(keys, own, STRANGER)
        node = NodeProcess(PORT, directory / machine.address, settings=settings)
        # Start and migrate the node in a fresh process. The preloaded process that tests usually
        # fork from is shared by all tests, and stays in its original network namespace.
        node.warm, node.migrates = False, True
        stack.callback(node.kill)
        machine.run(node.start)
    eventually(lambda: all(ask(machines, Client.is_ready)))
    eventually(lambda: ask(machines, encryption) == [["keys"] * 4] * 5)
    return machines


def ask[T](machines: list[Machine], question: Callable[[Client], T]) -> list[T]:
    """Call `question` with a client on each node's own machine, and return the results."""
    return [machine.run(lambda: question(root_client())) for machine in machines]


def share(machines: list[Machine]) -> None:
    """Publish a key, a tag and a message from each node, and wait until they reach every node."""
    programs = [Program(f"http://127.0.0.1:{PORT}", TOKEN) for _ in machines]
    pairs = list(zip(machines, programs, strict=True))
    with ExitStack() as stack:
        listeners = []
        for machine, program in pairs:
            stack.enter_context(program)
            listeners.append(machine.run(lambda: stack.enter_context(program.listen())))  # noqa: B023
        for machine, program in pairs:
            machine.submit(publish, program, machine.address).result()
        for machine, listener in zip(machines, listeners, strict=True):
            heard = machine.run(lambda: {next(listener).value for _ in machines})  # noqa: B023
            assert heard == {f"hidden-message {address}" for address in ADDRESSES}
    eventually(lambda: ask(machines, lambda client: len(client.data("hidden-key"))) == [5] * 5)
    tagged = "/gossip/peers?tag=hidden-tag=hidden-label"
    eventually(lambda: ask(machines, lambda each: len(each.get(tagged).json["peers"])) == [5] * 5)


def publish(program: Program, name: str) -> None:
    program.set(f"hidden-key/{name}", "hidden-value")
    program.tag("hidden-tag", "hidden-label")
    program.send("hidden-topic", f"hidden-message {name}")


def undecrypted(client: Client) -> int:
    """Return how many connections the node has closed because it couldn't decrypt a frame."""
    found = re.search(rb'refused_total{reason="decryption"} (\d+)', client.get("/metrics").body)
    return int(found[1]) if found else 0


def knock(address: str) -> None:
    """Assert that the attacker can reach the health probe, but can't use the API or join."""
    closed = "/", "/metrics", "/gossip/data", "/gossip/peers", "/gossip/events"
    for method, path, status in (
        *(("GET", path, 401) for path in (*closed, "/gossip/export")),
        ("PUT", "/gossip/data/k", 401),
        ("GET", "/admin/", 403),
        ("GET", "/healthz", 200),
    ):
        with closing(HTTPConnection(address, PORT, timeout=PROMPTLY)) as connection:
            connection.request(method, path)
            assert connection.getresponse().status == status, path
    with connect(url(address), compression=None, proxy=None) as stranger:
        stranger.send(frame("join", {"nodeId": "stranger"}, "stranger"))
        assert rest(stranger) == ([], NOT_ADMITTED)
