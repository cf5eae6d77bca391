"""Tests of Consul blocking queries and of the memory limit for responses, using a fake node."""

import asyncio
import time
import tracemalloc
from collections.abc import AsyncIterator
from hashlib import sha256
from typing import Any

import httpx2
import pytest
from django.conf import settings

from gossip.api.handler import ApiHandler
from gossip.conf.tokens import tokens_file
from gossip.consul import blocking
from gossip.core.replica.entries import Entry
from gossip.runtime.interfaces import STEP
from gossip.runtime.streams import watchers
from tests.support.clients.api_tokens import tokens
from tests.support.clients.consul_access_table import READS
from tests.support.fakes.api_fixtures import Configure
from tests.support.fakes.asgi import scope
from tests.support.fakes.fake_node import NOW, FakeNode
from tests.support.fakes.loop_clock import advance_clock
from tests.support.waiting import DEADLINE, until

pytestmark = pytest.mark.slow

__all__ = ["tokens"]

INDEX = "X-Consul-Index"


async def waiting(
    client: httpx2.AsyncClient, fake: FakeNode, where: str, count: int = 1
) -> list[asyncio.Task[httpx2.Response]]:
    """Start `count` blocking queries, and return their tasks once all of them are waiting."""
    index = (await client.get(where)).headers[INDEX]
    tasks = [asyncio.create_task(client.get(f"{where}&index={index}")) for _ in range(count)]
    await until(lambda: fake.watch_counts.watching == count)
    done, _ = await asyncio.wait(tasks, timeout=3 * blocking.BATCH_DELAY)
    assert not done
    return tasks


