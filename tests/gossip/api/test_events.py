"""`GET /gossip/events`."""

import asyncio
from pathlib import Path

import httpx2
import pytest

from gossip.api.events import stream
from gossip.api.handler import ApiHandler
from gossip.core.machine.effects import Notice, NoticeKind
from gossip.core.replica.entries import Entry
from gossip.host.entry.application import NodeApplication
from gossip.runtime.streams.watch import MAX_QUEUED_BYTES
from gossip.runtime.streams.watchers import WATCHERS
from gossip.utils.asgi import Message, Scope
from tests.gossip.api.event_clients import ALL, browsing, heard, parse
from tests.support.fakes.api_fixtures import Configure
from tests.support.fakes.asgi import Answer, ask, scope
from tests.support.fakes.fake_node import ME, NOW, FakeNode
from tests.support.waiting import until


async def test_stream_starts_with_hello_event_with_node_id_and_event_id(fake: FakeNode) -> None:
    fake.set_overview(started=NOW)
    async with browsing() as browser:
        assert browser.status == 200
        assert browser.headers["content-type"] == "text/event-stream"
        assert browser.headers["cache-control"] == "no-store, no-transform, private"
        assert browser.headers["x-accel-buffering"] == "no"
        [opened] = browser.events
    assert opened.kind == "hello"
    assert opened.id is not None
    assert opened.data == {
        "nodeId": ME.node_id,
        "startedAt": "2026-11-22T06:03:21.824Z",
        "resumed": False,
        "readable": [""],
    }


async def test_writes_deletes_and_member_changes_are_sent_as_events(fake: FakeNode) -> None:
    async with browsing() as browser:
        await fake.write("k", b'{"a":"line\\nbreak"}')
        fake.feed.member(Notice(NoticeKind.PEER_SUSPECTED, "0xpeer", "it is silent"))
        await fake.write("k", None)
        written, suspected, deleted = await heard(browser, 3)
    about = {"key": "k", "timestamp": NOW, "origin": ME.node_id}
    assert written[:2] == ("data_set", about | {"value": {"a": "line\nbreak"}, "version": NOW})
    member = {"nodeId": "0xpeer", "detail": "it is silent", "tags": {}}
    assert suspected[:2] == ("peer_suspected", member)
    assert deleted[:2] == ("data_deleted", about | {"version": NOW + 2})
    assert len({written.id, suspected.id, deleted.id}) == 3


async def test_events_can_be_filtered_by_type_and_prefix(fake: FakeNode) -> None:
    async with browsing(b"types=data_set,%20peer_left&prefix=a%2F") as browser:
        fake.hold(Entry("b", 1, b"1"), Entry("a/1", 1, b"1"), Entry("a/1", 2, None))
        fake.feed.member(Notice(NoticeKind.PEER_JOINED, "0xpeer"))
        fake.feed.member(Notice(NoticeKind.PEER_LEFT, "0xpeer"))
        events = await heard(browser, 2)
    assert [event.kind for event in events] == ["data_set", "peer_left"]


@pytest.mark.parametrize("types", ["", "hello", "data_set,", "DATA_SET"])
async def test_an_unknown_event_type_is_refused(client: httpx2.AsyncClient, types: str) -> None:
    answer = await client.get("/gossip/events", params={"types": types})
    assert answer.status_code == 400
    assert "data_set" in answer.json()["message"]


async def test_the_stream_resumes_after_the_last_event_id(fake: FakeNode) -> None:
    async with browsing() as browser:
        fake.hold(Entry("a", 1, b"1"))
        [seen] = await heard(browser, 1)
    fake.hold(Entry("b", 1, b"1"), Entry("c", 1, b"1"))
    async with browsing(last_id=seen.id) as browser:
        events = await heard(browser, 2)
        assert browser.events[0].data["resumed"] is True
        # `hello` repeats the client's last ID, so that a client that disconnects again before it
        # has caught up resumes from the same place.
        assert browser.events[0].id == seen.id
    assert [event.data["key"] for event in events] == ["b", "c"]


