"""Tests of the `Gossip-Stale` header, which warns that a response may be incomplete or outdated."""

import httpx2
import pytest

from gossip.api import events, messages
from gossip.core.replica.entries import Entry
from gossip.services import ChangeKind
from tests.support.fakes.api_fixtures import Configure
from tests.support.fakes.fake_node import FakeNode

LISTINGS = ("/gossip/data", "/gossip/state", "/gossip/export")
OTHERS = ("/gossip/data/k", "/gossip/data/none", "/gossip/peers", "/p2p/peers", "/gossip/health")


async def marks(client: httpx2.AsyncClient, *paths: str) -> set[str | None]:
    answers = [await client.request(verb, path) for path in paths for verb in ("GET", "HEAD")]
    return {answer.headers.get("Gossip-Stale") for answer in answers}


@pytest.mark.parametrize("word", [None, "minority"])
async def test_key_and_member_responses_have_stale_header_if_node_is_stale(
    client: httpx2.AsyncClient, fake: FakeNode, word: str | None
) -> None:
    fake.hold(Entry("k", 1, b"1"))
    fake.stale = word
    assert await marks(client, *LISTINGS, *OTHERS) == {word}
    answers = [
        await client.get("/gossip/data/k", headers={"If-None-Match": "*"}),
        await client.put("/gossip/data/k", json=2),
        await client.put("/gossip/data/k?ifVersion=0", json=2),
        await client.delete("/gossip/data/none"),
    ]
    found = {answer.status_code: answer.headers.get("Gossip-Stale") for answer in answers}
    assert found == dict.fromkeys((304, 201, 409, 404), word)
    assert await marks(client, "/healthz", "/api/schema") == {None}


async def test_node_with_incomplete_data_adds_stale_header_only_to_listings(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    """The header's value is `partial`, unless the node is also stale for another reason."""
    fake.partial = True
    assert await marks(client, *LISTINGS) == {"partial"}
    assert await marks(client, *OTHERS) == {None}
    written = await client.post("/gossip/data", json={"key": "k", "value": 1})
    assert "Gossip-Stale" not in written.headers
    fake.stale = "behind"
    assert await marks(client, *LISTINGS) == {"behind"}


@pytest.mark.parametrize("path", LISTINGS)
async def test_listing_from_database_stays_marked_although_worker_answers_next_call(
    client: httpx2.AsyncClient, fake: FakeNode, monkeypatch: pytest.MonkeyPatch, path: str
) -> None:
    overview = fake.overview

    async def answered_by_worker():
        fake.stale = None
        return await overview()

    monkeypatch.setattr(fake, "overview", answered_by_worker)
    fake.stale = "worker"
    assert (await client.get(path)).headers.get("Gossip-Stale") == "worker"


async def test_browser_may_not_store_stale_or_aged_response(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    """A 304 can't remove a header from the browser's copy, so the warning would stay forever."""
    fake.hold(Entry("k", 1, b"1"))
    found = []
    for fake.stale, fake.stale_for in ((None, 0), ("minority", 0), (None, 5)):
        for headers in ({}, {"If-None-Match": "*"}):
            answer = await client.get("/gossip/data/k", headers=headers)
            found.append(answer.headers["Cache-Control"])
    assert found == ["no-cache, private"] * 2 + ["no-store, private"] * 4


async def test_unauthorized_response_has_no_stale_header(
    configure: Configure, fake: FakeNode
) -> None:
    fake.stale = "minority"
    client = configure(read_access="token", read_tokens=frozenset({"t" * 32}))
    assert await marks(client, "/gossip/data/k") == {None}


@pytest.mark.parametrize("kind", ["events", "messages"])
async def test_stream_heartbeat_says_why_node_is_currently_stale(fake: FakeNode, kind: str) -> None:
    changes = events.stream(frozenset(ChangeKind), "", None, 0.0)
    stream = changes if kind == "events" else messages.stream("", 0.0)
    await anext(stream)
    beats = []
    for fake.stale in (None, "minority", None):
        beats.append(await anext(stream))
    assert beats == [b":\n\n", b": minority\n\n", b":\n\n"]
