"""Writing back a value doesn't change its type, and listings don't read tombstones."""

import asyncio

import httpx2
import pytest

from gossip import services
from gossip.core.errors import Unsure
from gossip.core.replica.entries import Entry
from gossip.runtime.interfaces import STEP
from tests.support.fakes.counting_node import CountingNode
from tests.support.fakes.fake_node import FakeNode


async def values(fake: FakeNode) -> list[bytes | None]:
    return [entry.raw for entry in await fake.held()]


@pytest.mark.parametrize("cas", ["", "?cas=5"])
@pytest.mark.parametrize(
    "value",
    [b"false", b"null", b"20", b"1e21", b'["a"]', b'{"a":1}', b'""', b'"false"', rb'"\"a\""'],
)
async def test_writing_back_keeps_value(
    client: httpx2.AsyncClient, fake: FakeNode, value: bytes, cas: str
) -> None:
    fake.hold(Entry("k", 5, value))
    read = await client.get("/v1/kv/k?raw")
    assert (await client.put(f"/v1/kv/k{cas}", content=read.content)).json() is True
    assert await values(fake) == [value]


@pytest.mark.parametrize(
    ("held", "body", "stored"),
    [
        (Entry("k", 5, b"false"), b"true", b"true"),
        (Entry("k", 5, b"false"), b"off", b'"off"'),
        (Entry("k", 5, b"false"), b"", b'""'),
        (Entry("k", 5, b"false"), b'"a"', rb'"\"a\""'),
        (Entry("k", 5, None), b"2", b'"2"'),
        (Entry("k", 5, b"1", expires_at=6), b"2", b'"2"'),
    ],
)
async def test_body_is_stored_as_json_only_if_key_holds_json_and_no_byte_changes(
    client: httpx2.AsyncClient, fake: FakeNode, held: Entry, body: bytes, stored: bytes
) -> None:
    fake.hold(held)
    await client.put("/v1/kv/k", content=body)
    assert await values(fake) == [stored]
    assert (await client.get("/v1/kv/k?raw")).content == body


async def test_node_that_cannot_read_key_refuses_only_ambiguous_body(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    fake.catching_up = True
    refused = await client.put("/v1/kv/a", content=b"false")
    assert (refused.status_code, refused.json()["effect"]) == (503, "none")
    assert (await client.put("/v1/kv/b", content=b"off")).json() is True
    assert (await client.put("/v1/kv/c?cas=0", content=b"false")).json() is True
    fake.catching_up = False
    assert await values(fake) == [b'"off"', b'"false"']


async def test_corrupt_key_can_be_written_again(
    client: httpx2.AsyncClient, fake: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def corrupt(key):
        raise Unsure("damaged", "the stored entry is corrupt")

    monkeypatch.setattr(fake, "get", corrupt)
    assert (await client.put("/v1/kv/a", content=b"5")).json() is True
    assert await values(fake) == [b'"5"']


@pytest.mark.parametrize("before", [[], [Entry("k", 3, b'"old"')]])
async def test_cas_fails_if_its_version_arrives_after_type_was_chosen(
    client: httpx2.AsyncClient, fake: FakeNode, before: list[Entry]
) -> None:
    fake.hold(*before)
    fake.gate.clear()
    writing = asyncio.create_task(client.put("/v1/kv/k?cas=5", content=b"false"))
    await fake.until_waiting(1)
    fake.hold(Entry("k", 5, b"false"))
    fake.gate.set()
    assert (await writing).json() is False
    assert await values(fake) == [b"false"]


@pytest.mark.parametrize(
    ("body", "advice"),
    [
        (b"false\n", ": false"),
        (b'{"rate": 2}', ': {"rate":2}'),
        (b"1.10", ": 1.1"),
        (b'{"a":1,"a":2}', ""),
        (b"0.12345678901234567890123", ""),
        (b"9007199254740993", ""),
    ],
)
async def test_json_that_would_read_back_differently_is_refused(client, fake, body, advice):
    fake.hold(flag := Entry("k", 5, b"true"))
    response = await client.put("/v1/kv/k", content=body)
    assert response.status_code == 400
    assert response.json()["message"].startswith("The key 'k' holds JSON")
    assert response.json()["message"].endswith(advice)
    assert await fake.held() == [flag]


@pytest.fixture
def read(fake, monkeypatch):
    fake.hold(*(Entry(f"jobs/{number}", 1, None) for number in range(5 * STEP)))
    fake.hold(Entry("jobs/z", 1, b"1"))
    return CountingNode(fake, monkeypatch)


@pytest.mark.parametrize(
    "url",
    [
        "/gossip/data?prefix=jobs/",
        "/gossip/data?prefix=jobs/&limit=10",
        "/v1/kv/jobs/?recurse",
        "/v1/kv/jobs/?keys",
        "/v1/kv/jobs/?keys&separator=/",
    ],
)
async def test_http_listing_reads_only_live_keys(client, read, url):
    assert "jobs/z" in (await client.get(url)).text
    assert read.count == 1


async def test_services_listing_reads_only_live_keys(read):
    assert [entry.key async for entry in services.aentries(prefix="jobs/")] == ["jobs/z"]
    assert read.count == 1
