"""What a standalone project serves to other machines with `GOSSIP_HTTP_ACCESS=api`."""

import pytest
from channels.generic.websocket import AsyncWebsocketConsumer
from channels.testing import WebsocketCommunicator
from django.urls import path

from gossip.project.routers import http_router, websocket_router
from gossip.utils.client_identity import CONNECTION, Connection
from tests.support.clients.api_tokens import table
from tests.support.fakes.api_fixtures import configure, fake, node
from tests.support.fakes.asgi import ask, scope
from tests.support.waiting import DEADLINE

__all__ = ["configure", "fake", "node"]

LOGIN = b"/admin/login/"
FAR = {"client": ("192.0.2.7", 50_000), "server": ("192.0.2.1", 3001)}
FORGED = {"client": ("127.0.0.1", 0), "server": FAR["server"]}
"""A connection from another machine, whose address the server has taken from a header."""


@pytest.fixture(autouse=True)
def closed(configure, fake):
    configure(http_access="api", api_tokens=frozenset({"secret"}))


@pytest.mark.parametrize(
    "connection",
    [
        FAR,
        FAR | {CONNECTION: Connection("192.0.2.7")},
        FORGED,
        FORGED | {CONNECTION: Connection("192.0.2.7")},
        FORGED | {CONNECTION: Connection("192.0.2.7", "x-real-ip")},
    ],
)
@pytest.mark.parametrize("header", ["x-forwarded-for", "x-real-ip", "forwarded"])
async def test_admin_is_closed_to_other_machines_whatever_headers_say(connection, header):
    request = scope("GET", LOGIN, headers={header: "127.0.0.1"}, **connection)
    answer = await ask(http_router(), request)
    assert answer.status == 403
    assert b"GOSSIP_HTTP_ACCESS=api" in answer.body


@pytest.mark.parametrize(
    "connection",
    [
        {},
        {"client": ("192.0.2.7", 0)},
        {"client": ("192.0.2.7", 0), CONNECTION: Connection("127.0.0.1", "x-forwarded-for")},
        {"client": None, "server": ("/run/node.sock", None)},
    ],
)
async def test_admin_is_open_to_local_proxy(connection):
    request = scope("HEAD", b"/admin/", headers={"x-forwarded-for": "192.0.2.7"}, **connection)
    assert (await ask(http_router(), request)).status == 302


@pytest.mark.parametrize("where", [b"/gossip/data", b"/metrics", b"/"])
async def test_other_machines_reach_own_views_with_token(where):
    router, token = http_router(), {"authorization": "Bearer secret"}
    assert (await ask(router, scope("GET", where, **FAR))).status == 401
    assert (await ask(router, scope("GET", where, headers=token, **FAR))).status == 200


@pytest.mark.parametrize(("connection", "is_accepted"), [(FAR, False), ({}, True)])
async def test_consumers_of_project_are_closed_to_other_machines(connection, is_accepted):
    router = websocket_router([path("chat", AsyncWebsocketConsumer.as_asgi())])
    client = WebsocketCommunicator(router, "/chat", [(b"host", b"localhost")])
    client.scope |= {"client": ("127.0.0.1", 50_000), "server": ("127.0.0.1", 3001)} | connection
    assert (await client.connect(DEADLINE))[0] is is_accepted
    await client.disconnect()


async def test_node_without_tokens_serves_only_loopback_although_host_is_public(configure):
    configure(http_access="api", api_tokens=frozenset(), host="0.0.0.0")
    router = http_router()
    assert (await ask(router, scope("GET", b"/gossip/data"))).status == 200
    assert (await ask(router, scope("GET", b"/gossip/data", **FAR))).status == 403
    configure(http_access="api", api_tokens=frozenset(), public_url="https://node.example")
    assert (await ask(router, scope("GET", b"/gossip/data"))).status == 403


@pytest.mark.parametrize(("rights", "status"), [('read = [""]', 200), ('read = ["a"]', 403)])
@pytest.mark.parametrize("where", [b"/", b"/gossip/history"])
async def test_status_page_and_history_need_token_that_reads_every_key(
    configure, tmp_path, rights, where, status
):
    (file := tmp_path / "tokens.toml").write_text(table("viewer", rights))
    configure(tokens_file=file)
    request = scope("GET", where, headers={"authorization": "Bearer viewer"})
    assert (await ask(http_router(), request)).status == status
