"""Tests for how `rungossip` and `daphne` handle clients and peers, including misbehaving ones."""

import json
import socket
import time
from collections.abc import Iterator
from contextlib import ExitStack
from http.client import HTTPResponse
from pathlib import Path

import pytest

from gossip.runtime.websocket import MESSAGE_LIMIT, UNPROVEN_LIMIT
from tests.support.clients.node_client import dialed, frame
from tests.support.clients.raw_sockets import (
    HANDSHAKE,
    ask,
    get,
    header_of_frame,
    opened,
    push,
    read_answer,
    read_to_end,
    upgraded,
)
from tests.support.core.frames import key_of
from tests.support.network.ports import free_port
from tests.support.nodes.cluster import with_key
from tests.support.nodes.node_process import SERVERS, Launch, NodeProcess
from tests.support.waiting import eventually

pytestmark = [pytest.mark.quick, pytest.mark.slow]

MEBIBYTE = 1_048_576
MEMORY = 20 * MEBIBYTE
"""Bytes that a node's memory may grow by in one test. Without limits, it would be twice this."""
POST = b"POST /gossip/data HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n"
BODY = b'{"key":"k","value":1}'
SIZED = b"Content-Length: 21\r\n\r\n" + BODY
CHUNKED = b"Transfer-Encoding: chunked\r\n\r\n5;x=y\r\n%b\r\n10\r\n%b\r\n0\r\nX-Sum: 1\r\n\r\n" % (
    BODY[:5],
    BODY[5:],
)
LARGE = "x" * 120_000


