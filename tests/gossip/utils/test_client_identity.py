"""Tests for deciding who the client of a request is."""

from io import BytesIO

import pytest
from django.core.handlers.asgi import ASGIRequest
from django.test import RequestFactory

from gossip.utils.client_identity import CONNECTION, Client, Connection

LOOPBACK, LAN, UNIX = ("127.0.0.1", 3001), ("192.0.2.100", 3001), ("web.sock", None)


def scope(client, *headers, server=LOOPBACK):
    encoded = [tuple(part.encode() for part in header.split(": ")) for header in headers]
    return {"method": "GET", "path": "/", "client": client, "server": server, "headers": encoded}


@pytest.fixture(params=["scope", "request"])
def identify(request):
    if request.param == "scope":
        return Client.of_scope
    return lambda scope: Client.of_request(ASGIRequest(scope, BytesIO()))


@pytest.mark.parametrize(
    ("client", "expected"),
    [
        (("127.0.0.1", 1), True),
        (("127.9.9.9", 1), True),
        (("::1", 1), True),
        (("::ffff:127.0.0.1", 1), True),
        # Django's `AsyncClient` uses port 0.
        (("127.0.0.1", 0), True),
        (("::ffff:10.0.0.1", 1), False),
        (("10.0.0.1", 1), False),
        (("localhost", 1), False),
        (None, False),
    ],
)
def test_only_loopback_address_is_local(identify, client, expected):
    headers = ("x-forwarded: 1", "x-real: 1", "viaduct: 1")
    assert identify(scope(client, *headers)).is_local is expected


@pytest.mark.parametrize(
    "name", ["forwarded", "via", "x-real-ip", "x-forwarded-for", "x-forwarded-proto"]
)
def test_request_with_forwarding_header_is_not_local(identify, name):
    assert not identify(scope(("127.0.0.1", 1), f"{name}: 127.0.0.1")).is_local


@pytest.mark.parametrize(
    ("client", "server", "forwarded", "address", "connected_from"),
    [
        # The server reports the address that connected.
        (("127.0.0.1", 1), LOOPBACK, "forged, 203.0.113.7", "203.0.113.7", "127.0.0.1"),
        (("127.0.0.1", 1), LOOPBACK, "203.0.113.7:5000", "203.0.113.7", "127.0.0.1"),
        (("127.0.0.1", 1), LOOPBACK, "[2001:db8::7]:5000", "2001:db8::7", "127.0.0.1"),
        (("127.0.0.1", 1), LOOPBACK, "2001:db8::7", "2001:db8::7", "127.0.0.1"),
        (None, UNIX, "forged, 203.0.113.7", "203.0.113.7", ""),
        (("192.0.2.1", 1), LAN, "203.0.113.7", "192.0.2.1", "192.0.2.1"),
        (("192.0.2.1", 1), LAN, "192.0.2.15", "192.0.2.1", "192.0.2.1"),
        (("92.0.2.1", 1), LAN, "192.0.2.1", "92.0.2.1", "92.0.2.1"),
        (("2001:db8::7", 1), LAN, "2001:db8::7a", "2001:db8::7", "2001:db8::7"),
        # Either of the two items may be forged, depending on whether the server used the header.
        (("192.0.2.1", 1), LAN, "192.0.2.1:1, 203.0.113.7", LAN[0], LAN[0]),
        (("192.0.2.1", 1), LAN, "forged, 192.0.2.1:1", "192.0.2.1", LAN[0]),
        # uvicorn reports the first item of the header.
        (("::7", 1), UNIX, "[::7]:1,203.0.113.7", "203.0.113.7", ""),
        (("192.0.2.1", 0), LAN, "192.0.2.1, 203.0.113.7", "203.0.113.7", LAN[0]),
        (("192.0.2.1", 1), LOOPBACK, "192.0.2.1:1, 203.0.113.7", "203.0.113.7", "127.0.0.1"),
        (("192.0.2.1", 1), UNIX, "192.0.2.1:1, 203.0.113.7", "203.0.113.7", ""),
    ],
)
def test_forged_items_of_x_forwarded_for_are_ignored(
    identify, client, server, forwarded, address, connected_from
):
    found = identify(scope(client, f"x-forwarded-for: {forwarded}", server=server))
    assert (found.address, found.connected_from) == (address, connected_from)


def test_last_of_several_x_forwarded_for_headers_is_used(identify):
    headers = ("x-forwarded-for: forged", "x-forwarded-for: 203.0.113.7")
    assert identify(scope(("127.0.0.1", 1), *headers)).address == "203.0.113.7"


@pytest.mark.parametrize(
    ("connected", "address"),
    [("127.0.0.1", "203.0.113.7"), ("", "203.0.113.7"), ("192.0.2.1", "192.0.2.1")],
)
def test_custom_proxy_header_of_daphne_replaces_x_forwarded_for(identify, connected, address):
    asked = scope(("127.0.0.1", 0), "x-client: 127.0.0.1, 203.0.113.7")
    asked[CONNECTION] = Connection(connected, "x-client")
    assert not identify(asked).is_local
    asked["headers"].append((b"x-forwarded-for", b"forged"))
    assert (identify(asked).address, identify(asked).connected_from) == (address, connected)


def test_remote_addr_from_project_middleware_is_counted():
    asked = scope(("192.0.2.1", 1), "x-forwarded-for: 203.0.113.7, 192.0.2.2", server=LAN)
    request = ASGIRequest(asked, BytesIO())
    request.META["REMOTE_ADDR"] = "203.0.113.7"
    client = Client.of_request(request)
    assert (client.address, client.connected_from) == ("203.0.113.7", "192.0.2.1")


@pytest.mark.parametrize(
    ("connected", "address"), [("127.0.0.1", "203.0.113.7"), ("192.0.2.1", "192.0.2.1")]
)
def test_wsgi_request_trusts_x_forwarded_for_only_from_loopback(connected, address):
    headers = {"X-Forwarded-For": f"{connected}, 203.0.113.7"}
    client = Client.of_request(RequestFactory().get("/", headers=headers, REMOTE_ADDR=connected))
    assert (client.address, client.is_local) == (address, False)


def test_client_from_asgi_proxy_middleware_is_counted(identify):
    asked = scope(("203.0.113.7", 0), "x-forwarded-for: 203.0.113.7", server=LAN)
    asked[CONNECTION] = Connection("192.0.2.1")
    assert identify(asked).address == "203.0.113.7"
