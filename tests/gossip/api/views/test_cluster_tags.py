"""Tests of `/gossip/tags`, and of filtering `/gossip/peers` by tag."""

from typing import Any

import httpx2
import pytest

from gossip.services import WriteRefused
from tests.support.fakes.api_fixtures import Configure
from tests.support.fakes.fake_node import FakeNode


async def found(client: httpx2.AsyncClient, query: str) -> list[str]:
    return [peer["nodeId"] for peer in (await client.get(f"/gossip/peers?{query}")).json()["peers"]]


async def test_a_tag_is_set_and_removed(client: httpx2.AsyncClient) -> None:
    assert (await client.put("/gossip/tags/role?ttl=15", json="signer")).status_code == 200
    assert (await client.get("/gossip/tags")).json()["tags"] == {"role": "signer"}
    for removed, message in (True, "Tag 'role' removed"), (False, "This node had no tag 'role'"):
        response = await client.delete("/gossip/tags/role")
        assert response.json() == {"success": True, "message": message, "removed": removed}
    assert (await client.get("/gossip/tags")).json()["tags"] == {}


@pytest.mark.parametrize(
    ("target", "body", "status"),
    [
        ("role", 1, 400),
        ("role", {"value": "signer"}, 400),
        ("a%3Db", "signer", 400),
        ("role?ttl=0", "signer", 400),
        ("role?ifVersion=0", "signer", 400),
    ],
)
async def test_an_invalid_tag_is_refused(
    client: httpx2.AsyncClient, target: str, body: Any, status: int
) -> None:
    assert (await client.put(f"/gossip/tags/{target}", json=body)).status_code == status
    assert (await client.get("/gossip/tags")).json()["tags"] == {}


@pytest.mark.parametrize(("reason", "status"), [("tags", 413), ("setting", 409)])
async def test_permanent_tag_errors_have_no_retry_after(
    client: httpx2.AsyncClient, fake: FakeNode, reason: str, status: int
) -> None:
    fake.refusal = WriteRefused(reason)
    answer = await client.put("/gossip/tags/role", json="signer")
    assert (answer.status_code, answer.headers.get("Retry-After")) == (status, None)


async def test_changing_tags_requires_write_token(configure: Configure, fake: FakeNode) -> None:
    client = configure(api_tokens=frozenset({"writer"}))
    assert (await client.put("/gossip/tags/role", json="signer")).status_code == 401
    assert (await client.delete("/gossip/tags/role")).status_code == 401


async def test_tag_filter_returns_members_with_all_given_tags(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    fake.know("0xa", tags={"role": "signer", "url": "http://a/?b=c"})
    fake.know("0xb", tags={"role": "cache"})
    fake.know("0xc", "suspected", tags={"role": "signer"})
    assert await found(client, "tag=role") == ["0xa", "0xb"]
    assert await found(client, "tag=url=http://a/?b=c&tag=role") == ["0xa"]
    await client.put("/gossip/tags/role", json="signer")
    assert await found(client, "tag=role=signer") == ["0xme", "0xa"]
    assert await found(client, "tag=role=signer&status=all") == ["0xme", "0xa", "0xc"]
    assert await found(client, "tag=role=signer&status=suspected") == ["0xc"]


@pytest.mark.parametrize("query", ["tag=", "tag==signer", "format=xml"])
async def test_invalid_tag_filter_or_format_gets_400(
    client: httpx2.AsyncClient, query: str
) -> None:
    assert (await client.get(f"/gossip/peers?{query}")).status_code == 400
