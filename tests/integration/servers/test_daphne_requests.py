"""How a standalone node under Daphne treats the `Daphne-Root-Path` header and forms."""

import json
from http.client import HTTPResponse

import pytest

from tests.support.clients.raw_sockets import HANDSHAKE, get, opened
from tests.support.clients.tls_client import TlsClient
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import Launch, NodeProcess
from tests.support.servers.nginx import nginx

pytestmark = pytest.mark.quick

WRONG_HEADERS = [
    b"Daphne-Root-Path: /x",
    b"daphne-root-path: /x",
    b"DAPHNE-ROOT-PATH:/x",
    b"Daphne-Root-Path: %2Fx",
    b"Daphne-Root-Path: /",
    b"Daphne-Root-Path: /node1/x",
    b"Daphne-Root-Path: /\xff",
    b"Daphne-Root-Path:\r\n /x",
    b"Daphne-Root-Path:\r\nDaphne-Root-Path: /x",
    b"Daphne-Root-Path: /x\r\nDaphne-Root-Path:",
    b"Daphne-Root-Path: /node1\r\nDaphne-Root-Path: /x",
    b"Daphne-Root-Path: /x\r\nDaphne-Root-Path: /node1",
]


def daphne_node(tmp_path_factory, path):
    port = free_port()
    settings = {
        "PUBLIC_URL": f"http://localhost:{port}{path}",
        "GOSSIP_ALLOWED_HOSTS": "node.example",
        "GOSSIP_API_TOKENS": "a-token-of-the-test",
    }
    directory = tmp_path_factory.mktemp("daphne") / "node"
    return NodeProcess(port, directory, launch=Launch.DAPHNE, settings=settings)


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with daphne_node(tmp_path_factory, "") as node:
        yield node


@pytest.fixture(scope="module")
def prefixed_node(tmp_path_factory):
    with daphne_node(tmp_path_factory, "/node1") as node:
        yield node


def handshake(header):
    return HANDSHAKE.removesuffix(b"\r\n") + header + b"\r\n\r\n"


def send(node, request):
    """Send a raw request, and return the status and the body of the response."""
    with opened(node.port, request) as sock, HTTPResponse(sock) as response:
        response.begin()
        return response.status, response.read()


@pytest.mark.parametrize("header", WRONG_HEADERS)
@pytest.mark.parametrize("is_websocket", [False, True], ids=["http", "websocket"])
def test_root_path_that_differs_from_public_url_is_rejected(
    node, prefixed_node, is_websocket, header
):
    request = handshake(header) if is_websocket else get(b"/x/metrics", header)
    for each in (node, prefixed_node):
        status, body = send(each, request)
        assert status == 400
        assert json.loads(body)["success"] is False
        assert "PUBLIC_URL" in json.loads(body)["message"]
        assert "Traceback" not in each.tail()


@pytest.mark.parametrize("value", [b"/node1", b"%2Fnode1", b"/node1\r\ndaphne-root-path: /node1"])
def test_root_path_that_equals_public_url_is_accepted(prefixed_node, value):
    header = b"Daphne-Root-Path: " + value
    for path in (b"/node1/gossip/health", b"/gossip/health"):
        assert send(prefixed_node, get(path, header))[0] == 200
    assert send(prefixed_node, handshake(header))[0] == 101


def test_empty_root_path_is_only_accepted_if_public_url_has_no_path(node, prefixed_node):
    request = get(b"/gossip/health", b"Daphne-Root-Path:")
    assert [send(each, request)[0] for each in (node, prefixed_node)] == [200, 400]


def test_header_name_with_underscores_does_not_set_root_path(node):
    assert send(node, get(b"/x/metrics", b"Daphne_Root_Path: /x"))[0] == 404


@pytest.mark.full
@pytest.mark.parametrize("name", ["Daphne-Root-Path", "daphne-ROOT-path", "Daphne_Root_Path"])
def test_nginx_removes_root_path_header(node, name):
    upgrade = {
        "Upgrade": "websocket",
        "Connection": "Upgrade",
        "Sec-WebSocket-Key": "dGhlIHNhbXBsZSBub25jZQ==",
        "Sec-WebSocket-Version": "13",
    }
    with nginx([node.port]) as proxy:
        client = TlsClient(proxy, "a-token-of-the-test")
        assert client.request("GET", "/x/metrics", **{name: "/x"}).status == 404
        assert client.request("GET", "/gossip/health", **{name: "/x"}).status == 200
        with client.asked("GET", "/ws", **upgrade, **{name: "/x"}) as response:
            assert response.status == 101


def test_form_reaches_application_without_being_parsed_by_twisted(node):
    # If Twisted parsed this form, it would reject it with 400 because the boundary is missing.
    request = (
        b"POST /gossip/data HTTP/1.1\r\nHost: localhost\r\n"
        b"Content-Type: multipart/form-data\r\nContent-Length: 4\r\n\r\nform"
    )
    assert send(node, request)[0] == 401
