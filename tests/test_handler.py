"""Django's own handler, as it serves the admin. `integration/test_extended.py` has the rest."""

import asyncio
import threading
from io import BytesIO
from typing import Any

import pytest
from asgiref.sync import sync_to_async
from django.conf import settings
from django.core.handlers.asgi import ASGIHandler
from django.http import HttpRequest, HttpResponse

from gossip.api.handler import ApiHandler
from gossipnode.handler import AT_ONCE, AdminRequest, ProjectHandler
from tests.support.asgi import ask, scope, stays_connected

LOGIN = b"/admin/login/"


async def test_a_body_that_is_too_large_is_refused() -> None:
    body = b"x" * (settings.DATA_UPLOAD_MAX_MEMORY_SIZE + 1)
    answer = await ask(ProjectHandler(ApiHandler()), scope("POST", LOGIN), body)
    assert answer.status == 413
    assert answer.headers["connection"] == "close"
    assert b"larger than 2621440 bytes" in answer.body


async def test_a_write_that_the_server_cancels_at_its_end_gets_503(monkeypatch):
    reached, events = asyncio.Event(), []
    incoming = [{"type": "http.request", "body": b"{}"}]

    async def hang(*_):
        reached.set()
        await asyncio.Future()

    async def receive():
        return incoming.pop() if incoming else await stays_connected()

    async def send(event):
        events.append(event)

    monkeypatch.setattr(ASGIHandler, "__call__", hang)
    handler = ProjectHandler(ApiHandler())
    request = asyncio.create_task(handler(scope("POST", b"/gossip/data"), receive, send))
    await asyncio.wait_for(reached.wait(), 10)
    request.cancel()
    with pytest.raises(asyncio.CancelledError):
        await request
    assert events[0]["status"] == 503
    assert b"the write may still happen" in events[1]["body"]


@pytest.mark.parametrize(("destination", "status"), [("script", 403), ("document", 200)])
async def test_another_page_may_link_to_the_admin_but_not_load_it(
    monkeypatch: pytest.MonkeyPatch, destination: str, status: int
) -> None:
    async def respond(_: Any, _request: HttpRequest) -> HttpResponse:
        return HttpResponse(b"a page")

    monkeypatch.setattr(ASGIHandler, "get_response_async", respond)
    asked = scope("GET", LOGIN)
    asked["headers"] += [
        (b"sec-fetch-site", b"same-site"),
        (b"sec-fetch-mode", b"navigate" if destination == "document" else b"no-cors"),
        (b"sec-fetch-dest", destination.encode()),
    ]
    answer = await ask(ProjectHandler(ApiHandler()), asked)
    assert answer.status == status
    assert answer.headers["cross-origin-resource-policy"] == "same-origin"


async def test_the_admin_answers_a_bounded_number_of_requests_at_a_time(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    under_way = most = 0
    lock, go = threading.Lock(), threading.Event()

    def respond(_: HttpRequest) -> HttpResponse:
        nonlocal under_way, most
        with lock:
            under_way += 1
            most = max(most, under_way)
        assert go.wait(10)
        with lock:
            under_way -= 1
        return HttpResponse(b"done")

    async def in_a_thread(_: Any, request: HttpRequest) -> Any:
        return await sync_to_async(respond)(request)

    monkeypatch.setattr(ASGIHandler, "run_get_response", in_a_thread)
    handler = ProjectHandler(ApiHandler())
    threads = threading.active_count()
    requests = [asyncio.create_task(ask(handler, scope("GET", LOGIN))) for _ in range(4 * AT_ONCE)]
    async with asyncio.timeout(10):
        while under_way < AT_ONCE:
            await asyncio.sleep(0.001)
    # Clients that leave make no room, because their threads go on.
    leaving, staying = requests[:AT_ONCE], requests[AT_ONCE:]
    for each in leaving:
        each.cancel()
    await asyncio.gather(*leaving, return_exceptions=True)
    await asyncio.sleep(0.05)
    assert threading.active_count() - threads <= AT_ONCE
    go.set()
    answers = await asyncio.gather(*staying)
    assert [answer.body for answer in answers] == [b"done"] * len(staying)
    assert most == AT_ONCE


@pytest.mark.parametrize(
    ("address", "forwarded", "expected"),
    [
        ("192.0.2.1", None, "192.0.2.1"),
        ("127.0.0.1", None, "127.0.0.1"),
        # nginx on this machine, which appends the address that it saw to the header.
        ("127.0.0.1", "192.0.2.7", "192.0.2.7"),
        ("::1", "invented, 2001:db8::7", "2001:db8::7"),
        # A client elsewhere can send any header.
        ("192.0.2.1", "192.0.2.7", "192.0.2.1"),
    ],
)
def test_clients_of_a_local_proxy_are_told_apart_by_their_addresses(
    address: str, forwarded: str | None, expected: str
) -> None:
    headers = {} if forwarded is None else {"x-forwarded-for": forwarded}
    asked = scope("POST", LOGIN, headers=headers, client=(address, 50_000))
    request = AdminRequest(asked, BytesIO())
    assert request.META["REMOTE_ADDR"] == expected
