"""Tests of form bodies, which `POST /gossip/data` accepts only with a valid bearer token."""

import base64

import httpx2
import pytest

from gossip.api.parsers import MAX_BODY
from tests.support.fakes.api_fixtures import Configure
from tests.support.fakes.fake_node import FakeNode

FORM = "application/x-www-form-urlencoded"
HEADERS = {"Content-Type": FORM, "Authorization": "Bearer writer"}


@pytest.fixture
def client(configure: Configure, fake: FakeNode) -> httpx2.AsyncClient:
    return configure(api_tokens=frozenset({"writer"}), read_tokens=frozenset({"reader"}))


async def post(client: httpx2.AsyncClient, body: str | bytes, **headers: str) -> httpx2.Response:
    return await client.post("/gossip/data", content=body, headers=HEADERS | headers)


async def data(client: httpx2.AsyncClient) -> object:
    return (await client.get("/gossip/data", headers={"Authorization": "Bearer reader"})).json()[
        "data"
    ]


@pytest.mark.parametrize(
    ("form", "stored"),
    [
        ("key=a&value=1", {"a": "1"}),
        ("value=&key=a&", {"a": ""}),
        ('key=a&value={"b":null}', {"a": '{"b":null}'}),
        ("key=a%2Fb+c&value=gr%C3%B6ße%26%3D;100%", {"a/b c": "größe&=;100%"}),
    ],
)
async def test_form_value_is_stored_as_string(
    client: httpx2.AsyncClient, form: str, stored: object
) -> None:
    assert (await post(client, form)).status_code == 201
    assert await data(client) == stored


async def test_a_form_may_be_in_latin_1(client: httpx2.AsyncClient) -> None:
    await post(client, "key=a&value=%F6", **{"Content-Type": f"{FORM}; charset=ISO-8859-1"})
    assert await data(client) == {"a": "ö"}


async def test_form_accepts_ttl_and_if_version(client: httpx2.AsyncClient) -> None:
    assert "expiresAt" in (await post(client, "key=a&value=1&ttl=60&ifVersion=0")).json()
    assert (await post(client, "key=a&value=2&ifVersion=0")).status_code == 409


@pytest.mark.parametrize(
    ("form", "status", "message"),
    [
        ("", 400, "`key`"),
        ("key=a", 400, "`value`"),
        ("key=&value=1", 400, "A key must have"),
        ("key=a&value[b]=1", 400, "send JSON"),
        ("key=a&value=1&value=2", 400, "send JSON"),
        ("key=a&value=1" + "&b" * 50_000, 400, "send JSON"),
        ("key=a&value=1&ttl=soon", 400, "`ttl` must be a number"),
        ("key=a&value=%FF", 400, "utf-8"),
        (b"key=a&value=\xff", 400, "utf-8"),
        ("key=a&value=" + "x" * 131_071, 413, "131"),
        ("key=a&value=" + "x" * MAX_BODY, 413, "The body is larger"),
        (' {"key":"a","value":1}', 415, "Content-Type: application/json"),
    ],
    ids=lambda part: str(part)[:30],
)
async def test_an_invalid_form_is_refused(
    client: httpx2.AsyncClient, form: str | bytes, status: int, message: str
) -> None:
    answer = await post(client, form)
    assert answer.status_code == status
    assert message in answer.json()["message"]
    assert await data(client) == {}


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({"Authorization": ""}, 401),
        ({"Authorization": "Bearer wrong"}, 401),
        ({"Authorization": f"Basic {base64.b64encode(b'me:writer').decode()}"}, 401),
        ({"Authorization": "Bearer reader"}, 403),
        ({"Origin": "https://page.example"}, 403),
        ({"Content-Type": "text/plain"}, 415),
        ({"Content-Type": f"{FORM}; charset=utf-16"}, 415),
        ({"Content-Encoding": "gzip"}, 415),
    ],
)
async def test_form_with_invalid_token_origin_or_encoding_is_refused(
    client: httpx2.AsyncClient, headers: dict[str, str], status: int
) -> None:
    assert (await post(client, "key=a&value=1", **headers)).status_code == status
    assert await data(client) == {}


@pytest.mark.parametrize("authorization", ["", "Bearer writer"])
async def test_node_without_tokens_rejects_forms(
    configure: Configure, fake: FakeNode, authorization: str
) -> None:
    answer = await post(configure(), "key=a&value=1", Authorization=authorization)
    assert answer.status_code == 415
    assert "GOSSIP_API_TOKENS" in answer.json()["message"]
    assert await fake.get("a") is None


@pytest.mark.parametrize(
    ("method", "path"),
    [("PUT", "/gossip/data/a"), ("POST", "/gossip/batch"), ("POST", "/gossip/messages")],
)
async def test_put_batch_and_messages_reject_forms(
    client: httpx2.AsyncClient, method: str, path: str
) -> None:
    answer = await client.request(method, path, content="key=a&value=1", headers=HEADERS)
    assert answer.status_code == 415