@pytest.fixture(scope="module", params=SERVERS)
def shared(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[NodeProcess]:
    with NodeProcess(free_port(), tmp_path_factory.mktemp("n") / "n", launch=request.param) as node:
        node.client.set("large", LARGE)
        yield node


@pytest.fixture
def node(shared: NodeProcess) -> Iterator[NodeProcess]:
    """Yield a node under each server. Afterwards, check for leaked sockets and tracebacks."""
    descriptors, logged = shared.descriptors(), shared.output.stat().st_size
    yield shared
    eventually(lambda: shared.descriptors() <= descriptors)
    assert b"Traceback" not in shared.output.read_bytes()[logged:]


def give_turns(node: NodeProcess) -> None:
    """Make many small requests, to give the node time to work on any other pending responses."""
    with opened(node.port) as sock, sock.makefile("rb") as reading:
        for _ in range(150):
            sock.sendall(get(b"/healthz"))
            assert read_answer(reading).status == 200


# Requests


@pytest.mark.parametrize("body", [SIZED, CHUNKED], ids=["sized", "chunked"])
@pytest.mark.parametrize(
    "offer", [b"", b"Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AA\r\n"]
)
def test_request_body_is_received_despite_h2c_upgrade_header(
    node: NodeProcess, offer: bytes, body: bytes
) -> None:
    request = POST + offer + body
    with opened(node.port) as sock, sock.makefile("rb") as reading:
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for size in (len(request), 7, 1):
            for at in range(0, len(request), size):
                sock.sendall(request[at : at + size])
            assert read_answer(reading).status == 201


def test_request_body_is_accepted_after_100_continue(node: NodeProcess) -> None:
    head = POST + b"Expect: 100-continue\r\nContent-Length: 21\r\n\r\n"
    with opened(node.port, head) as sock, sock.makefile("rb") as reading:
        assert read_answer(reading).status == 100
        sock.sendall(BODY)
        assert read_answer(reading).status == 201


def test_pipelined_requests_are_answered_in_order(node: NodeProcess) -> None:
    requests = [
        POST + SIZED,
        POST + CHUNKED,
        get(b"/gossip/events").replace(b"GET", b"HEAD"),
        b"\r\n" + get(b"/ws"),
        get(b"/gossip/data/k"),
    ]
    with opened(node.port, b"".join(requests)) as sock, sock.makefile("rb") as reading:
        answers = [read_answer(reading, has_body=b"HEAD" not in each) for each in requests]
    assert [each.status for each in answers] == [201, 201, 200, 426, 200]
    assert answers[-1].json["data"] == 1


def test_request_line_with_absolute_url_is_accepted(node: NodeProcess) -> None:
    assert ask(node.port, get(b"http://localhost/gossip/data/%6Carge?x=://")).json["data"] == LARGE


@pytest.mark.parametrize(
    "request_",
    [get(b"/healthz").replace(b"1.1", b"1.0"), get(b"/healthz", b"Connection: close")],
    ids=["HTTP/1.0", "close"],
)
def test_connection_closes_after_response_without_keep_alive(
    node: NodeProcess, request_: bytes
) -> None:
    with opened(node.port, request_) as sock:
        assert json.loads(read_to_end(sock).partition(b"\r\n\r\n")[2])["alive"] is True


def test_non_ascii_header_value_is_accepted(node: NodeProcess) -> None:
    assert ask(node.port, get(b"/healthz", "X-Forwarded-User: René".encode())).status == 200


def test_http_trailer_is_not_treated_as_header(node: NodeProcess) -> None:
    request = POST + CHUNKED.replace(b"X-Sum: 1", b"Content-Encoding: gzip")
    assert ask(node.port, request).status == 201


@pytest.mark.parametrize(
    ("request_", "status"),
    [
        (get(b"/" + b"a" * 17_000), 414),
        (get(b"/", b"Cookie: " + b"a" * 17_000), 431),
        (get(b"/", *[b"A: b"] * 500), 431),
    ],
    ids=["url", "header", "501 headers"],
)
def test_url_or_headers_over_limit_are_rejected(
    node: NodeProcess, request_: bytes, status: int
) -> None:
    with opened(node.port, request_) as sock:
        answer = sock.recv(12)
    if node.launch is Launch.DAPHNE:
        assert answer in {b"HTTP/1.1 400", b""}
    else:
        assert answer == b"HTTP/1.1 %d" % status


def test_headers_within_limits_are_accepted(node: NodeProcess) -> None:
    assert ask(node.port, get(b"/healthz", b"C: " + b"a" * 13_000, *[b"A: b"] * 498)).status == 200


# Clients that send too much, or read too little


@pytest.mark.parametrize("chunked", [False, True])
def test_oversized_body_is_rejected_with_413_using_little_memory(
    node: NodeProcess, chunked: bool
) -> None:
    before = node.resident()
    part = bytes(MEBIBYTE)
    framing = b"Transfer-Encoding: chunked" if chunked else b"Content-Length: %d" % (50 * MEBIBYTE)
    head = POST + b"Connection: close\r\n" + framing + b"\r\n\r\n"
    with opened(node.port, head) as sock, sock.makefile("rb") as reading:
        for _ in range(50):
            sock.sendall(b"100000\r\n%b\r\n" % part if chunked else part)
        sock.sendall(b"0\r\n\r\n" * chunked)
        answer = read_answer(reading)
    assert (answer.status, answer.json["success"]) == (413, False)
    assert node.resident() - before < MEMORY


@pytest.mark.parametrize(
    ("first", "repeated"),
    [
        (b"GET /", b"a"),
        (b"GET / HTTP/1.1\r\n", b"A: b\r\n"),
        (POST + b"Transfer-Encoding: chunked\r\n\r\n0\r\nA: ", b"b"),
        (get(b"/gossip/events"), get(b"/healthz")),
        (b"", get(b"/gossip/data/large")),
    ],
    ids=["url", "headers", "trailer", "behind a stream", "unread answers"],
)
def test_client_that_sends_endlessly_without_reading_uses_bounded_memory(
    node: NodeProcess, first: bytes, repeated: bytes
) -> None:
    before = node.resident()
    with opened(node.port, first) as sock:
        assert push(sock, repeated * 4_000, 2 * MEMORY) < MEMORY
        assert node.resident() - before < MEMORY
    # Trigger an event. A stream whose socket is no longer read only notices the disconnect when it
    # writes.
    node.client.set("k", 1)


@pytest.mark.full
def test_unread_streams_and_listings_are_paused_instead_of_buffered(node: NodeProcess) -> None:
    before = node.resident()
    with ExitStack() as clients:
        for _ in range(8):
            assert clients.enter_context(opened(node.port, get(b"/gossip/events"))).recv(1)
        for number in range(70):
            node.client.set(f"list/{number}", LARGE)
        # Allow extra memory, because the data and the change history grow too.
        assert node.resident() - before < 1.5 * MEMORY
        before = node.resident()
        for _ in range(8):
            last = clients.enter_context(opened(node.port, get(b"/gossip/data?prefix=list/")))
        give_turns(node)
        assert node.resident() - before < MEMORY
        with HTTPResponse(last) as response:
            response.begin()
            assert len(json.load(response)["data"]) == 70


# WebSocket connections


@pytest.mark.parametrize(
    "headers", [(), (b"Connection: close",), (b"Connection: Upgrade",)], ids=["none", "a", "b"]
)
def test_websocket_url_without_upgrade_returns_426(
    node: NodeProcess, headers: tuple[bytes, ...]
) -> None:
    answer = ask(node.port, get(b"/ws", *headers))
    assert answer.status == 426
    assert "Upgrade and Connection" in answer.json["message"]


@pytest.mark.parametrize(
    ("line", "replaced", "status"),
    [
        (b"Connection: Upgrade", b"connection: keep-alive, UPGRADE", 101),
        (b"Upgrade: websocket", b"UPGRADE: WebSocket", 101),
        (b"Sec-WebSocket-Key", b"X-Lost", 400),
        (b"Sec-WebSocket-Version", b"X-Lost", 400),
        (b"GET /ws", b"GET /other", 403),
        (b"Host: test", b"Host: test\r\nOrigin: https://foreign.example", 403),
    ],
)
def test_websocket_handshake_variants_return_expected_status(
    node: NodeProcess, line: bytes, replaced: bytes, status: int
) -> None:
    assert line in HANDSHAKE
    assert ask(node.port, HANDSHAKE.replace(line, replaced)).status == status


@pytest.mark.parametrize(
    "sent",
    [b"\x81\x02hi", header_of_frame(1) + b"\xff", header_of_frame(MESSAGE_LIMIT + 1)],
    ids=["unmasked", "not UTF-8", "oversized"],
)
def test_invalid_frame_closes_websocket_immediately(node: NodeProcess, sent: bytes) -> None:
    with upgraded(node.port) as sock:
        sock.settimeout(4)
        sock.sendall(sent)
        read_to_end(sock)


def test_peer_receives_close_code_after_repeated_invalid_json(node: NodeProcess) -> None:
    with dialed(node.port) as peer:
        for _ in range(21):
            peer.send_raw("{")
        assert peer.close_code() == 4400


def test_peer_that_pings_without_reading_is_dropped(node: NodeProcess) -> None:
    ping = b"\x89\xfd" + bytes(4 + 125)
    with upgraded(node.port) as sock:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4_096)
        with pytest.raises(ConnectionError):
            sock.sendall(ping * (2 * MEMORY // len(ping)))


def test_legacy_node_can_send_all_data_in_one_large_frame(node: NodeProcess) -> None:
    version = time.time_ns() // 1_000_000
    state = [{"key": f"old/{n}", "value": LARGE, "version": version} for n in range(20)]
    with dialed(node.port, "legacy", reads=False) as peer:
        peer.send("join", {"nodeId": "legacy", "capabilities": []})
        peer.send_raw(frame("sync", state, "legacy"))
        eventually(lambda: node.client.read("old/19").status == 200)


# Nodes with other settings


@pytest.fixture(scope="module", params=SERVERS)
def keyed(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[NodeProcess]:
    """A node under each server that requires a cluster key."""
    directory = tmp_path_factory.mktemp("keyed")
    settings = with_key(directory)
    with NodeProcess(free_port(), directory / "n", launch=request.param, settings=settings) as node:
        yield node


def greet(sock: socket.socket) -> None:
    """Send `join` without authenticating, and send it again after receiving the challenge."""
    greeting = {"nodeId": "x", "nodeKey": key_of("x").public, "nonce": "ab" * 32}
    for first in (True, False):
        sent = frame("join", greeting, "x", ttl=0).encode()
        sock.sendall(header_of_frame(len(sent)) + sent)
        assert not first or b"challenge" in sock.recv(4_096)


@pytest.mark.parametrize("greets", [False, True])
@pytest.mark.parametrize(
    "unfinished",
    [
        header_of_frame(MEBIBYTE) + bytes(UNPROVEN_LIMIT),
        b"\x01\x80" + bytes(4) + (b"\x00\x80" + bytes(4)) * (UNPROVEN_LIMIT // 6),
    ],
    ids=["frame", "empty fragments"],
)
def test_unauthenticated_peer_over_byte_limit_is_dropped_immediately(
    keyed: NodeProcess, unfinished: bytes, greets: bool
) -> None:
    with upgraded(keyed.port) as sock:
        if greets:
            greet(sock)
        sock.sendall(unfinished)
        # No close frame arrives. The node would send one if it had waited for the authentication
        # timeout.
        assert read_to_end(sock) == b""
    eventually(lambda: "stranger_dropped" in keyed.output.read_text())


def test_unauthenticated_peer_with_slightly_oversized_frame_is_closed_with_4401(
    keyed: NodeProcess,
) -> None:
    with dialed(keyed.port) as peer:
        peer.send_raw("x" * 8_193)
        assert peer.close_code() == 4401


@pytest.mark.parametrize("admission", ["accept", "require"])
def test_authenticated_member_exchanges_large_frames_on_first_connection(
    keyed: NodeProcess, tmp_path: Path, admission: str
) -> None:
    settings = keyed.settings | {
        "GOSSIP_ADMISSION": admission,
        "GOSSIP_BOOTSTRAP_PEERS": keyed.url,
        "GOSSIP_PUBLIC_URL": "none",
    }
    keyed.client.set("before", LARGE)
    with NodeProcess(free_port(), tmp_path / "n", settings=settings) as member:
        eventually(lambda: member.client.read("before").status == 200)
        member.client.set(admission, LARGE)
        eventually(lambda: keyed.client.read(admission).status == 200)
        assert member.client.stats()["linksOpened"] == 1


@pytest.mark.quick
def test_daphne_hides_token_in_access_log(tmp_path: Path) -> None:
    log = tmp_path / "access.log"

    class Logging(NodeProcess):
        def command(self) -> list[str]:
            return [*super().command(), "--access-log", str(log)]

    with Logging(free_port(), tmp_path / "n", launch=Launch.DAPHNE) as node:
        assert node.client.get("/v1/kv/k?token=s3cret&raw&token=s3cret").status == 401
        eventually(lambda: '"GET /v1/kv/k?token=***&raw&token=***" 401' in log.read_text())
    assert "s3cret" not in log.read_text() + node.tail()


def test_daphne_applies_command_line_flags_and_writes_access_log(tmp_path: Path) -> None:
    log = tmp_path / "access.log"

    class Flagged(NodeProcess):
        def command(self) -> list[str]:
            flags = ["--access-log", str(log), "-s", "mine", "--websocket-max-frame-size", "100"]
            return [*super().command(), *flags]

    with Flagged(free_port(), tmp_path / "n", launch=Launch.DAPHNE) as node:
        assert ask(node.port, get(b"/healthz")).headers["Server"] == "mine"
        eventually(lambda: '"GET /healthz" 200' in log.read_text())
        with upgraded(node.port) as sock:
            sock.settimeout(4)
            sock.sendall(header_of_frame(101))
            read_to_end(sock)
