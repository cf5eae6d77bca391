"""Tests every route with each kind of token. Every route and method must be in `REQUESTS`."""

import asyncio
from collections.abc import AsyncIterator, Iterator
from typing import Any

import pytest
from django.conf import settings
from django.core.handlers.asgi import ASGIHandler
from django.http import HttpRequest, HttpResponse
from django.test import override_settings
from django.urls import URLPattern, URLResolver, get_resolver, path, resolve

from gossip.api.handler import ApiHandler
from gossip.api.urls import unnamed_path
from gossip.api.views.base import NodeView
from gossip.conf.tokens import tokens_file
from gossip.core.replica.entries import Entry
from gossip.utils.asgi import Message
from tests.gossip.api.access_table import PROBES, REQUESTS, WRITE
from tests.support.clients.api_tokens import (
    ANYBODY,
    UNKNOWN,
    table,
    tokens,
)
from tests.support.fakes.api_fixtures import Configure
from tests.support.fakes.asgi import ask, scope, stays_connected
from tests.support.fakes.fake_node import FakeNode
from tests.support.waiting import DEADLINE, eventually

__all__ = ["tokens"]


async def status(
    handler: ASGIHandler, method: str, where: str, body: bytes, token: str, **changes: Any
) -> int:
    """Make a request and return its status. Disconnect early, because some streams never end."""
    kind = "x-www-form-urlencoded" if body.startswith(b"key=") else "json"
    headers = {"content-type": f"application/{kind}"}
    headers |= {"authorization": f"Bearer {token}"} if token else {}
    incoming: asyncio.Queue[Message] = asyncio.Queue()
    incoming.put_nowait({"type": "http.request", "body": body})
    sent: list[Message] = []

    async def send(message: Any) -> None:
        sent.append(message)
        if message.get("more_body"):
            incoming.put_nowait({"type": "http.disconnect"})

    request: Any = scope(method, where.encode(), headers=headers, **changes)
    await handler(request, incoming.get, send)
    found: int = sent[0]["status"]
    return found


def views(patterns: list[URLPattern | URLResolver]) -> Iterator[Any]:
    for each in patterns:
        yield from views(each.url_patterns) if isinstance(each, URLResolver) else [each.callback]


async def test_access_table_covers_every_method_of_every_route(fake: FakeNode) -> None:
    paths = {resolve(where).func: where for _, where, _, _ in REQUESTS}
    # Skip the routes under /v1/, which tests/gossip/consul/test_urls_access.py covers.
    ours = {
        view
        for view in views(get_resolver("gossip.urls").url_patterns)
        if ".consul." not in view.__module__
    }
    assert ours == paths.keys()
    listed = {(method, where) for method, where, _, _ in REQUESTS}
    for where in paths.values():
        for method in ("GET", "POST", "PUT", "PATCH", "DELETE"):
            if (method, where) not in listed:
                assert await status(ApiHandler(), method, where, b"", "") == 405, (method, where)


@pytest.mark.parametrize("kind", [ApiHandler, ASGIHandler])
@pytest.mark.parametrize("token", sorted(ANYBODY))
async def test_each_token_can_make_only_requests_allowed_by_scope(
    configure: Configure,
    fake: FakeNode,
    tokens: dict[str, Any],
    kind: type[ASGIHandler],
    token: str,
) -> None:
    configure(**tokens)
    handler = kind()
    for method, where, body, allowed in REQUESTS:
        fake.hold(Entry("shop/k", 5, b"1"))
        for each in (method, "HEAD") if method == "GET" else (method,):
            before = await fake.held()
            found = await status(handler, each, where, body, token)
            if token in allowed:
                assert found < 400 or found in {404, 426}, (each, where, body)
            else:
                assert found == (401 if token in UNKNOWN else 403), (each, where, body)
                assert await fake.held() == before


@pytest.mark.parametrize("kind", [ApiHandler, ASGIHandler])
async def test_remote_clients_reach_only_health_probes_if_http_access_is_local(
    configure: Configure, fake: FakeNode, tokens: dict[str, Any], kind: type[ASGIHandler]
) -> None:
    configure(**tokens, http_access="local")
    for method, where, body, _ in REQUESTS:
        for each in (method, "OPTIONS"):
            found = await status(kind(), each, where, body, "api", client=("192.0.2.7", 1))
            assert (found != 403) == (where in PROBES), (each, where)


@pytest.mark.parametrize("setting", ["read_tokens", "tokens_file"])
@pytest.mark.parametrize("closed", [True, False])
async def test_writes_need_a_token_once_read_tokens_or_a_tokens_file_are_configured(
    configure: Configure, fake: FakeNode, tokens: dict[str, Any], setting: str, *, closed: bool
) -> None:
    tokens["tokens_file"].write_text("")
    configure(**{setting: tokens[setting]}, read_access="token" if closed else "open")
    for method, where, body, allowed in REQUESTS:
        if "reader" not in allowed:
            assert await status(ApiHandler(), method, where, body, "") == 401, (method, where)


async def test_unauthorized_request_is_rejected_before_body_arrives(
    configure: Configure, fake: FakeNode, tokens: dict[str, Any]
) -> None:
    configure(**tokens)
    for token, expected in (("wrong", 401), ("read", 403)):
        sent: asyncio.Queue[Message] = asyncio.Queue()
        headers = {"content-length": "1000000", "authorization": f"Bearer {token}"}
        request = scope("POST", b"/gossip/batch", headers=headers)
        answering = asyncio.create_task(ApiHandler()(request, stays_connected, sent.put))
        start = await asyncio.wait_for(sent.get(), DEADLINE)
        answering.cancel()
        assert start["status"] == expected
        assert (b"Connection", b"close") in start["headers"]


class Silent(NodeView):
    async def get(self, _request: HttpRequest) -> HttpResponse:
        return HttpResponse()


async def bare(_request: HttpRequest) -> HttpResponse:
    return HttpResponse()


urlpatterns = [unnamed_path("silent", Silent), path("bare", bare)]


async def test_route_without_declared_access_level_rejects_requests(fake: FakeNode) -> None:
    with override_settings(ROOT_URLCONF=__name__):
        assert (await ask(ApiHandler(), scope("GET", b"/silent"))).status == 405
        assert (await ask(ApiHandler(), scope("GET", b"/bare"))).status == 403


@pytest.mark.parametrize("token", ["api", "write"])
async def test_a_token_that_is_revoked_while_the_body_arrives_writes_nothing(
    configure: Configure, fake: FakeNode, tokens: dict[str, Any], token: str
) -> None:
    client = configure(**(tokens if token == "write" else {"api_tokens": frozenset({"api"})}))

    async def body() -> AsyncIterator[bytes]:
        if file := tokens_file(settings.GOSSIP):
            tokens["tokens_file"].write_text(table("another", ""))
            eventually(lambda: file.find(b"write") is None)
        else:
            configure(api_tokens=frozenset({"another"}))
        yield WRITE

    headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
    response = await client.post("/gossip/data", content=body(), headers=headers)
    assert response.status_code == 401
    assert await fake.get("shop/k") is None
