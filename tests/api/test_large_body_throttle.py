"""Tests of the throttle that processes large request bodies one at a time."""

import asyncio

import httpx
import pytest

from gossip.api import throttling
from gossip.services import SendRefused


async def test_large_requests_yield_to_other_tasks_and_small_requests_are_not_throttled() -> None:
    order: list[str] = []

    async def request(name: str, size: int) -> None:
        await throttling.throttle(size, SendRefused)
        order.append(name)
        asyncio.get_running_loop().call_soon(order.append, f"after {name}")

    large = throttling.SMALL + 1
    await asyncio.gather(request("a", large), request("b", large), request("c", throttling.SMALL))
    assert order == ["a", "c", "after a", "after c", "b", "after b"]


async def test_request_is_refused_as_overloaded_if_throttled_for_too_long(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(throttling, "THROTTLE_TIMEOUT", 0)
    await throttling.throttle(throttling.SMALL + 1, SendRefused)
    with pytest.raises(SendRefused) as refusal:
        await throttling.throttle(throttling.SMALL + 1, SendRefused)
    assert refusal.value.reason == "overloaded"


@pytest.mark.parametrize(
    ("field", "item"), [("writes", {}), ("entries", {"version": 1, "timestamp": 1})]
)
async def test_large_batch_gets_503_and_writes_nothing_after_throttle_timeout(
    client: httpx.AsyncClient, monkeypatch: pytest.MonkeyPatch, field: str, item: dict[str, int]
) -> None:
    monkeypatch.setattr(throttling, "THROTTLE_TIMEOUT", 0)

    async def post(key: str) -> httpx.Response:
        large = {"key": key, "value": "x" * throttling.SMALL, **item}
        return await client.post("/gossip/batch", json={field: [large]})

    first, second = await asyncio.gather(post("a"), post("b"))
    assert (first.status_code, second.status_code) == (200, 503)
    assert "(overloaded)" in second.json()["message"]
    assert second.headers["Retry-After"] == "1"
    assert list((await client.get("/gossip/data")).json()["data"]) == ["a"]
