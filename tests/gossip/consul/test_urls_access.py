"""Tests every `/v1/` route with each kind of token, and that rejected requests change nothing."""

import asyncio
from typing import Any

import httpx2
import pytest
from django.core.handlers.asgi import ASGIHandler
from django.test import Client, override_settings
from django.urls import include, path, resolve

from gossip.api.parsers import MAX_BODY
from gossip.consul import urls
from gossip.core.replica.entries import Entry
from tests.support.clients.api_tokens import ANYBODY, UNKNOWN, tokens
from tests.support.clients.consul_access_table import REQUESTS, WRITES
from tests.support.fakes.api_fixtures import Configure
from tests.support.fakes.asgi import ask, scope
from tests.support.fakes.fake_node import NOW, FakeNode

__all__ = ["tokens"]

KEY = Entry("shop/k", 5, b"1")

urlpatterns = [path("cluster/", include("gossip.consul.urls"))]


def test_access_table_covers_every_consul_route() -> None:
    listed = {resolve(f"/v1/{where.partition('?')[0]}").func for _, where, _ in REQUESTS}
    assert listed == {pattern.callback for pattern in urls.urlpatterns}


@pytest.mark.parametrize("header", ["X-Consul-Token: ", "Authorization: Bearer "])
@pytest.mark.parametrize("token", sorted(ANYBODY))
async def test_each_token_can_make_only_requests_allowed_by_scope(
    configure: Configure, fake: FakeNode, tokens: dict[str, Any], header: str, token: str
) -> None:
    client = configure(**tokens)
    name, _, value = (header + token).partition(": ")
    for method, where, allowed in REQUESTS:
        fake.hold(KEY)
        status = (await client.request(method, f"/v1/{where}", headers={name: value})).status_code
        if token in allowed:
            assert status in {200, 404, 501}, (method, where)
        else:
            assert status == (401 if token in UNKNOWN else 403), (method, where)
            assert await fake.held() == [KEY]


async def test_concurrent_listings_with_different_tokens_do_not_share_results(
    configure: Configure, fake: FakeNode, tokens: dict[str, Any]
) -> None:
    client = configure(**tokens)
    fake.hold(KEY, Entry("secret", 5, b"1"))
    where = "/v1/kv/?keys&index=7"
    asked = (client.get(where, headers={"X-Consul-Token": t}) for t in ("api", "read", "other"))
    found = [response.json() for response in await asyncio.gather(*asked)]
    assert found == [["secret", "shop/k"], ["shop/k"], []]


@pytest.mark.parametrize(("method", "where"), WRITES)
async def test_cross_origin_and_remote_writes_are_refused(
    configure: Configure, fake: FakeNode, method: str, where: str
) -> None:
    fake.hold(KEY)
    client, url = configure(), f"/v1/{where}"
    foreign = {"Origin": "https://other.example"}
    assert (await client.request(method, url, headers=foreign)).status_code == 403
    assert (await client.request(method, url, headers={"Origin": "null"})).status_code == 403
    assert (await client.request(method, url, headers={"Host": "other.example"})).status_code == 400
    # Forms, and scripts without a CORS preflight, can write only with POST, so POST must fail.
    assert (await client.post(url, headers={"X-HTTP-Method-Override": method})).status_code == 405
    preflight = await client.options(
        url, headers=foreign | {"Access-Control-Request-Method": method}
    )
    assert "Access-Control-Allow-Origin" not in preflight.headers
    assert (await configure(address="192.0.2.7").request(method, url)).status_code == 403
    with_token = configure(api_tokens=frozenset({"api"}))
    headers = foreign | {"X-Consul-Token": "api"}
    assert (await with_token.request(method, url, headers=headers)).status_code == 403
    assert await fake.held() == [KEY]


