"""Tests of the responses of a node that is over its quota or hasn't finished its initial sync."""

import httpx2
import pytest

from gossip.api.schema import document
from gossip.core.errors import WriteRefused
from gossip.core.replica.entries import Entry
from tests.support.fakes.fake_node import FakeNode


@pytest.mark.parametrize(("method", "path"), [("post", ""), ("put", "/{key}")])
async def test_a_write_beyond_the_quota_gets_507_without_retry_after(
    client: httpx2.AsyncClient, fake: FakeNode, method: str, path: str
) -> None:
    fake.refusal = WriteRefused("quota", "the state would exceed GOSSIP_MAX_STATE_BYTES")
    url = f"/gossip/data{path}"
    answer = await client.request(method, url.format(key="k"), json={"key": "k", "value": 1})
    assert answer.status_code == 507
    assert "GOSSIP_MAX_STATE_BYTES" in answer.json()["message"]
    assert "Retry-After" not in answer.headers
    assert "507" in document()["paths"][url][method]["responses"]


@pytest.mark.parametrize("reason", ["behind", "damaged"])
async def test_conditional_write_gets_503_if_local_data_is_outdated_or_corrupt(
    client: httpx2.AsyncClient, fake: FakeNode, reason: str
) -> None:
    fake.refusal = WriteRefused(reason, "the condition cannot be judged")
    answer = await client.put("/gossip/data/k?ifVersion=0", json=1)
    assert (answer.status_code, answer.headers["Retry-After"]) == (503, "1")
    assert f"({reason})" in answer.json()["message"]


@pytest.mark.parametrize(
    "request_line",
    [
        "GET /gossip/data/absent",
        "DELETE /gossip/data/absent",
        "GET /gossip/data",
        "GET /gossip/state?prefix=k",
        "GET /gossip/events",
        "GET /readyz",
    ],
)
async def test_requests_needing_complete_data_get_503_during_initial_sync(
    client: httpx2.AsyncClient, fake: FakeNode, request_line: str
) -> None:
    fake.hold(Entry("k", 1, b"1"))
    fake.fall_behind()
    answer = await client.request(*request_line.split())
    assert (answer.status_code, answer.headers["Retry-After"]) == (503, "1")
    assert answer.json()["success"] is False


async def test_monitoring_works_while_the_node_catches_up(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    fake.fall_behind()
    for path in ("/healthz", "/gossip/health", "/gossip/stats", "/gossip/peers", "/metrics"):
        assert (await client.get(path)).status_code == 200, path
