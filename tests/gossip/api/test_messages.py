"""Tests of `/gossip/messages`: sending, listening, queries, and access control."""

import asyncio
import time
from typing import Any

import httpx2
import pytest

from gossip.core.machine.message_items import DeliveredMessage, DeliveryGap, Outgoing
from gossip.services import LIMITS, LONGEST_WAIT, SendRefused
from tests.gossip.api.event_clients import browsing, heard, parse
from tests.support.clients.api_tokens import password
from tests.support.fakes.api_fixtures import Configure
from tests.support.fakes.fake_node import FakeNode
from tests.support.fakes.loop_clock import advance_clock
from tests.support.waiting import DEADLINE, until

PATH = "/gossip/messages"
NEWS = {"topic": "news", "value": 1}


def named(body: bytes) -> list[Any]:
    """The events of a stream, without its comments."""
    return [event for event in parse(body) if event.kind != ":"]


async def test_listener_receives_messages_under_topic_prefix_and_is_told_of_lost_messages(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    async with browsing(b"prefix=new", path=PATH.encode()) as listener:
        await client.post(PATH, json={"topic": "other", "value": 0})
        answer = await client.post(PATH, json={"topic": "news\n\ndata: x", "value": None})
        assert (answer.status_code, answer.json()) == (202, {"success": True, "sent": 1})
        fake.listeners.deliver(
            [DeliveryGap("0xa"), DeliveredMessage("0xa", "new", b"[1]", "0xme", "_reply/1")]
        )
        assert [(event.kind, event.data) for event in await heard(listener, 3)] == [
            ("message", {"from": "0xme", "topic": "news\n\ndata: x", "value": None}),
            ("gap", {"from": "0xa"}),
            (
                "message",
                {"from": "0xa", "topic": "new", "value": [1], "to": "0xme", "reply": "_reply/1"},
            ),
        ]
        assert listener.events[0].kind == "hello"
    await until(lambda: fake.listener_counts.watching == 0)


async def test_identical_messages_are_streamed_with_distinct_positions(fake: FakeNode) -> None:
    async with browsing(path=PATH.encode()) as listener:
        fake.listeners.deliver(
            [DeliveredMessage("0xa", "t", b"1", position=(7, n, 0)) for n in (1, 2)]
        )
        positions = [event.data["position"] for event in await heard(listener, 2)]
    assert positions == [[7, 1, 0], [7, 2, 0]]


async def test_query_events_include_deadline_and_expired_queries_are_skipped(
    fake: FakeNode,
) -> None:
    began = int(time.time() * 1000)
    async with browsing(path=PATH.encode()) as listener:
        await until(lambda: listener.events)
        now = listener.events[0].data["now"]
        assert began <= now <= time.time() * 1000
        deadlines = now + 60_000, now, now + 70_000
        fake.listeners.deliver(
            DeliveredMessage("0xa", "t", b"1", "", "r", None, at) for at in deadlines
        )
        delivered = [event.data["deadline"] for event in await heard(listener, 2)]
    assert delivered == [now + 60_000, now + 70_000]


async def test_message_stream_has_heartbeat_events_only_if_client_requests_them(
    fake: FakeNode,
) -> None:
    async with (
        browsing(b"heartbeat=1", path=PATH.encode()) as plain,
        browsing(b"heartbeat=1&beats=true", path=PATH.encode()) as with_beats,
    ):
        await until(lambda: len(named(with_beats.body)) > 1)
        beat = named(with_beats.body)[1]
        assert (beat.kind, beat.data) == ("heartbeat", {"stale": None})
        assert [event.kind for event in named(plain.body)] == ["hello"]


async def test_reply_stream_has_heartbeat_events_only_if_client_requests_them(
    client: httpx2.AsyncClient,
) -> None:
    urls = f"{PATH}?heartbeat=1", f"{PATH}?heartbeat=1&beats=true"
    responses = await asyncio.gather(*(client.post(url, json=NEWS | {"wait": 2}) for url in urls))
    kinds = [{event.kind for event in named(response.content)} for response in responses]
    assert kinds == [{"end"}, {"heartbeat", "end"}]


async def test_a_listener_learns_that_the_node_stops(fake: FakeNode) -> None:
    async with browsing(path=PATH.encode()) as listener:
        fake.listeners.close()
        await until(lambda: listener.ended)
    assert listener.events[-1].data["reason"] == "stopping"


async def test_messages_do_not_appear_in_change_event_stream(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    async with browsing() as watcher:
        await client.post(PATH, json=NEWS)
        await client.put("/gossip/data/later", json=1)
        assert [event.kind for event in await heard(watcher, 1)] == ["data_set"]


async def test_message_batch_is_sent_in_order_and_may_exceed_single_message_size(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    messages = [{"topic": str(number), "value": "x" * 500} for number in range(LIMITS.batch_keys)]
    assert (await client.post(PATH, json={"messages": messages})).json()["sent"] == len(messages)
    assert [each.topic for each in fake.sent] == [each["topic"] for each in messages]


@pytest.mark.parametrize(
    ("body", "status", "expected"),
    [
        ({"value": 1}, 400, "`topic`"),
        ({"topic": "news"}, 400, "`value`"),
        ([NEWS], 400, "`object`"),
        (NEWS | {"topic": ""}, 400, "topic"),
        (NEWS | {"topic": "x" * (LIMITS.key + 1)}, 400, "topic"),
        (NEWS | {"value": "x" * LIMITS.value}, 413, "value"),
        (NEWS | {"from": "0xa"}, 400, "`from`"),
        (NEWS | {"to": ""}, 400, "`to` must be"),
        (NEWS | {"to": "0xnobody"}, 404, "0xnobody"),
        (NEWS | {"to": "0xnobody", "wait": 1}, 404, "0xnobody"),
        (NEWS | {"topic": "_reply/1", "wait": 1}, 400, "for replies"),
        (NEWS | {"wiat": 1}, 400, "`wait`"),
        (NEWS | {"wait": 0}, 400, "wait"),
        (NEWS | {"wait": None}, 400, "wait"),
        (NEWS | {"wait": LONGEST_WAIT + 1}, 400, "wait"),
        ({"messages": [NEWS], "wait": 1}, 400, "`wait`"),
        ({"messages": [NEWS, {"topic": 1}]}, 400, "messages[1]"),
        ({"messages": [NEWS, NEWS | {"to": "0xnobody"}]}, 404, "0xnobody"),
        ({"messages": [NEWS] * (LIMITS.batch_keys + 1)}, 413, "1,000"),
    ],
)
async def test_a_refused_request_sends_nothing(
    client: httpx2.AsyncClient, fake: FakeNode, body: Any, status: int, expected: str
) -> None:
    answer = await client.post(PATH, json=body)
    assert (answer.status_code, fake.sent, fake.listener_counts.watching) == (status, [], 0)
    assert expected in answer.json()["message"]


@pytest.mark.parametrize("depth", [LIMITS.depth + 1, 100_000])
async def test_too_deeply_nested_message_gets_400(client: httpx2.AsyncClient, depth: int) -> None:
    body = b'{"topic":"t","value":%b%b}' % (b"[" * depth, b"]" * depth)
    answer = await client.post(PATH, content=body, headers={"Content-Type": "application/json"})
    assert answer.status_code == 400
    assert "nested" in answer.json()["message"]


@pytest.mark.parametrize("option", ["to=0xa", "wait=1", "ttl=1"])
async def test_send_options_in_query_string_get_400(
    client: httpx2.AsyncClient, fake: FakeNode, option: str
) -> None:
    assert (await client.post(f"{PATH}?{option}", json=NEWS)).status_code == 400
    assert fake.sent == []


@pytest.mark.parametrize("body", [NEWS, NEWS | {"wait": 1}])
@pytest.mark.parametrize(("reason", "status"), [("overloaded", 429), ("stopping", 503)])
async def test_overloaded_or_stopping_node_rejects_send_with_retry_after(
    client: httpx2.AsyncClient, fake: FakeNode, body: Any, reason: str, status: int
) -> None:
    fake.send_refusal = SendRefused(reason)
    answer = await client.post(PATH, json=body, headers={"Accept": "text/event-stream"})
    assert (answer.status_code, answer.headers["Retry-After"]) == (status, "1")


async def test_query_streams_replies_until_wait_expires(
    client: httpx2.AsyncClient, fake: FakeNode
) -> None:
    posting = asyncio.create_task(client.post(PATH, json=NEWS | {"wait": 250.5}))
    await until(lambda: fake.sent)
    [query] = fake.sent
    assert query == Outgoing("news", b"1", "", query.reply, timeout=250_500)
    fake.listeners.deliver([DeliveredMessage("0xa", query.reply, b'"yes"', "0xme", "")])
    advance_clock(250.5)
    answer = await asyncio.wait_for(posting, DEADLINE)
    assert (answer.status_code, answer.headers["Content-Type"]) == (200, "text/event-stream")
    reply, end = named(answer.content)
    assert (reply.kind, reply.data["from"], reply.data["value"]) == ("reply", "0xa", "yes")
    assert (end.kind, end.data["reason"]) == ("end", "over")


@pytest.mark.parametrize("method", ["GET", "HEAD", "POST"])
@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({}, 401),
        ({"Authorization": "Bearer reader"}, 403),
        ({"Authorization": password("writer")}, 401),
        ({"Authorization": "Bearer writer", "Origin": "https://other.example"}, 403),
    ],
)
async def test_sending_and_listening_need_the_right_to_write(
    configure: Configure, fake: FakeNode, method: str, headers: dict[str, str], status: int
) -> None:
    client = configure(api_tokens=frozenset({"writer"}), read_tokens=frozenset({"reader"}))
    async with asyncio.timeout(DEADLINE):
        answer = await client.request(method, PATH, headers=headers, json=NEWS)
    assert (answer.status_code, fake.sent) == (status, [])
    assert answer.headers.get("WWW-Authenticate", "Bearer").startswith("Bearer")


@pytest.mark.parametrize(
    ("address", "headers", "status"),
    [
        ("127.0.0.1", {}, 200),
        ("127.0.0.1", {"Sec-Fetch-Site": "same-origin"}, 200),
        ("127.0.0.1", {"Sec-Fetch-Site": "cross-site", "Origin": "https://our.example"}, 200),
        ("127.0.0.1", {"Sec-Fetch-Site": "cross-site", "Origin": "https://other.example"}, 403),
        ("127.0.0.1", {"Sec-Fetch-Site": "cross-site"}, 403),
        ("127.0.0.1", {"X-Forwarded-For": "192.0.2.1"}, 403),
        ("192.0.2.1", {}, 403),
    ],
)
async def test_without_tokens_only_local_clients_and_allowed_origins_may_listen(
    configure: Configure, fake: FakeNode, address: str, headers: dict[str, str], status: int
) -> None:
    client = configure(address=address, cors_origins=frozenset({"https://our.example"}))
    assert (await client.head(PATH, headers=headers)).status_code == status