async def test_raw_value_is_served_as_plain_text_with_nosniff(client: httpx2.AsyncClient) -> None:
    await client.put("/v1/kv/page", content="<b>bold</b>")
    headers = (await client.get("/v1/kv/page?raw")).headers
    assert headers["Content-Type"].startswith("text/plain")
    assert headers["X-Content-Type-Options"] == "nosniff"


@pytest.mark.parametrize(
    ("line", "more", "status"),
    [
        *((f"PUT kv/shop/k?{q}", {}, 501) for q in ("acquire=a", "release=a", "ttl=5", "flags=2")),
        *((f"PUT kv/shop/k?{q}", {}, 501) for q in ("dc=far", "ns=a", "ifVersion=1", "recurse")),
        *((f"PUT kv/shop/k?cas={n}", {}, 400) for n in ("", "-1", "1.0", "٥", 2**64, "5&cas=5")),
        *((f"GET kv/shop/k?wait={w}", {}, 400) for w in ("5", "-1s", "1d", "9" * 400 + "s")),
        ("PUT kv/shop/k", {"content": b"\xff"}, 501),
        ("PUT kv/shop/k", {"content": b"x" * (MAX_BODY + 1)}, 413),
        ("PUT kv/shop/k", {"content": b"\n" * 70_000}, 413),
        ("PUT kv/shop/k", {"headers": {"Content-Encoding": "gzip"}}, 415),
        ("PUT kv/shop/k", {"headers": {"If-Match": "*"}}, 400),
        ("PUT kv/shop/k", {"headers": {"X-Consul-Namespace": "team"}}, 501),
        ("PUT kv/%FF", {}, 400),
        ("PUT kv/", {}, 400),
        ("DELETE kv/?recurse", {}, 400),
        ("DELETE kv/shop/?recurse&cas=5", {}, 400),
        ("GET health/service/a?filter=x", {}, 501),
        ("GET health/service/a?passing=maybe", {}, 400),
        ("GET agent/members?wan=1", {}, 501),
        ("GET agent/members?segment=a", {}, 501),
        ("PUT txn", {}, 501),
        ("GET a%0Ab", {}, 501),
    ],
    ids=lambda each: str(each)[:40],
)
async def test_unsupported_or_invalid_request_gets_one_line_error_and_changes_nothing(
    client: httpx2.AsyncClient, fake: FakeNode, line: str, more: dict[str, Any], status: int
) -> None:
    fake.hold(KEY)
    method, where = line.split()
    response = await client.request(method, f"/v1/{where}", **more)
    assert response.status_code == status
    assert "\n" not in response.json()["message"]
    assert await fake.held() == [KEY]


async def test_cas_fails_for_the_version_of_a_key_that_has_expired(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    fake.hold(Entry("k", 5, b"1", expires_at=NOW - 1))
    assert (await client.put("/v1/kv/k?cas=5")).json() is False


async def test_a_site_can_include_the_routes(fake: FakeNode) -> None:
    fake.hold(KEY)
    with override_settings(ROOT_URLCONF=__name__):
        request = scope("GET", b"/cluster/v1/kv/shop%2Fk", query=b"raw&index=7")
        assert (await ask(ASGIHandler(), request)).body == b"1"


async def test_blocking_query_under_wsgi_gets_501(fake: FakeNode) -> None:
    fake.hold(KEY)

    def statuses() -> list[int]:
        queries = ("", "index=0", "index=7")
        return [Client().get(f"/cluster/v1/kv/shop/k?{query}").status_code for query in queries]

    with override_settings(ROOT_URLCONF=__name__):
        assert await asyncio.to_thread(statuses) == [200, 200, 501]


async def test_chunked_put_under_wsgi_gets_501_instead_of_storing_empty_value(
    fake: FakeNode,
) -> None:
    fake.hold(KEY)
    chunked = {"Transfer-Encoding": "chunked"}
    with override_settings(ROOT_URLCONF=__name__):
        response = await asyncio.to_thread(Client().put, "/cluster/v1/kv/shop/k", headers=chunked)
    assert response.status_code == 501
    assert await fake.held() == [KEY]
