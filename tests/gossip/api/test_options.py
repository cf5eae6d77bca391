"""Tests that query parameters either take effect or are rejected with a helpful error."""

from typing import Any

import httpx2
import pytest

from gossip import services
from gossip.api.urls import VIEWS
from gossip.core.replica.entries import Entry
from gossip.core.wire.export_lines import MAX_UNKNOWN_FIELDS
from tests.support.fakes.fake_node import NOW, FakeNode

pytestmark = pytest.mark.slow

JSON = {"Content-Type": "application/json"}
UNRELATED = "&".join(
    f"{name}=1"
    for name in (
        *("_", "t", "ts", "v", "cb", "nocache", "rand", "timestamp", "utm_source", "gclid", ""),
        *("etag", "tab", "api-version", "apikey", "cookies", "currency", "callback", "x" * 9_000),
    )
)


async def test_a_key_put_with_a_ttl_expires(client: httpx2.AsyncClient, fake: FakeNode) -> None:
    answer = await client.put("/gossip/data/k?ttl=2.5", content="1", headers=JSON)
    assert answer.status_code == 201
    stored = await fake.get("k")
    assert stored is not None
    assert stored.expires_at == answer.json()["expiresAt"]
    assert stored.expires_at is not None


@pytest.mark.parametrize("ttl", ["", "0", "-1", "60s", "1m", "nan", "1e999", "null", "true"])
async def test_a_put_with_an_invalid_ttl_is_refused(
    client: httpx2.AsyncClient, fake: FakeNode, ttl: str
) -> None:
    answer = await client.put(f"/gossip/data/k?ttl={ttl}", content="1", headers=JSON)
    assert answer.status_code == 400
    assert "ttl" in answer.json()["message"]
    assert await fake.get("k") is None


@pytest.mark.parametrize("method", ["PUT", "DELETE"])
async def test_put_and_delete_with_if_version_need_the_current_version(
    client: httpx2.AsyncClient, fake: FakeNode, method: str
) -> None:
    stored = Entry("k", NOW, b"1")
    fake.hold(stored)
    for version in (NOW - 1, 0):
        path = f"/gossip/data/k?ifVersion={version}"
        answer = await client.request(method, path, content="2", headers=JSON)
        assert answer.status_code == 409
        assert await fake.get("k") is stored
    path = f"/gossip/data/k?ifVersion={NOW}"
    assert (await client.request(method, path, content="2", headers=JSON)).is_success
    assert await fake.get("k") is not stored


@pytest.mark.parametrize(
    ("method", "path"),
    [
        ("POST", "/gossip/data?ttl=2"),
        ("POST", "/gossip/data?ifVersion=0"),
        ("DELETE", "/gossip/data/k?ttl=2"),
        ("DELETE", "/gossip/data/k?prefix=k"),
        ("PUT", "/gossip/data/k?limit=1"),
        ("GET", "/gossip/data/k?prefix=k"),
        ("GET", "/gossip/data?ttl=2"),
        ("GET", "/gossip/state?ifVersion=1"),
    ],
)
async def test_option_meant_for_another_endpoint_or_method_gets_400(
    client: httpx2.AsyncClient, fake: FakeNode, method: str, path: str
) -> None:
    stored = Entry("k", NOW, b"1")
    fake.hold(stored)
    answer = await client.request(method, path, json={"key": "k", "value": 2})
    assert answer.status_code == 400
    option = path.partition("?")[2].partition("=")[0]
    assert answer.json()["message"].startswith(f"`{option}` isn't a parameter of this request")
    assert await fake.get("k") is stored


async def test_unknown_parameters_are_ignored(client: httpx2.AsyncClient) -> None:
    query = f"?{UNRELATED}"
    for method, path in (("POST", ""), ("PUT", "/k"), ("GET", "/k"), ("GET", ""), ("DELETE", "/k")):
        body = {"key": "k", "value": 2}
        answer = await client.request(method, f"/gossip/data{path}{query}", json=body)
        assert answer.is_success


