"""Tests for our subclasses of Django's handler.

See also `tests/integration/standalone_project/test_customized_project.py`.
"""

import asyncio
import threading
from dataclasses import replace
from io import BytesIO
from typing import Any
from unittest.mock import patch

import pytest
from asgiref.sync import sync_to_async
from django.conf import settings
from django.core.handlers.asgi import ASGIHandler
from django.http import HttpRequest, HttpResponse
from structlog.testing import capture_logs

from gossip.api.handler import ApiHandler
from gossip.project import turns
from gossip.project.handlers import AdminRequest
from gossip.project.routers import LOGINS_AT_ONCE, MAX_PARALLEL, long_path
from tests.support.fakes.asgi import ask, scope, stays_connected
from tests.support.fakes.loop_clock import advance_clock
from tests.support.waiting import DEADLINE, until

LOGIN = b"/admin/login/"


@pytest.fixture(autouse=True)
def long_queue_timeout(monkeypatch):
    """Let requests time out in their queue only when a test advances the clock."""
    monkeypatch.setattr(turns, "MAX_WAIT", 10 * DEADLINE)


async def ask_until_queue_timeout(handler, request):
    """Send a request, advance the clock once it is queued, and return the response."""
    with patch.object(turns.Turn, "begin", autospec=True, side_effect=turns.Turn.begin) as begin:
        asking = asyncio.create_task(ask(handler, request))
        await until(lambda: begin.await_count)
    advance_clock(turns.MAX_WAIT)
    return await asyncio.wait_for(asking, DEADLINE)


async def test_oversized_body_is_rejected_with_413() -> None:
    body = b"x" * (settings.DATA_UPLOAD_MAX_MEMORY_SIZE + 1)
    answer = await ask(long_path(ApiHandler()), scope("POST", LOGIN), body)
    assert answer.status == 413
    assert answer.headers["connection"] == "close"
    assert b"the form is larger than 2,621,440 bytes" in answer.body


async def test_write_cancelled_by_server_shutdown_returns_503(monkeypatch):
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
    handler = long_path(ApiHandler())
    request = asyncio.create_task(handler(scope("POST", b"/gossip/data"), receive, send))
    await asyncio.wait_for(reached.wait(), DEADLINE)
    request.cancel()
    with pytest.raises(asyncio.CancelledError):
        await request
    assert events[0]["status"] == 503
    assert b"the write may still happen" in events[1]["body"]
    assert b'"effect":"unknown"' in events[1]["body"]


