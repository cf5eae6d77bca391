"""Tests of `GET /gossip/events?current=true`, which starts by listing the existing entries."""

import random

import httpx2
import pytest

from gossip.core.errors import Unavailable
from gossip.core.machine.effects import Notice, NoticeKind
from gossip.core.replica.entries import Entry
from gossip.runtime.interfaces import STEP
from gossip.runtime.streams.watch import MAX_QUEUED_BYTES
from tests.gossip.api.event_clients import browsing, following, heard
from tests.support.fakes.fake_node import FakeNode
from tests.support.waiting import until


def fill(fake: FakeNode, count: int, value: bytes = b"1") -> None:
    fake.hold(*(Entry(f"k{number:05}", 1, value) for number in range(count)))


async def test_stream_sends_existing_entries_then_synced_then_changes(fake: FakeNode) -> None:
    fake.hold(Entry("a/1", 1, b"1"), Entry("a/deleted", 1, None), Entry("b", 1, b"1"))
    fake.hold(Entry("a/expired", 1, b"1", 2))
    async with browsing(b"current=true&prefix=a/") as browser:
        await heard(browser, 2)
        fake.hold(Entry("a/1", 2, None))
        listed, synced, deleted = await heard(browser, 3)
    assert (listed.kind, listed.data["key"], listed.data["value"]) == ("data_set", "a/1", 1)
    assert synced[:2] == ("synced", {"stale": None})
    assert deleted.kind == "data_deleted"


@pytest.mark.parametrize(
    ("key", "prefix", "listed"), [("ab", "", {"ab"}), ("a", "", set()), ("ab", "b", set())]
)
async def test_key_filter_lists_only_exact_key(
    fake: FakeNode, key: str, prefix: str, listed: set[str]
) -> None:
    fake.hold(*(Entry(each, 1, b"1") for each in ("ab", "abc", "b")))
    follower = following(key=key, prefix=prefix)
    assert (await follower.finish()).kind == "synced"
    assert follower.values.keys() == listed


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("backlog", [0, 20_000, MAX_QUEUED_BYTES])
async def test_no_change_during_the_listing_is_missed(
    fake: FakeNode, monkeypatch: pytest.MonkeyPatch, seed: int, backlog: int
) -> None:
    monkeypatch.setattr("gossip.api.events.MAX_BACKLOG_BYTES", backlog)
    fill(fake, 4 * STEP)
    chance, follower = random.Random(seed), following()
    version = 1
    while follower.last != "synced":
        for _ in range(20):
            version += 1
            value = chance.choice([None, b"%d" % version])
            fake.hold(Entry(f"k{chance.randrange(5 * STEP):05}", version, value))
        await follower.step()
    fake.feed.close()
    await follower.step()
    await follower.finish()
    held = await fake.held()
    assert follower.values == {entry.key: int(entry.raw) for entry in held if entry.raw}


@pytest.mark.slow
async def test_slow_client_finishes_initial_listing_despite_continuous_writes(
    fake: FakeNode,
) -> None:
    value = b'"%b"' % (b"x" * 500)
    fill(fake, 30 * STEP, value)
    follower, written = following(), 0
    while follower.last not in {"synced", "end"}:
        await follower.step()
        written += 8
        fake.hold(*(Entry(f"a{number}", written, value) for number in range(8)))
    assert follower.last == "synced"
    assert written * (len(value) + 350) > MAX_QUEUED_BYTES


async def test_continuously_added_keys_do_not_block_synced_event(fake: FakeNode) -> None:
    follower = following()
    for number in range(20):
        fake.hold(Entry(f"log/{number:02}", 1, b"1"))
        await follower.step()
    assert "synced" in {event.kind for event in follower.events}


async def test_key_deleted_while_initial_listing_is_stalled_is_not_listed(
    fake: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("gossip.api.events.RENEW_AFTER", -1)
    fill(fake, 2 * STEP)
    follower = following()
    await follower.step()
    await follower.step()
    fake.hold(Entry(f"k{STEP:05}", 2, None))
    await follower.finish()
    assert len(follower.events) == 2 + (2 * STEP - 1)


async def test_listing_stops_after_current_chunk_when_node_stops(fake: FakeNode) -> None:
    fill(fake, 3 * STEP)
    follower = following()
    await follower.step()
    await follower.step()
    fake.feed.close()
    assert (await follower.finish()).data["reason"] == "stopping"
    assert len(follower.values) == STEP


async def test_stream_is_resumable_only_after_synced_event(fake: FakeNode) -> None:
    fill(fake, 2 * STEP)
    first = following("elsewhere-1")
    await first.step()
    await first.step()
    fake.hold(Entry("a", 1, b"1"))
    fake.feed.member(Notice(NoticeKind.PEER_LEFT, "0xpeer"))
    synced = await first.finish()
    hello, gap, *listing, _ = first.events
    assert (hello.id, hello.data["resumed"], gap.kind) == ("", False, "gap")
    assert {event[::2] for event in listing} == {("data_set", None), ("peer_left", None)}

    fake.hold(Entry("b", 1, b"1"))
    second = following(synced.id)
    await second.step()
    await second.step()
    assert second.events[0].data["resumed"] is True
    assert second.values == {"b": 1}


@pytest.mark.parametrize("word", ["provisional", "behind", "worker"])
async def test_node_with_incomplete_data_refuses_listing_instead_of_sending_synced(
    client: httpx2.AsyncClient, fake: FakeNode, word: str
) -> None:
    fill(fake, 2 * STEP)
    follower = following()
    await follower.step()
    await follower.step()
    fake.stale = word
    assert (await follower.finish()).data["reason"] == "refused"
    response = await client.get("/gossip/events?current=true")
    assert response.status_code == 503
    assert word in response.json()["message"]


async def test_a_listing_that_fails_ends_the_stream(fake: FakeNode) -> None:
    follower = following()
    await follower.step()
    fake.unavailable = Unavailable("the node does not answer")
    assert (await follower.finish()).kind == "end"


@pytest.mark.parametrize(("stale", "word"), [("minority", "minority"), (None, "partial")])
async def test_event_that_ends_initial_listing_says_why_data_may_be_stale(
    fake: FakeNode, stale: str | None, word: str
) -> None:
    fake.stale, fake.partial = stale, True
    assert (await following().finish()).data == {"stale": word}


@pytest.mark.parametrize("query", ["current=true&types=peer_left", "current=", "beats=maybe"])
async def test_event_stream_rejects_invalid_initial_listing_or_heartbeat_option_with_400(
    client: httpx2.AsyncClient, query: str
) -> None:
    assert (await client.get(f"/gossip/events?{query}")).status_code == 400


@pytest.mark.slow
async def test_heartbeat_events_are_sent_only_if_client_requests_them(fake: FakeNode) -> None:
    fake.stale = "minority"
    async with browsing(b"heartbeat=1") as plain, browsing(b"heartbeat=1&beats=true") as with_beats:
        await until(lambda: b": minority" in plain.body and b": minority" in with_beats.body)
    assert [event.kind for event in plain.events] == ["hello"]
    assert with_beats.events[1] == ("heartbeat", {"stale": "minority"}, None)