@pytest.mark.parametrize("path", ["peers", "history", "state", "export", "health", "data/k"])
async def test_a_read_ignores_cache_busters(
    client: httpx2.AsyncClient, fake: FakeNode, path: str
) -> None:
    fake.hold(Entry("k", NOW, b"1"))
    assert (await client.get(f"/gossip/{path}?{UNRELATED}&version=3&Expires=5")).is_success


@pytest.mark.parametrize("path", ["gossip/peers", "gossip/stats", "gossip/health", "p2p/peers"])
async def test_non_data_endpoints_ignore_data_options(
    client: httpx2.AsyncClient, path: str
) -> None:
    assert (await client.get(f"/{path}?limit=1&after=a&prefix=a&ttl=1&copies=1")).is_success


@pytest.mark.parametrize(
    ("method", "path", "name"),
    [
        ("PUT", "data/k", "ttl"),
        ("PUT", "tags/k", "ttl"),
        ("DELETE", "data/k", "ifVersion"),
        ("GET", "data", "prefix"),
        ("HEAD", "events", "key"),
    ],
)
async def test_an_option_with_two_values_is_refused(
    client: httpx2.AsyncClient, fake: FakeNode, method: str, path: str, name: str
) -> None:
    stored = Entry("k", NOW, b"1")
    fake.hold(stored)
    response = await client.request(method, f"/gossip/{path}?{name}=1&{name}={NOW}", json="2")
    assert response.status_code == 400
    assert method == "HEAD" or response.json()["message"].startswith(f"`{name}` is given twice")
    assert await fake.get("k") is stored


@pytest.mark.parametrize("path", ["data?limit=1&limit=1", "data?_=1&_=2", "peers?tag=a&tag=b"])
async def test_harmless_duplicate_query_parameters_are_accepted(
    client: httpx2.AsyncClient, path: str
) -> None:
    """A duplicate is harmless if the values match, or if the parameter is unknown or a list."""
    assert (await client.get(f"/gossip/{path}")).is_success


@pytest.mark.parametrize(
    ("count", "status"), [(MAX_UNKNOWN_FIELDS, 200), (MAX_UNKNOWN_FIELDS + 1, 400)]
)
async def test_merged_entry_may_have_limited_number_of_unknown_fields(
    client: httpx2.AsyncClient, count: int, status: int
) -> None:
    entry = {"key": "k", "value": 1, "version": NOW} | {f"note{n}": n for n in range(count)}
    assert (await client.post("/gossip/batch", json={"entries": [entry]})).status_code == status


async def test_probes_and_cors_preflights_accept_any_query_string(
    client: httpx2.AsyncClient,
) -> None:
    assert (await client.get("/healthz?limit=1")).is_success
    assert (await client.options("/gossip/data/k?ttl=1")).is_success


@pytest.mark.parametrize(
    ("method", "path", "wrong", "right"),
    [
        *(("GET", "peers", each, "tag") for each in ("tags", "Tag", "tag[]", "tag.role", "tga")),
        ("GET", "peers", "state", "status"),
        ("GET", "events", "type", "types"),
        ("GET", "events", "keys", "key"),
        ("GET", "messages", "topic", "prefix"),
        ("GET", "data", "start_after", "after"),
        *(("PUT", "data/k", each, "ttl") for each in ("TTL", "tll", "expires_at", "expiresIn")),
        *(("PUT", "data/k", each, "ifVersion") for each in ("version", "if_version", "cas")),
        ("DELETE", "data/k", "if-version", "ifVersion"),
        ("DELETE", "data/k", "copy", "copies"),
        ("PUT", "tags/k", "expires", "ttl"),
        ("POST", "data", "if_version", "ifVersion"),
        ("POST", "batch", "Copies", "copies"),
    ],
)
async def test_misspelt_parameter_gets_400_suggesting_correct_name(
    client: httpx2.AsyncClient, fake: FakeNode, method: str, path: str, wrong: str, right: str
) -> None:
    stored = Entry("k", NOW, b"1")
    fake.hold(stored)
    body = {"key": "k", "value": 2}
    response = await client.request(method, f"/gossip/{path}?{wrong}=1", json=body)
    assert response.status_code == 400
    message = response.json()["message"]
    assert message.startswith(f"`{wrong}` isn't a parameter of this request")
    assert f"`{right}`" in message
    assert await fake.get("k") is stored