async def test_a_stream_that_cannot_resume_reports_a_gap(fake: FakeNode) -> None:
    async with browsing(last_id="elsewhere-1\x7f") as browser:
        opened, gap = browser.events
        fake.hold(Entry("a", 1, b"1"))
        assert len(await heard(browser, 2)) == 2
    assert opened.data["resumed"] is False
    assert gap.kind == "gap"
    assert gap.id is None


async def test_a_key_with_line_breaks_cannot_forge_an_event(fake: FakeNode) -> None:
    key = "k\n\nevent: end\ndata: {}\r\u2028"
    async with browsing() as browser:
        await fake.write(key, b'"</script>"')
        [event] = await heard(browser, 1)
    assert event.data["key"] == key


async def test_idle_stream_sends_comments_as_heartbeats(fake: FakeNode) -> None:
    events = stream(ALL, "", None, heartbeat=0.0)
    hello, *silence = [await anext(events) for _ in range(3)]
    fake.hold(Entry("a", 1, b"1"))
    text = hello + await anext(events)
    assert silence == [b":\n\n"] * 2
    assert [event.kind for event in parse(text)] == ["hello", "data_set"]


async def test_heartbeat_option_shortens_heartbeat_interval(fake: FakeNode) -> None:
    async with browsing(b"heartbeat=1") as browser:
        await until(lambda: browser.body.endswith(b"\n:\n\n"))


@pytest.mark.parametrize("query", [b"key=limit", b"key=limit&prefix=limit"])
async def test_a_stream_can_follow_exactly_one_key(fake: FakeNode, query: bytes) -> None:
    async with browsing(query) as browser:
        fake.hold(*(Entry(key, 1, b"1") for key in ("limit_old", "lim", "limit")))
        fake.feed.member(Notice(NoticeKind.PEER_LEFT, "0xpeer"))
        written, left = await heard(browser, 2)
    assert (written.data["key"], left.kind) == ("limit", "peer_left")


@pytest.mark.parametrize("query", ["key=", "key=" + "k" * 513, "heartbeat=0"])
async def test_invalid_key_or_heartbeat_option_gets_400(
    client: httpx2.AsyncClient, query: str
) -> None:
    assert (await client.get(f"/gossip/events?{query}")).status_code == 400


async def test_the_stream_ends_with_a_reason_when_the_node_stops(fake: FakeNode) -> None:
    async with browsing() as browser:
        fake.hold(Entry("a", 1, b"1"))
        fake.feed.close()
        await until(lambda: browser.ended)
        assert [event.kind for event in browser.events] == ["hello", "data_set", "end"]
        assert browser.events[-1].data["reason"] == "stopping"


