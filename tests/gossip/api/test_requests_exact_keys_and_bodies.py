"""Tests of requests whose path or body a server or proxy has altered before Django sees it."""

from collections.abc import Iterator
from io import BytesIO
from urllib.parse import quote

import pytest
from django.test import Client

from gossip import services
from gossip.api.handler import ApiHandler
from gossip.testing import memory_node
from tests.support.fakes.asgi import ask, scope
from tests.support.fakes.fake_node import FakeNode

JSON = "application/json"
DOORS = ("/gossip/data/", "/v1/kv/")


@pytest.fixture
def wsgi() -> Iterator[Client]:
    """A WSGI client that, like `runserver`, reports no raw path unless a test passes one."""
    with memory_node():
        yield Client(headers={"host": "localhost"})


def stored(wsgi: Client) -> dict[str, object]:
    return wsgi.get("/gossip/data").json()["data"]


@pytest.mark.parametrize("name", ["REQUEST_URI", "RAW_URI"])
def test_wsgi_server_with_raw_path_distinguishes_final_slashes(wsgi: Client, name: str) -> None:
    services.set("app", 1)
    services.set("app/", 2)
    refused = wsgi.delete("/gossip/data/app/", **{name: "/gossip/data/app/?x=%2F"})
    assert (refused.status_code, "app%2F" in refused.json()["message"]) == (400, True)
    assert wsgi.delete("/gossip/data/app/", **{name: "/gossip/data/app%2F?x=/"}).status_code == 200
    assert stored(wsgi) == {"app": 1}


@pytest.mark.parametrize("key", ["app/", "app%2F", "caf%E9"])
def test_ambiguous_key_without_raw_path_gets_400_with_cause(wsgi: Client, key: str) -> None:
    refused = wsgi.put(f"/gossip/data/{key}", "1", JSON)
    assert refused.status_code == 400
    assert "doesn't report the path as it was sent" in refused.json()["message"]
    assert "%2F" not in refused.content.decode()
    assert stored(wsgi) == {}


def test_unambiguous_keys_work_without_raw_path(wsgi: Client) -> None:
    keys = ["a//b", "/a", "50%dark", "caf%C3%A9", "é"]
    for key in keys:
        wsgi.put(f"/gossip/data/{quote(key, safe='')}", "1", JSON)
    wsgi.put("/v1/kv/folder/", "a")
    assert stored(wsgi).keys() == {*keys, "folder/"}


# These tests pass Django the two paths that nginx's `uwsgi_pass` would send.


@pytest.mark.parametrize("door", DOORS)
@pytest.mark.parametrize("prefix", ["", "/stripped", "/", "http://localhost"])
@pytest.mark.parametrize(
    ("key", "normalized"),
    [("/about", "about"), ("a//b", "a/b"), ("p/../q", "q"), ("a/.", "a/"), ("a//", "a/")],
)
def test_key_survives_normalization_by_proxy(
    wsgi: Client, door: str, prefix: str, key: str, normalized: str
) -> None:
    wsgi.put(door + normalized, "1", JSON, REQUEST_URI=prefix + door + quote(key, safe=""))
    assert list(stored(wsgi)) == [key]


def test_consul_reaches_key_that_is_one_slash(wsgi: Client) -> None:
    wsgi.put("/v1/kv/", "a", REQUEST_URI="/v1/kv/%2F")
    assert stored(wsgi) == {"/": "a"}


def test_raw_path_does_not_undo_rewrite_to_other_key(wsgi: Client) -> None:
    wsgi.put("/gossip/data/tenant/k", "1", JSON, REQUEST_URI="/gossip/data/k")
    assert list(stored(wsgi)) == ["tenant/k"]


@pytest.mark.parametrize(
    ("method", "sent", "normalized"),
    [
        ("GET", "/gossip/data/%2F", "/gossip/data/"),
        ("GET", "/stripped/gossip/data/%2E", "/gossip/data/"),
        ("GET", "/gossip/data/a%2F..", "/gossip/data/"),
        ("GET", "/v1/kv/..%2Fcatalog%2Fnodes", "/v1/catalog/nodes"),
        ("GET", "/v1/kv/..%2Fcatalog%2Fservice%2Fk", "/v1/catalog/service/k"),
        ("DELETE", "/gossip/data/..%2Ftags%2Fk", "/gossip/tags/k"),
        ("DELETE", "/gossip/data/..%2F..%2Fv1%2Fkv%2Fk", "/v1/kv/k"),
        ("DELETE", "/alias/%2Fk", "/gossip/data/k"),
        ("DELETE", "/gossip/data/%2Fk", "/gossip/data/tenant/k"),
    ],
)
def test_key_lost_by_proxy_gets_400(wsgi: Client, method: str, sent: str, normalized: str) -> None:
    refused = wsgi.generic(method, normalized, REQUEST_URI=sent)
    assert refused.status_code == 400
    assert "proxy" in refused.json()["message"]


class Reset(BytesIO):
    def read(self, _size=-1):
        raise ConnectionResetError


@pytest.mark.parametrize("stream", [BytesIO, Reset])
@pytest.mark.parametrize(
    ("line", "arrived"),
    [
        ("PUT /gossip/data/k", b"25"),
        ("PUT /v1/kv/k", b"25"),
        ("PUT /gossip/tags/k", b'"a"'),
        ("POST /gossip/data", b'{"key":"k","value":1}'),
        ("POST /gossip/batch", b'{"writes":[{"key":"k","value":1}]}'),
        ("POST /gossip/messages", b'{"topic":"k","value":1}'),
    ],
)
def test_cut_body_gets_400(wsgi: Client, line: str, arrived: bytes, stream: type) -> None:
    refused = wsgi.generic(*line.split(), arrived + b"000", JSON, **{"wsgi.input": stream(arrived)})
    assert refused.status_code == 400
    assert refused.json()["message"].startswith("The body is incomplete")
    assert stored(wsgi) == {}


def test_consul_put_over_http2_without_length_gets_501_under_wsgi(wsgi: Client) -> None:
    assert wsgi.put("/v1/kv/k", SERVER_PROTOCOL="HTTP/2.0").status_code == 501
    assert stored(wsgi) == {}


@pytest.mark.parametrize("framing", [{"content-length": "5"}, {"transfer-encoding": "chunked"}])
async def test_body_dropped_after_upgrade_header_gets_400(fake: FakeNode, framing: dict) -> None:
    """Plain uvicorn drops the body of a request from `curl --http2`."""
    request = scope("PUT", b"/v1/kv/k", headers={"upgrade": "h2c", **framing})
    assert (await ask(ApiHandler(), request)).status == 400
    assert await fake.held() == []