@pytest.mark.parametrize(("destination", "status"), [("script", 403), ("document", 200)])
async def test_other_origin_can_link_to_admin_but_not_load_it_as_script(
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
    answer = await ask(long_path(ApiHandler()), asked)
    assert answer.status == status
    assert answer.headers["cross-origin-resource-policy"] == "same-origin"


async def test_admin_cross_origin_check_applies_with_force_script_name(settings):
    settings.FORCE_SCRIPT_NAME = "/shop"
    asked = scope(
        "GET",
        b"/shop" + LOGIN,
        headers={
            "sec-fetch-site": "same-site",
            "sec-fetch-mode": "no-cors",
            "sec-fetch-dest": "script",
        },
    )
    answer = await ask(long_path(ApiHandler()), asked)
    assert answer.status == 403
    assert b"can't use the admin" in answer.body


@pytest.mark.parametrize(("embedded", "status"), [(False, 400), (True, 404)])
async def test_only_embedded_node_ignores_x_forwarded_host(settings, embedded, status):
    settings.GOSSIP = replace(settings.GOSSIP, embedded=embedded)
    settings.USE_X_FORWARDED_HOST = True
    asked = scope("GET", b"/gossip/nowhere", headers={"x-forwarded-host": "shop.example"})
    assert (await ask(ApiHandler(), asked)).status == status


@pytest.mark.parametrize(
    ("path", "at_once"),
    [
        (LOGIN, LOGINS_AT_ONCE),
        (b"/admin/", MAX_PARALLEL),
        (b"/gossip/data", MAX_PARALLEL),
        (b"/no", MAX_PARALLEL),
    ],
)
async def test_each_request_queue_limits_how_many_views_run_concurrently(
    monkeypatch: pytest.MonkeyPatch, path, at_once
) -> None:
    under_way = most = 0
    lock, go = threading.Lock(), threading.Event()

    def respond(_: HttpRequest) -> HttpResponse:
        nonlocal under_way, most
        with lock:
            under_way += 1
            most = max(most, under_way)
        assert go.wait(DEADLINE)
        with lock:
            under_way -= 1
        return HttpResponse(b"done")

    async def in_a_thread(_: Any, request: HttpRequest) -> Any:
        return await sync_to_async(respond)(request)

    monkeypatch.setattr(ASGIHandler, "run_get_response", in_a_thread)
    handler = long_path(ApiHandler())
    threads = threading.active_count()
    lines = [asyncio.Queue() for _ in range(at_once)]
    leaving = [
        asyncio.create_task(handler(scope("GET", path), line.get, asyncio.Queue().put))
        for line in lines
    ]
    for line in lines:
        line.put_nowait({"type": "http.request"})
    staying = [asyncio.create_task(ask(handler, scope("GET", path))) for _ in range(3 * at_once)]
    await until(lambda: under_way >= at_once)
    # Disconnecting doesn't free a slot, because the request's thread keeps running.
    for line in lines:
        line.put_nowait({"type": "http.disconnect"})
    await asyncio.sleep(0.05)
    assert threading.active_count() - threads <= at_once
    go.set()
    await asyncio.gather(*leaving)
    answers = await asyncio.gather(*staying)
    assert [answer.body for answer in answers] == [b"done"] * len(staying)
    assert most == at_once


async def test_queue_timeout_returns_503_without_affecting_other_queues(monkeypatch, settings):
    go, started = asyncio.Event(), []

    async def respond(_, request):
        if request.path == "/gossip/data":
            started.append(request)
            await go.wait()
        return HttpResponse()

    monkeypatch.setattr(ASGIHandler, "get_response_async", respond)
    settings.MIDDLEWARE = ["django.middleware.locale.LocaleMiddleware"]
    handler, read = long_path(ApiHandler()), scope("GET", b"/gossip/data")
    running = [asyncio.create_task(ask(handler, read)) for _ in range(MAX_PARALLEL)]
    await until(lambda: len(started) == MAX_PARALLEL)
    refused = await ask_until_queue_timeout(handler, read)
    assert (refused.status, refused.headers["retry-after"]) == (503, "1")
    assert b"nothing was written" in refused.body
    for path in (b"/healthz", b"/admin/", b"/de/shop"):
        assert (await ask(handler, scope("GET", path))).status == 200
    go.set()
    assert {each.status for each in await asyncio.gather(*running, ask(handler, read))} == {200}


@pytest.mark.parametrize(
    "credentials",
    [
        {"cookie": f"{settings.SESSION_COOKIE_NAME}=abc"},
        {"cookie": f"{settings.SESSION_COOKIE_NAME}=abc", "authorization": "Bearer node-token"},
        {"cookie": "jwt=abc"},
        {"authorization": "Bearer token-of-the-project"},
        {"authorization": "Basic dXNlcjpwYXNzd29yZA=="},
    ],
)
async def test_stalled_user_requests_are_logged_and_do_not_block_token_clients(
    monkeypatch, settings, credentials
):
    database_responds, started = asyncio.Event(), []

    async def respond(_, request):
        if request.path == "/gossip/peers":
            started.append(request)
            await database_responds.wait()
        return HttpResponse()

    monkeypatch.setattr(ASGIHandler, "get_response_async", respond)
    settings.GOSSIP = replace(settings.GOSSIP, api_tokens=frozenset({"node-token"}))
    handler, by_user = long_path(ApiHandler()), scope("GET", b"/gossip/peers", headers=credentials)
    token = {"authorization": "Bearer node-token"}
    with capture_logs() as logs:
        stalled = [asyncio.create_task(ask(handler, by_user)) for _ in range(MAX_PARALLEL)]
        try:
            await until(lambda: len(started) == MAX_PARALLEL)
            advance_clock(turns.MAX_WAIT)
            # The stall is logged even though no request has been refused yet.
            await until(lambda: logs)
            for headers in (token, token | {"cookie": "load-balancer=1"}, {}):
                read = scope("GET", b"/gossip/data", headers=headers)
                assert (await ask(handler, read)).status == 200
            assert (await ask_until_queue_timeout(handler, by_user)).status == 503
        finally:
            database_responds.set()
        assert {response.status for response in await asyncio.gather(*stalled)} == {200}
    events = [entry["event"] for entry in logs if entry["queue"] == "users"]
    assert events == ["request_stalled", "request_queue_timeout"]


async def test_unreadable_tokens_file_results_in_503(settings, tmp_path):
    settings.GOSSIP = replace(settings.GOSSIP, tokens_file=tmp_path / "missing.toml")
    write = scope("DELETE", b"/gossip/data/key", headers={"authorization": "Bearer scoped"})
    response = await ask(long_path(ApiHandler()), write)
    assert response.status == 503
    assert "GOSSIP_TOKENS_FILE" in response.json()["message"]


async def test_view_that_waits_for_change_is_not_logged_as_stalled():
    async def view():
        asyncio.get_running_loop().call_soon(advance_clock, turns.MAX_WAIT)
        await asyncio.sleep(turns.MAX_WAIT)

    turn = turns.Turn(turns.Lane("clients", 1))
    with capture_logs() as logs:
        await turn.begin()
        await turn.around_view(view)
        turn.end()
    assert logs == []


async def test_view_that_outlives_its_request_does_not_count_toward_concurrency_limit():
    turn = turns.Turn(lane := turns.Lane("clients", 1))
    await turn.begin()

    async def view():
        await asyncio.sleep(0)
        turn.end()

    await turn.around_view(view)
    assert (lane.inward.locked(), lane.outward.locked()) == (False, False)


@pytest.mark.parametrize(
    ("address", "forwarded", "expected"),
    [
        ("192.0.2.1", None, "192.0.2.1"),
        ("127.0.0.1", None, "127.0.0.1"),
        # nginx on this machine, which appends the address that it saw to the header.
        ("127.0.0.1", "192.0.2.7", "192.0.2.7"),
        ("::1", "invented, 2001:db8::7", "2001:db8::7"),
        # A remote client can forge the header, so it is ignored.
        ("192.0.2.1", "192.0.2.7", "192.0.2.1"),
    ],
)
def test_admin_trusts_x_forwarded_for_only_from_local_proxy(
    address: str, forwarded: str | None, expected: str
) -> None:
    headers = {} if forwarded is None else {"x-forwarded-for": forwarded}
    asked = scope("POST", LOGIN, headers=headers, client=(address, 50_000))
    request = AdminRequest(asked, BytesIO())
    assert request.META["REMOTE_ADDR"] == expected