async def test_slow_reader_is_disconnected_with_reason_slow(fake: FakeNode) -> None:
    events = stream(ALL, "", None)
    await anext(events)
    for number in range(MAX_QUEUED_BYTES // 131_000 + 1):
        fake.hold(Entry(f"k{number}", 1, b'"%b"' % (b"x" * 131_000)))
    [end] = parse(b"".join([text async for text in events]))
    assert (end.kind, end.data["reason"]) == ("end", "slow")
    assert fake.watch_counts.dropped == 1


async def test_disconnect_frees_watcher_slot(fake: FakeNode) -> None:
    async with browsing():
        assert fake.watch_counts.watching == 1
    assert fake.watch_counts.watching == 0


async def test_watcher_over_limit_gets_503(client: httpx2.AsyncClient, fake: FakeNode) -> None:
    watches = [stream(ALL, "", None) for _ in range(WATCHERS)]
    for watch in watches:
        await anext(watch)
    answer = await client.get("/gossip/events")
    assert answer.status_code == 503
    assert answer.headers["Retry-After"] == "1"
    assert "at its limit of" in answer.json()["message"]
    stats = (await client.get("/gossip/stats")).json()["stats"]
    assert (stats["watchers"], stats["watchersRefused"]) == (WATCHERS, 1)
    assert stats["watchersDropped"] == 0


async def test_stopping_node_sends_eventsource_client_retry_delay_instead_of_503(
    fake: FakeNode,
) -> None:
    fake.feed.close()
    request = scope("GET", b"/gossip/events", headers={"accept": "text/event-stream"})
    answer = await ask(ApiHandler(), request)
    assert (answer.status, answer.headers["content-type"]) == (200, "text/event-stream")
    retry, rest = answer.body.split(b"\n", 1)
    assert retry == b"retry: 3000"
    [end] = parse(rest)
    assert (end.kind, end.data["reason"]) == ("end", "refused")
    assert "stopping" in end.data["message"]


async def test_a_head_request_does_not_start_a_watch(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    answer = await client.head("/gossip/events")
    assert answer.status_code == 200
    assert answer.headers["Content-Type"] == "text/event-stream"
    assert not fake.feed.watched


async def test_events_cannot_be_posted(client: httpx2.AsyncClient) -> None:
    answer = await client.post("/gossip/events", json={})
    assert answer.status_code == 405
    assert "POST" not in answer.headers["Allow"]


APP = "https://app.example"
STREAM = "text/event-stream"


async def stopping(request: Scope) -> Answer:
    """Return the response to a request that the server cancels during shutdown."""
    sent: asyncio.Queue[Message] = asyncio.Queue()

    async def cancelled() -> Message:
        raise asyncio.CancelledError

    with pytest.raises(asyncio.CancelledError):
        await ApiHandler()(request, cancelled, sent.put)
    start, body = sent.get_nowait(), sent.get_nowait()["body"]
    headers = {name.decode().lower(): value.decode() for name, value in start["headers"]}
    return Answer(start["status"], headers, body, [body])


async def refusal(why: str, request: Scope, configure: Configure, directory: Path) -> Answer:
    tokens = directory / "missing" if why == "GOSSIP_TOKENS_FILE" else None
    configure(
        cors_origins=frozenset({APP}), tokens_file=tokens, read_access="token" if tokens else None
    )
    if why == "is stopping":
        return await stopping(request)
    return await ask(ApiHandler() if tokens else NodeApplication(ApiHandler()), request)


REASONS = ["is stopping", "does not start the node", "GOSSIP_TOKENS_FILE"]


@pytest.mark.parametrize("path", [b"/gossip/events", b"/gossip/events/", b"/gossip/messages"])
@pytest.mark.parametrize("why", REASONS)
async def test_unavailable_node_tells_cross_origin_eventsource_client_to_retry(
    configure: Configure, tmp_path: Path, why: str, path: bytes
) -> None:
    request = scope("GET", path, headers={"accept": STREAM, "origin": APP})
    response = await refusal(why, request, configure, tmp_path)
    assert (response.status, response.headers["content-type"]) == (200, STREAM)
    assert response.headers["access-control-allow-origin"] == APP
    assert response.body.startswith(b"retry: 3000\n")
    [end] = parse(response.body)
    assert (end.kind, end.data["reason"]) == ("end", "refused")
    assert why in end.data["message"]


@pytest.mark.parametrize(
    ("method", "path", "accept"),
    [
        ("GET", b"/gossip/events", "*/*"),
        ("POST", b"/gossip/messages", STREAM),
        ("GET", b"/gossip/data", STREAM),
    ],
)
@pytest.mark.parametrize("why", REASONS)
async def test_clients_other_than_browser_eventsource_get_503_while_node_is_unavailable(
    configure: Configure, tmp_path: Path, why: str, method: str, path: bytes, accept: str
) -> None:
    request = scope(method, path, headers={"accept": accept})
    response = await refusal(why, request, configure, tmp_path)
    assert response.status == 503
    assert why in response.json()["message"]
    assert "access-control-allow-origin" not in response.headers


@pytest.mark.parametrize(("last_id", "kinds"), [("", ["hello"]), ("unknown", ["hello", "gap"])])
async def test_gap_is_reported_only_if_last_event_id_is_not_empty(fake, last_id, kinds):
    async with browsing(last_id=last_id) as browser:
        assert [event.kind for event in browser.events] == kinds