async def test_blocking_query_keeps_waiting_if_change_does_not_affect_response(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    fake.hold(Entry("a/1", 5, b"1"))
    [task] = await waiting(client, fake, "/v1/kv/a/?keys")
    fake.hold(Entry("a/1", 6, b"2"), Entry("b", 6, b"2"), Entry("a/gone", 6, None))
    assert not (await asyncio.wait([task], timeout=3 * blocking.BATCH_DELAY))[0]
    fake.hold(Entry("a/2", 1, b"1"))
    assert (await task).json() == ["a/1", "a/2"]


def count_steps(fake: FakeNode, monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """Patch the fake node to record the size of each listing chunk, and return that list."""
    lengths, entries = list[int](), fake.entries

    async def counted(*given: str, live: bool) -> AsyncIterator[list[Entry]]:
        async for step in entries(*given, live=live):
            lengths.append(len(step))
            yield step

    monkeypatch.setattr(fake, "entries", counted)
    return lengths


@pytest.mark.parametrize("options", ["keys", "keys&separator=/"])
async def test_blocking_query_for_key_names_is_not_rerun_when_only_values_change(
    client: httpx2.AsyncClient, fake: FakeNode, monkeypatch: pytest.MonkeyPatch, options: str
) -> None:
    fake.hold(*(Entry(key, 5, b"1") for key in ("a/1", "bc", 'd\n"e"\n')))
    [task] = await waiting(client, fake, f"/v1/kv/?{options}")
    steps = count_steps(fake, monkeypatch)
    fake.hold(*(Entry(key, 6, b"2") for key in ("a/1", "bc", 'd\n"e"\n')))
    await asyncio.wait([task], timeout=3 * blocking.BATCH_DELAY)
    assert not steps
    fake.hold(Entry("a/1", 7, None))
    assert len((await task).json()) == 2


@pytest.mark.parametrize("new", ["a", "b", "c", "e", '"bc', "bc/", "z/1"])
async def test_blocking_query_for_key_names_wakes_for_new_key_resembling_existing_one(
    client: httpx2.AsyncClient, fake: FakeNode, new: str
) -> None:
    fake.hold(*(Entry(key, 5, b"1") for key in ("a/1", "bc", 'd\n"e')))
    [task] = await waiting(client, fake, "/v1/kv/?keys&separator=/")
    fake.hold(Entry(new, 6, b"1"))
    assert len((await asyncio.wait_for(task, DEADLINE)).json()) == 4


async def test_value_change_reruns_blocking_query_for_key_names_if_listing_is_large(
    client: httpx2.AsyncClient, fake: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    fake.hold(*(Entry(f"{n:0200}", 5, b"1") for n in range(100)))
    [task] = await waiting(client, fake, "/v1/kv/?keys")
    steps = count_steps(fake, monkeypatch)
    fake.hold(Entry("0" * 200, 6, b"2"))
    await until(lambda: steps)
    fake.hold(Entry("new", 6, b"2"))
    assert len((await task).json()) == 101


@pytest.mark.parametrize("options", ["", "raw"])
async def test_index_of_single_key_equals_key_version(
    client: httpx2.AsyncClient, fake: FakeNode, options: str
) -> None:
    where = f"/v1/kv/k?{options}"
    [task] = await waiting(client, fake, where)
    for version in (NOW, NOW + 2):
        fake.hold(Entry("k", version, b"1"))
        assert (await task).headers[INDEX] == str(version)
        [task] = await waiting(client, fake, where)
    task.cancel()
    assert (await client.put(f"/v1/kv/k?cas={version}")).json() is True


@pytest.mark.parametrize(
    "change", [Entry("k", NOW, b"2"), Entry("k", NOW + 2, None)], ids=["tie", "delete"]
)
async def test_index_increases_after_delete_or_new_value_with_same_version(
    client: httpx2.AsyncClient, fake: FakeNode, change: Entry
) -> None:
    fake.hold(Entry("k", NOW, b"1"))
    [task] = await waiting(client, fake, "/v1/kv/k?raw")
    fake.hold(change)
    index = (changed := await task).headers[INDEX]
    assert changed.content == (change.raw or b"")
    assert int(index) > NOW
    assert (await client.get(f"/v1/kv/k?raw&index={index}&wait=1ms")).headers[INDEX] == index
    fake.hold(Entry("k", NOW + 4, b"3"))
    later = await client.get(f"/v1/kv/k?raw&index={index}")
    assert later.content == b"3"
    assert int(later.headers[INDEX]) > int(index)


async def test_blocking_query_detects_new_value_with_same_version_right_after_start(
    client: httpx2.AsyncClient, fake: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    pauses, read = [], blocking.BlockingQuery.read

    async def recorded(query, pause=0.0):
        pauses.append(pause)
        return await read(query, pause)

    monkeypatch.setattr(blocking.BlockingQuery, "read", recorded)
    monkeypatch.setattr(blocking, "BATCH_DELAY", DEADLINE)
    fake.hold(Entry("k", NOW, b"1"))
    task = asyncio.create_task(client.get(f"/v1/kv/k?raw&index={NOW}&wait=1s"))
    await until(lambda: DEADLINE in pauses)
    fake.hold(Entry("k", NOW, b"2"))
    advance_clock(DEADLINE)
    assert int((await task).headers[INDEX]) > NOW


@pytest.mark.parametrize("count", [1, 1_000])
async def test_response_index_is_not_lower_than_index_sent_by_client(
    client: httpx2.AsyncClient, fake: FakeNode, count: int
) -> None:
    """The client's index may come from an older release, or from before a restore from backup."""
    fake.hold(Entry("k", NOW, b"1"))
    hashed = int.from_bytes(sha256(b"1").digest()) % 2**32

    async def index_after(index: int) -> int:
        return int((await client.get(f"/v1/kv/k?raw&index={index}&wait=1ms")).headers[INDEX])

    assert await index_after(count * 2**32 + hashed) == max(NOW, count * 2**32 + hashed)
    assert await index_after(NOW + count) > NOW + count


async def test_creating_key_with_empty_value_wakes_blocking_query(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    [task] = await waiting(client, fake, "/v1/kv/k?raw")
    fake.hold(Entry("k", 5, b'""'))
    assert (await task).status_code == 200


async def test_query_with_unknown_index_returns_after_short_pause_to_prevent_busy_loop(
    client: httpx2.AsyncClient,
) -> None:
    began = time.monotonic()
    response = await client.get(f"/v1/kv/k?index={2**64 - 1}")
    assert time.monotonic() - began > 0.04
    assert response.status_code == 404
    assert 0 < int(response.headers[INDEX]) < 2**53


async def test_index_increases_with_every_change(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    index = int((await client.get("/v1/kv/k")).headers[INDEX])
    for version, value in enumerate([b"1", b"2", None] * 3, 1):
        fake.hold(Entry("k", version, value))
        response = await client.get(f"/v1/kv/k?raw&index={index}")
        assert response.content == (value or b"")
        before, index = index, int(response.headers[INDEX])
        assert before < index < 2**53
    unchanged = await client.get(f"/v1/kv/k?raw&index={index}&wait=1ms")
    assert int(unchanged.headers[INDEX]) == index


async def test_maximum_index_wraps_around_to_valid_index(client: httpx2.AsyncClient) -> None:
    index = (await client.get(f"/v1/kv/k?index={2**53 - 1}")).headers[INDEX]
    assert 0 < int(index) < 2**53
    assert (await client.get(f"/v1/kv/k?index={index}&wait=1ms")).headers[INDEX] == index


async def test_timed_out_query_returns_same_index_and_frees_resources(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    fake.hold(Entry("k", 5, b"1"))
    before = await client.get("/v1/kv/k")
    began = time.monotonic()
    after = await client.get(f"/v1/kv/k?index={before.headers[INDEX]}&wait=0.1s100ms")
    assert time.monotonic() - began > 0.2
    assert (after.headers[INDEX], after.content) == (before.headers[INDEX], before.content)
    assert (blocking.Result.held, fake.watch_counts.watching) == (0, 0)


async def test_identical_waiting_queries_share_listing_and_hold_no_response_body(
    client: httpx2.AsyncClient, fake: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    fake.hold(Entry("a/1", 5, b"1"))
    tasks = await waiting(client, fake, "/v1/kv/a/?recurse", 50)
    await until(lambda: blocking.Result.held == 0)
    listings, entries = [], fake.entries
    monkeypatch.setattr(
        fake, "entries", lambda *given, live: listings.append(given) or entries(*given, live=live)
    )
    fake.hold(Entry("a/2", 5, b"1"))
    assert {len(response.json()) for response in await asyncio.gather(*tasks)} == {2}
    # Allow one extra listing, because on a busy machine the queries' first read may start late.
    assert len(listings) <= 2


async def test_query_after_write_does_not_share_read_started_before_write(
    client: httpx2.AsyncClient, fake: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    entries, began, go_on = fake.entries, asyncio.Event(), asyncio.Event()

    async def slowly(*given: str, live: bool) -> AsyncIterator[list[Entry]]:
        steps = entries(*given, live=live)
        began.set()
        await go_on.wait()
        async for step in steps:
            yield step

    monkeypatch.setattr(fake, "entries", slowly)
    early = asyncio.create_task(client.get("/v1/kv/?keys"))
    await began.wait()
    fake.hold(Entry("k", 5, b"1"))
    late = asyncio.create_task(client.get("/v1/kv/?keys"))
    await asyncio.wait([late], timeout=0.1)
    go_on.set()
    assert [(await task).json() for task in (early, late)] == [[], ["k"]]


async def test_blocking_queries_count_towards_watcher_limit(
    client: httpx2.AsyncClient, fake: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(watchers, "WATCHERS", 2)
    tasks = await waiting(client, fake, "/v1/catalog/services?stale", 2)
    assert (await client.get("/v1/kv/k?index=1")).status_code == 503
    assert (await client.get("/v1/kv/k")).status_code == 404
    fake.feed.close()
    assert [(await task).status_code for task in tasks] == [503, 503]


async def test_blocking_query_returns_full_result_after_watch_queue_overflow(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    [task] = await waiting(client, fake, "/v1/kv/?keys")
    fake.hold(*(Entry(str(n), 5, b'"%b"' % (b"x" * 100_000)) for n in range(50)))
    assert len((await task).json()) == 50


async def test_blocking_query_gets_503_when_token_is_revoked(
    configure: Configure, fake: FakeNode, tokens: dict[str, Any]
) -> None:
    client = configure(**tokens)
    client.headers["X-Consul-Token"] = "read"
    [task] = await waiting(client, fake, "/v1/kv/shop/?recurse")
    tokens_file(settings.GOSSIP).find(b"read").revoke()
    fake.hold(Entry("shop/k", 5, b"1"))
    assert (await task).status_code == 503


@pytest.mark.parametrize("word", ["provisional", "behind", "worker", "minority"])
async def test_stale_node_returns_503_but_node_in_minority_partition_keeps_serving(
    client: httpx2.AsyncClient, fake: FakeNode, word: str
) -> None:
    fake.stale = word
    lines = [("GET", f"/v1/{where}") for where in (*READS, "kv/?keys", "kv/k", "kv/k?index=7")]
    for method, where in (*lines, ("DELETE", "/v1/kv/k"), ("DELETE", "/v1/kv/k?recurse")):
        response = await client.request(method, where)
        assert (response.status_code == 503) == (word != "minority"), where


async def test_listing_without_worker_is_refused_before_all_keys_are_read(
    client: httpx2.AsyncClient, fake: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    read = []

    async def entries(*_, **__):
        for number in range(100):
            fake.stale = "worker"
            read.append(number)
            yield [Entry(f"k{number:02}", 5, b"1")]

    monkeypatch.setattr(fake, "entries", entries)
    assert (await client.get("/v1/kv/?recurse")).status_code == 503
    assert 0 < len(read) < 5


@pytest.mark.parametrize("where", ["/v1/kv/k", "/v1/kv/k?recurse"])
async def test_delete_fails_with_503_while_new_node_waits_for_bootstrap_peers(
    client: httpx2.AsyncClient, fake: FakeNode, where: str
) -> None:
    fake.hold(Entry("k", 5, b"1"))
    fake.stale = "provisional"
    assert (await client.delete(where)).status_code == 503
    fake.stale = None
    assert (await client.get("/v1/kv/k?raw")).content == b"1"


async def test_listing_gets_503_during_initial_sync_or_with_damaged_keys(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    fake.fall_behind()
    for where in ("kv/k", "kv/?recurse", "kv/?keys&index=7"):
        assert (await client.get(f"/v1/{where}")).status_code == 503
    fake.catch_up()
    fake.set_overview(damaged=1)
    assert (await client.get("/v1/kv/?recurse")).status_code == 503


async def test_response_to_stalled_client_counts_towards_memory_limit_until_disconnect(
    client: httpx2.AsyncClient, fake: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(blocking, "MAX_HELD_BYTES", 1_000_000)
    fake.hold(*(Entry(f"a/{n}", 5, b'"%b"' % (b"x" * 100_000)) for n in range(5)))
    incoming: asyncio.Queue[Any] = asyncio.Queue()
    incoming.put_nowait({"type": "http.request"})
    stalls = asyncio.Event()

    async def send(message: Any) -> None:
        if message.get("more_body"):
            stalls.set()
            await asyncio.Event().wait()

    request = scope("GET", b"/v1/kv/a", query=b"recurse")
    stalled = asyncio.create_task(ApiHandler()(request, incoming.get, send))
    await stalls.wait()
    assert (await client.get("/v1/kv/a/?recurse")).status_code == 503
    assert (await client.get("/v1/kv/a/?keys")).status_code == 200
    incoming.put_nowait({"type": "http.disconnect"})
    await stalled
    await until(lambda: blocking.Result.held == 0)
    assert len((await client.get("/v1/kv/a/?recurse")).json()) == 5


@pytest.mark.parametrize(("spare", "status"), [(32_767, 503), (32_768, 200)])
async def test_response_counts_towards_memory_limit_as_size_plus_32_kib(
    client: httpx2.AsyncClient,
    fake: FakeNode,
    monkeypatch: pytest.MonkeyPatch,
    spare: int,
    status: int,
) -> None:
    fake.hold(Entry("a", 5, b'"%b"' % (b"x" * 100_000)))
    size = len((await client.get("/v1/kv/?recurse")).content)
    await until(lambda: blocking.Result.held == 0)
    monkeypatch.setattr(blocking, "MAX_HELD_BYTES", size + spare)
    assert (await client.get("/v1/kv/?recurse")).status_code == status


async def test_key_listings_in_progress_exceed_memory_estimate_by_less_than_50_percent(
    client: httpx2.AsyncClient, fake: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    step, paused = [Entry(f"{n:03}", 5, b'"%b"' % (b"x" * 200)) for n in range(STEP)], list[str]()
    go_on = asyncio.Event()

    async def entries(prefix: str, _after: str, *, live: bool) -> AsyncIterator[list[Entry]]:
        yield step
        paused.append(prefix)
        await go_on.wait()

    await client.get("/v1/kv/?recurse")
    monkeypatch.setattr(fake, "entries", entries)
    tracemalloc.start()
    try:
        crowd = asyncio.gather(*(client.get(f"/v1/kv/{n}?recurse") for n in range(20)))
        await until(lambda: len(paused) == 20)
        taken, counted = tracemalloc.get_traced_memory()[0], blocking.Result.held
    finally:
        tracemalloc.stop()
    go_on.set()
    await crowd
    assert taken < 1.5 * counted
