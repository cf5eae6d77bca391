"""Tests of the `copies` option with a fake node.

See also `tests/integration/cluster/test_copies.py`.
"""

import json
from typing import Any

import httpx2
import pytest

from gossip import services
from gossip.core.errors import WriteRefused, WriteUnconfirmed
from gossip.core.replica.entries import Entry
from tests.support.clients.error_bodies import error_body
from tests.support.fakes.api_fixtures import Configure
from tests.support.fakes.fake_node import FakeNode

TOKEN = "t" * 32
KINDS = ("put", "delete", "post", "form", "writes", "entries")
HELD = Entry("k", 1, b"0")


@pytest.fixture
def client(configure: Configure, fake: FakeNode) -> httpx2.AsyncClient:
    fake.hold(HELD)
    fake.know("0xa")
    client = configure(api_tokens=frozenset({TOKEN}))
    client.headers["Authorization"] = f"Bearer {TOKEN}"
    return client


async def write(client: httpx2.AsyncClient, kind: str, **copies: Any) -> httpx2.Response:
    texts = {name: it if isinstance(it, str) else json.dumps(it) for name, it in copies.items()}
    one = {"key": "k", "value": 1}
    match kind:
        case "put":
            return await client.put("/gossip/data/k", params=texts, json=1)
        case "delete":
            return await client.delete("/gossip/data/k", params=texts)
        case "post":
            return await client.post("/gossip/data", json=one | copies)
        case "form":
            return await client.post("/gossip/data", data=one | texts)
        case "writes":
            return await client.post("/gossip/batch", json={"writes": [one], **copies})
    return await client.post("/gossip/batch", json={"entries": [one | {"version": 9}], **copies})


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize(("asked", "stated"), [(1, 1), (3, 3), ("all", 2)])
async def test_write_response_says_how_many_nodes_stored_the_write(
    client: httpx2.AsyncClient, kind: str, asked: object, stated: int
) -> None:
    answer = await write(client, kind, copies=asked)
    assert (answer.json()["success"], answer.json()["copies"]) == (True, stated)


@pytest.mark.parametrize("kind", KINDS)
async def test_write_response_omits_replica_count_unless_client_requested_replicas(
    client: httpx2.AsyncClient, kind: str
) -> None:
    answer = await write(client, kind)
    assert answer.is_success
    assert "copies" not in answer.json()


@pytest.mark.parametrize("kind", KINDS)
async def test_invalid_replica_count_gets_400_and_nothing_is_written(
    client: httpx2.AsyncClient, fake: FakeNode, kind: str
) -> None:
    for wrong in (0, -1, 1.5, True, None, "", "most", [2], services.LIMITS.members + 1, 10**30):
        answer = await write(client, kind, copies=wrong)
        assert answer.status_code == 400, wrong
        assert "copies" in answer.json()["message"]
    assert await fake.held() == [HELD]


@pytest.mark.parametrize(
    ("method", "path", "body"),
    [
        ("POST", "/gossip/data?copies=2", {"key": "k", "value": 1}),
        ("POST", "/gossip/batch?copies=2", {"writes": []}),
        ("POST", "/gossip/batch", {"writes": [{"key": "k", "value": 1, "copies": 2}]}),
        ("PUT", "/gossip/tags/role?copies=2", "signer"),
        ("POST", "/gossip/messages?copies=2", {"topic": "t", "value": 1}),
        ("GET", "/gossip/data/k?copies=2", None),
    ],
)
async def test_replica_count_gets_400_on_unsupported_endpoint_or_in_wrong_part_of_request(
    client: httpx2.AsyncClient, method: str, path: str, body: object
) -> None:
    answer = await client.request(method, path, json=body)
    assert answer.status_code == 400
    assert "copies" in answer.json()["message"]


@pytest.mark.parametrize("kind", KINDS)
async def test_write_gets_503_if_too_few_peers_exist_and_504_if_replication_times_out(
    client: httpx2.AsyncClient, fake: FakeNode, kind: str
) -> None:
    fake.refusal = WriteRefused("copies", "too few peers")
    refused = await write(client, kind, copies=3)
    assert (refused.status_code, refused.headers["Retry-After"]) == (503, "1")
    fake.refusal = WriteUnconfirmed(2, "the write is made")
    late = await write(client, kind, copies=3)
    assert (late.status_code, late.headers.get("Retry-After")) == (504, None)
    assert late.json() == error_body("The write is made", "unconfirmed", "applied", copies=2)