@pytest.mark.parametrize("route", [each for each, view in VIEWS.items() if hasattr(view, "query")])
async def test_common_typos_of_every_query_parameter_get_a_did_you_mean_error(
    client: httpx2.AsyncClient, route: str
) -> None:
    fields = vars(VIEWS[route])["query"].fields
    for name in fields:
        typos = {name.upper(), f"{name}s", name + name[-1], name[0] + name[2] + name[1] + name[3:]}
        for wrong in typos - {*fields}:
            response = await client.get(f"/{route}?{wrong}=1")
            assert f"did you mean `{name}`" in response.json()["message"]


@pytest.mark.parametrize(
    ("path", "body", "right"),
    [
        ("data", {"key": "k", "value": 1, "if_version": 1}, "ifVersion"),
        ("batch", {"write": []}, "writes"),
        ("batch", {"writes": [{"key": "k", "value": 1, "expiresAt": 1}]}, "ttl"),
        ("batch", {"writes": [{"key": "k", "deleted": True}]}, "delete"),
        ("batch", {"entries": [{"key": "k", "value": 1, "version": 1, "ttl": 1}]}, "expiresAt"),
        ("batch", {"entries": [{"key": "k", "value": 1, "Version": 1}]}, "version"),
    ],
)
async def test_misspelt_body_field_gets_400_suggesting_correct_name(
    client: httpx2.AsyncClient, fake: FakeNode, path: str, body: object, right: str
) -> None:
    response = await client.post(f"/gossip/{path}", json=body)
    assert response.status_code == 400
    assert f"did you mean `{right}`" in response.json()["message"]
    assert await fake.get("k") is None


async def test_state_endpoint_supports_prefix_after_and_limit(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    fake.hold(*(Entry(key, NOW, b"1") for key in ("a", "b1", "b3", "c")), Entry("b2", NOW, None))
    answer = await client.get("/gossip/state?prefix=b&after=b1&limit=1")
    assert list(answer.json()["state"]["data"]) == ["b2"]
    answer = await client.get("/gossip/state?limit=x")
    assert answer.status_code == 400


@pytest.mark.parametrize(("prefix", "keys"), [(" ", [" a"]), ("a ", ["a b"]), ("\0", [])])
async def test_prefix_keeps_whitespace_and_null_characters(
    client: httpx2.AsyncClient, fake: FakeNode, prefix: str, keys: list[str]
) -> None:
    fake.hold(*(Entry(key, NOW, b"1") for key in (" a", "a b", "ab")))
    answer = await client.get("/gossip/data", params={"prefix": prefix})
    assert list(answer.json()["data"]) == keys


@pytest.mark.parametrize("limit", ["", "0", "1.0", "+1", " 1", "1_0", "١", "1" * 19])
async def test_a_limit_is_a_positive_integer_in_plain_digits(
    client: httpx2.AsyncClient, limit: str
) -> None:
    answer = await client.get("/gossip/history", params={"limit": limit})
    assert answer.status_code == 400
    assert answer.json()["message"] == "`limit` must be a positive integer"


@pytest.mark.parametrize("only_if", [True, (services.Absent(),)])
@pytest.mark.parametrize("what", [{"value": 1}, {"delete": True}])
async def test_batch_rejects_invalid_only_if_argument(
    fake: FakeNode, only_if: Any, what: dict[str, Any]
) -> None:
    with pytest.raises(services.EntryFault, match="`only_if` must be"):
        await services.abatch([services.Write("k", only_if=only_if, **what)])
