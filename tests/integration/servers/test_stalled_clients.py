"""Tests that `rungossip` stays within its memory limit with 1,000 stalled or resetting clients."""

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from gossip.host import process
from tests.support.clients.stalled_clients import connect, peak, wait_until_idle
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess

pytestmark = [pytest.mark.quick, pytest.mark.full]

CLIENTS = 1_000
QUOTA = 20_000_000
ALLOWED = 1.75 * QUOTA + 230_000_000
"""The memory in bytes that docs/reference/limits.md tells operators to allow for a node."""
TOKEN = "t" * 24
VALUE = b'"%b"' % (b"v" * 130_000)
HEADERS = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json"}


def head(line: str, length: int = 0, token: str = TOKEN) -> bytes:
    return (
        f"{line} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {token}\r\n"
        f"Content-Type: application/json\r\nContent-Length: {length}\r\n\r\n"
    ).encode()


def upload(line: str, length: int, token: str = TOKEN) -> bytes:
    return head(line, length, token) + b" " * (length - 1)


LINK = (
    b"GET /ws HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
    b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
)
KINDS = {
    "head": head("GET /gossip/data")[:-2] + b"Filler: " + b"x" * 15_000,
    "batch without a token": upload("POST /gossip/batch", 1_048_576, "wrong"),
    "batch": upload("POST /gossip/batch", 1_048_576),
    "value": upload("PUT /gossip/data/k", 131_072),
    "login": upload("POST /admin/login/", 1_048_576, "wrong"),
    "reads": head("GET /gossip/data/0") * 20,
    "listing": head("GET /gossip/data"),
    "export": head("GET /gossip/export"),
    "page": head("GET /") * 3,
    "file": head("GET /static/drf_spectacular_sidecar/swagger-ui-dist/swagger-ui-bundle.js"),
    "link": LINK,
    "events": head("GET /gossip/events"),
    "messages": head("GET /gossip/messages"),
}


@pytest.fixture
def node(tmp_path: Path) -> Iterator[NodeProcess]:
    process.raise_limit()
    settings = {"GOSSIP_API_TOKENS": TOKEN, "GOSSIP_MAX_STATE_BYTES": str(QUOTA)}
    settings["GOSSIP_ADMISSION"] = "off"  # Let the stalled connections to `/ws` stay open.
    with NodeProcess(free_port(), tmp_path / "node", settings=settings) as started:
        write_and_send(started, 20)
        yield started


def write_and_send(node: NodeProcess, count: int) -> None:
    message = b'{"topic":"t","value":%b}' % VALUE
    for key in range(count):
        assert node.client.request("PUT", f"/gossip/data/{key}", VALUE, **HEADERS).status == 201
        assert node.client.request("POST", "/gossip/messages", message, **HEADERS).status == 202


@pytest.mark.parametrize("kind", KINDS)
def test_node_memory_stays_within_documented_limit_when_many_clients_stall_or_disconnect(
    node: NodeProcess, kind: str
) -> None:
    with ExitStack() as crowd:
        for _ in range(CLIENTS):
            crowd.enter_context(connect(node.port, KINDS[kind]))
        wait_until_idle(node)
        if kind in {"events", "messages"}:
            write_and_send(node, 20)
            wait_until_idle(node)
        assert node.client.request("PUT", "/gossip/data/small", b"1", **HEADERS).status == 201
    for _ in range(CLIENTS):
        connect(node.port, KINDS[kind][:20_000]).close()
    wait_until_idle(node)
    write_and_send(node, 1)
    assert node.client.request("GET", "/gossip/data", **HEADERS).status == 200
    print(kind, peak(node) // 1_000_000, "MB")
    assert peak(node) < ALLOWED
    assert "Traceback" not in node.output.read_text()
