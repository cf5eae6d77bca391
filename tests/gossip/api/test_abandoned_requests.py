"""A queued request is dropped when its client disconnects, so that it can't undo a later write."""

import asyncio
import json
import threading

import pytest
from django.core.handlers.asgi import ASGIHandler

from gossip.api import throttling
from gossip.api.handler import MAX_UPLOAD_BYTES, ApiHandler
from gossip.project.routers import long_path
from tests.support.fakes.asgi import ask, scope
from tests.support.waiting import DEADLINE, until

JSON = {"content-type": "application/json"}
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
