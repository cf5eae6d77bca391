"""Tests of the throttle that processes large request bodies one at a time."""

import asyncio

import httpx2
import pytest

from gossip.api import throttling
from gossip.services import SendRefused, writes


async def test_large_requests_yield_to_other_tasks_and_small_requests_are_not_throttled() -> None:
    order: list[str] = []

    async def request(name: str, size: int) -> None:
        await throttling.throttle(size, SendRefused)
        order.append(name)
        asyncio.get_running_loop().call_soon(order.append, f"after {name}")

    large = throttling.SMALL_BODY_BYTES + 1
    await asyncio.gather(
        request("a", large), request("b", large), request("c", throttling.SMALL_BODY_BYTES)
    )
    assert order == ["a", "c", "after a", "after c", "b", "after b"]


async def test_request_is_refused_as_overloaded_if_throttled_for_too_long(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(throttling, "THROTTLE_TIMEOUT", 0)
    await throttling.throttle(throttling.SMALL_BODY_BYTES + 1, SendRefused)
    with pytest.raises(SendRefused) as refusal:
        await throttling.throttle(throttling.SMALL_BODY_BYTES + 1, SendRefused)
    assert refusal.value.reason == "overloaded"


@pytest.mark.parametrize(
    ("field", "item"), [("writes", {}), ("entries", {"version": 1, "timestamp": 1})]
)
async def test_large_batch_gets_503_and_writes_nothing_after_throttle_timeout(
    client: httpx2.AsyncClient, monkeypatch: pytest.MonkeyPatch, field: str, item: dict[str, int]
) -> None:
    monkeypatch.setattr(throttling, "THROTTLE_TIMEOUT", 0)

    async def post(key: str) -> httpx2.Response:
        large = {"key": key, "value": "x" * throttling.SMALL_BODY_BYTES, **item}
        return await client.post("/gossip/batch", json={field: [large]})

    first, second = await asyncio.gather(post("a"), post("b"))
    assert (first.status_code, second.status_code) == (200, 503)
    assert "(overloaded)" in second.json()["message"]
    assert second.headers["Retry-After"] == "1"
    assert list((await client.get("/gossip/data")).json()["data"]) == ["a"]


LARGE = "x" * 100_000


@pytest.fixture(params=["post", "form", "put", "consul"])
def write(request, client, configure):
    """A function that writes one key, for each route that can do so."""
    configure(api_tokens=frozenset({"writer"}))
    client.headers["Authorization"] = "Bearer writer"
    return {
        "post": lambda key, value: client.post("/gossip/data", json={"key": key, "value": value}),
        "form": lambda key, value: client.post("/gossip/data", data={"key": key, "value": value}),
        "put": lambda key, value: client.put(f"/gossip/data/{key}", json=value),
        "consul": lambda key, value: client.put(f"/v1/kv/{key}", content=value),
    }[request.param]


@pytest.mark.slow
async def test_burst_of_large_writes_succeeds_and_lets_event_loop_run(client, write, monkeypatch):
    order, validate = [], writes.value_text

    def record(value):
        order.append("write")
        asyncio.get_running_loop().call_soon(order.append, "loop")
        return validate(value)

    monkeypatch.setattr(writes, "value_text", record)
    responses = await asyncio.gather(
        *(write(f"k{number}", LARGE) for number in range(100)),
        client.post("/gossip/batch", json={"writes": [{"key": "batch", "value": LARGE}]}),
    )
    assert all(response.is_success for response in responses)
    assert order == ["write", "loop"] * 100


async def test_full_queue_rejects_only_large_writes_and_recovers(client, write, monkeypatch):
    monkeypatch.setattr(throttling, "QUEUED_WRITES", len(LARGE) + 100)
    _, refused, _ = await asyncio.gather(
        write("a", LARGE), write("b", LARGE), write("c", "x" * 200)
    )
    assert refused.status_code == 503
    assert (refused.json()["reason"], refused.json()["effect"]) == ("overloaded", "none")
    assert list((await client.get("/gossip/data")).json()["data"]) == ["a", "c"]
    assert (await write("b", LARGE)).is_success


async def test_stalled_upload_does_not_delay_large_write(client, write):
    stalled, resume = asyncio.Event(), asyncio.Event()

    async def body():
        yield LARGE.encode()
        stalled.set()
        await resume.wait()

    upload = asyncio.create_task(client.put("/v1/kv/slow", content=body()))
    await stalled.wait()
    assert (await write("quick", LARGE)).is_success
    resume.set()
    assert (await upload).is_success
