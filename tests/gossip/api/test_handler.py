"""Tests of `ApiHandler`, the ASGI application that serves the API without threads."""

import asyncio
import json
import threading
from typing import Any

import pytest
from django.core.handlers.asgi import ASGIHandler

from gossip.api import throttling
from gossip.api.handler import MAX_UPLOAD_BYTES, ApiHandler
from gossip.api.parsers import MAX_BODY
from gossip.api.uploads import LINGER_BYTES, SMALL_BODY_BYTES
from gossip.core.replica.entries import Entry
from gossip.project.routers import long_path
from gossip.utils.asgi import Message
from tests.support.clients.error_bodies import error_body
from tests.support.fakes.asgi import ask, scope, stays_connected
from tests.support.fakes.fake_node import FakeNode
from tests.support.waiting import DEADLINE, until

JSON = {"content-type": "application/json"}


@pytest.mark.parametrize("handler", [ApiHandler, ASGIHandler])
async def test_api_handler_and_django_handler_give_same_responses(
    fake: FakeNode, handler: type[ASGIHandler]
) -> None:
    application = handler()
    written = await ask(application, scope("PUT", b"/gossip/data/k", headers=JSON), b"[1]")
    assert written.status == 201
    read = await ask(application, scope("GET", b"/gossip/data"))
    assert read.body == b'{"success":true,"data":{"k":[1]}}'
    too_large = scope("PUT", b"/gossip/data/k", headers=JSON)
    assert (await ask(application, too_large, b" " * (MAX_BODY + 1))).status == 413


class Upload:
    """A client that uploads 64 KiB chunks, and records its progress at each ASGI message."""

    def __init__(self, chunks: float) -> None:
        self.chunks = chunks
        self.sent = 0
        self.events: list[tuple[int, Message]] = []

    async def receive(self) -> Message:
        self.sent += 1
        return {"type": "http.request", "body": bytes(65_536), "more_body": self.sent < self.chunks}

    async def send(self, event: Message) -> None:
        self.events.append((self.sent, event))


@pytest.mark.parametrize(("headers", "read"), [({}, 3), ({"content-length": "3276800"}, 0)])
async def test_oversized_body_gets_early_413_and_remainder_is_discarded(
    fake: FakeNode, headers: dict[str, str], read: int
) -> None:
    client = Upload(50)
    request = scope("POST", b"/gossip/data", headers=JSON | headers)
    await ApiHandler()(request, client.receive, client.send)
    assert [sent for sent, _ in client.events] == [read, read, 50]
    start, body, end = (event for _, event in client.events)
    assert start["status"] == 413
    assert (b"Connection", b"close") in start["headers"]
    assert json.loads(body["body"]) == error_body(
        "The body is larger than 135168 bytes", "too-large"
    )
    assert not end.get("more_body")


async def test_a_body_of_exactly_the_limit_is_read(fake: FakeNode) -> None:
    request = scope("PUT", b"/gossip/data/k", headers=JSON | {"content-length": str(MAX_BODY)})
    assert (await ask(ApiHandler(), request, b"1".ljust(MAX_BODY))).status == 201


async def test_discarding_endless_body_stops_at_byte_limit(fake: FakeNode) -> None:
    client = Upload(float("inf"))
    await ApiHandler()(scope("POST", b"/gossip/data", headers=JSON), client.receive, client.send)
    assert (client.sent - 3) * 65_536 == LINGER_BYTES


