"""Tests of which Consul options are ignored or rejected, and of the error for registration."""

import httpx2
import pytest

from gossip.core.replica.entries import Entry
from tests.support.clients.consul_access_table import READS
from tests.support.fakes.fake_node import FakeNode

IGNORED = (
    "pretty&pretty&near=_agent&merge-central-config&stale&max_stale=5s&leader&consistent&cached"
    "&filter=&ns=&partition=&peer=&token="
)
NARROWING = ("filter=a", "filter=&filter=a", "node-meta=a:b", "ns=a", "peer=a", "new")


@pytest.mark.parametrize("where", sorted({*READS, "kv/k", "kv/?recurse", "kv/?keys"}))
async def test_read_ignores_harmless_options_and_rejects_filters(
    client: httpx2.AsyncClient, fake: FakeNode, where: str
) -> None:
    fake.hold(Entry("k", 5, b"1"))
    fake.know("0xa", tags={"a": "a:80"})
    url = f"/v1/{where}{'&' if '?' in where else '?'}"
    plain, adorned = await client.get(url), await client.get(url + IGNORED)
    assert (adorned.status_code, adorned.content) == (200, plain.content)
    assert {(await client.get(url + option)).status_code for option in NARROWING} == {501}


@pytest.mark.parametrize("method", ["PUT", "DELETE"])
async def test_write_ignores_harmless_options_and_rejects_filters(client, fake, method):
    fake.hold(entry := Entry("k", 5, b"1"))
    for option in NARROWING:
        assert (await client.request(method, f"/v1/kv/k?{option}")).status_code == 501
    assert await fake.held() == [entry]
    response = await client.request(method, f"/v1/kv/k?{IGNORED}", content=b"new")
    assert (response.status_code, response.json()) == (200, True)
    assert (await client.get("/v1/kv/k?raw")).content == (b"new" if method == "PUT" else b"")


@pytest.mark.parametrize(
    "where",
    [
        *("agent/service/register?replace-existing-checks", "agent/service/deregister/shop"),
        *("agent/check/register", "catalog/register", "catalog/deregister"),
    ],
)
async def test_service_registration_gets_501_suggesting_tags(
    client: httpx2.AsyncClient, where: str
) -> None:
    response = await client.put(f"/v1/{where}", json={"Name": "shop"})
    assert response.status_code == 501
    assert "Use tags" in response.json()["message"]


@pytest.mark.parametrize("method", ["GET", "PUT", "DELETE"])
@pytest.mark.parametrize("tokens", [frozenset(), frozenset({"s3cret"})])
async def test_token_in_url_gets_401_naming_header(configure, fake, method, tokens):
    fake.hold(entry := Entry("k", 5, b"1"))
    client = configure(api_tokens=tokens)
    response = await client.request(method, "/v1/kv/k?pretty&token=s3cret")
    assert response.status_code == 401
    assert "X-Consul-Token header" in response.json()["message"]
    assert "s3cret" not in response.text
    assert await fake.held() == [entry]


async def test_put_and_delete_accept_wait_that_go_library_adds(client, fake):
    written = await client.put("/v1/kv/k?wait=60000ms", content=b"v")
    assert (written.status_code, written.json()) == (200, True)
    assert (await client.get("/v1/kv/k?raw")).content == b"v"
    deleted = await client.delete("/v1/kv/k?wait=60000ms")
    assert (deleted.status_code, deleted.json()) == (200, True)
    assert (await client.get("/v1/kv/k")).status_code == 404


@pytest.mark.parametrize("method", ["PUT", "DELETE"])
async def test_write_with_malformed_wait_gets_400_and_changes_nothing(client, fake, method):
    fake.hold(entry := Entry("k", 5, b"1"))
    assert (await client.request(method, "/v1/kv/k?wait=5")).status_code == 400
    assert await fake.held() == [entry]