async def test_413_response_completes_even_if_declared_body_never_arrives(
    fake: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("gossip.api.uploads.LINGER_TIME", 0)
    client = Upload(0)
    request = scope("POST", b"/gossip/data", headers={"content-length": str(MAX_BODY + 1)})
    async with asyncio.timeout(DEADLINE):
        await ApiHandler()(request, stays_connected, client.send)
    assert client.events[0][1]["status"] == 413
    assert not client.events[-1][1].get("more_body")


async def test_an_incomplete_body_writes_nothing(fake: FakeNode) -> None:
    incoming: list[dict[str, Any]] = [
        {"type": "http.disconnect"},
        {"type": "http.request", "body": b'{"key":"k",', "more_body": True},
    ]

    async def receive() -> dict[str, Any]:
        return incoming.pop()

    async def send(event: Any) -> None:
        raise AssertionError(event)

    await ApiHandler()(scope("POST", b"/gossip/data", headers=JSON), receive, send)
    assert await fake.held() == []


async def test_listing_stops_when_client_disconnects(fake: FakeNode) -> None:
    fake.hold(
        *(Entry(f"k{number}", 1, b'"%b"' % bytes(1_000).hex().encode()) for number in range(99))
    )
    stuck = asyncio.Event()
    incoming = [{"type": "http.request", "body": b"", "more_body": False}]

    async def receive() -> dict[str, Any]:
        if incoming:
            return incoming.pop()
        await stuck.wait()
        return {"type": "http.disconnect"}

    async def send(event: Any) -> None:
        if event["type"] == "http.response.body":
            stuck.set()
            await stays_connected()

    async with asyncio.timeout(DEADLINE):
        await ApiHandler()(scope("GET", b"/gossip/data"), receive, send)
    assert stuck.is_set()


async def test_an_error_while_sending_is_not_swallowed(fake: FakeNode) -> None:
    incoming = [{"type": "http.request", "body": b"", "more_body": False}]

    async def receive() -> Message:
        return incoming.pop() if incoming else await stays_connected()

    async def send(event: Any) -> None:
        raise ConnectionResetError(event["type"])

    with pytest.raises(ConnectionResetError):
        await ApiHandler()(scope("GET", b"/gossip/data"), receive, send)


@pytest.mark.parametrize("method", ["GET", "PUT"])
async def test_request_cancelled_at_server_shutdown_gets_503(
    fake: FakeNode, monkeypatch: pytest.MonkeyPatch, method: str
) -> None:
    fake.gate.clear()
    monkeypatch.setattr(fake, "get", lambda key: fake.write(key, b"1"))
    sent: asyncio.Queue[Message] = asyncio.Queue()

    async def receive() -> Message:
        return {"type": "http.request", "body": b"1"}

    request = scope(method, b"/gossip/data/k", headers=JSON)
    answering = asyncio.create_task(ApiHandler()(request, receive, sent.put))
    await fake.until_waiting(1)
    answering.cancel()
    await asyncio.wait([answering])
    assert answering.cancelled()
    assert sent.get_nowait()["status"] == 503
    body = json.loads(sent.get_nowait()["body"])
    assert ("the write may still happen" in body["message"]) == (method == "PUT")
    assert body["effect"] == ("unknown" if method == "PUT" else "none")


async def test_only_small_bodies_are_accepted_while_other_uploads_fill_memory_limit(
    fake: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("gossip.api.handler.MAX_UPLOAD_BYTES", 100_000 - SMALL_BODY_BYTES)
    handler, request = ApiHandler(), scope("PUT", b"/gossip/data/k", headers=JSON)
    incoming: asyncio.Queue[Message] = asyncio.Queue()
    incoming.put_nowait({"type": "http.request", "body": bytes(100_000), "more_body": True})
    stalled = asyncio.create_task(handler(request, incoming.get, Upload(0).send))
    await until(incoming.empty)
    refused = await ask(handler, request, b"1".ljust(SMALL_BODY_BYTES + 1))
    assert (refused.status, refused.headers["retry-after"]) == (503, "1")
    assert (await ask(handler, request, b"1".ljust(SMALL_BODY_BYTES))).status == 201
    incoming.put_nowait({"type": "http.disconnect"})
    await stalled
    for _ in range(2):
        assert (await ask(handler, request, b"1".ljust(100_000))).status == 201


LARGE = "x" * 2 * throttling.SMALL_BODY_BYTES
WRITE = {"key": "k", "value": LARGE}


def start(application, method, path, body):
    """Send a request. Return its task, and a function that disconnects the client."""
    incoming = asyncio.Queue()
    incoming.put_nowait({"type": "http.request", "body": json.dumps(body).encode()})
    request = scope(method, path, headers=JSON)
    task = asyncio.create_task(application(request, incoming.get, asyncio.Queue().put))
    return task, lambda: incoming.put_nowait({"type": "http.disconnect"})


@pytest.mark.parametrize("handler", ["api", "project", "site"])
@pytest.mark.parametrize(
    ("method", "path", "body"),
    [
        ("POST", b"/gossip/data", WRITE),
        ("PUT", b"/gossip/data/k", LARGE),
        ("PUT", b"/v1/kv/k", LARGE),
        ("POST", b"/gossip/batch", {"writes": [WRITE]}),
        ("POST", b"/gossip/messages", {"topic": "t", "value": LARGE}),
    ],
    ids=["post", "put", "consul", "batch", "message"],
)
async def test_disconnect_drops_queued_request_and_frees_queue(fake, handler, method, path, body):
    """Otherwise, the abandoned request could undo a later write."""
    api, loop = ApiHandler(), asyncio.get_running_loop()
    application = {"api": api, "project": long_path(api), "site": ASGIHandler()}[handler]
    queue = throttling._writes[loop] = throttling._WaitingWrites()
    throttling._locks[loop] = queue.lock
    async with asyncio.timeout(DEADLINE):
        async with queue.lock:
            task, disconnect = start(application, method, path, body)
            await until(lambda: queue.lock._waiters)
            disconnect()
            await task
        assert (queue.size, api.budget.left, await fake.held()) == (0, MAX_UPLOAD_BYTES, [])
        again = await ask(application, scope(method, path, headers=JSON), json.dumps(body).encode())
    assert again.status < 300


entered, resume, finished = (threading.Event() for _ in range(3))


def slow_middleware(get_response):
    def middleware(request):
        entered.set()
        resume.wait(DEADLINE)
        try:
            return get_response(request)
        finally:
            finished.set()

    return middleware


async def test_disconnect_during_sync_middleware_drops_write(fake, settings):
    settings.MIDDLEWARE = [f"{__name__}.slow_middleware"]
    for event in (entered, resume, finished):
        event.clear()
    task, disconnect = start(long_path(ApiHandler()), "POST", b"/gossip/data", WRITE)
    await until(entered.is_set)
    disconnect()
    await until(lambda: not any("listen_for_disconnect" in repr(it) for it in asyncio.all_tasks()))
    resume.set()
    await until(finished.is_set)
    await task
    assert await fake.held() == []
