"""Tests for `Lazy`, which loads an ASGI application on its first request."""

import asyncio
import threading

import pytest

from gossip.host.asgi_wrappers import Lazy
from gossip.utils.asgi import Application, Receive, Scope, Send
from tests.support.fakes.asgi import ask, scope
from tests.support.waiting import DEADLINE


async def loaded(_: Scope, __: Receive, send: Send) -> None:
    await send({"type": "http.response.start", "status": 200, "headers": []})
    await send({"type": "http.response.body", "body": b"loaded"})


async def test_concurrent_requests_load_application_once() -> None:
    loads = 0
    go = threading.Event()

    def load() -> Application:
        nonlocal loads
        loads += 1
        assert go.wait(DEADLINE)
        return loaded

    late = Lazy(load)
    assert loads == 0
    first, second = (asyncio.create_task(ask(late, scope("GET", b"/"))) for _ in range(2))
    await asyncio.sleep(0)
    go.set()
    assert [(await first).body, (await second).body] == [b"loaded", b"loaded"]
    assert (await ask(late, scope("GET", b"/"))).body == b"loaded"
    assert loads == 1


async def test_cancelled_request_does_not_cancel_loading_for_other_requests() -> None:
    go = threading.Event()

    def load() -> Application:
        assert go.wait(DEADLINE)
        return loaded

    late = Lazy(load)
    leaving, staying = (asyncio.create_task(ask(late, scope("GET", b"/"))) for _ in range(2))
    await asyncio.sleep(0)
    leaving.cancel()
    go.set()
    assert (await staying).body == b"loaded"
    with pytest.raises(asyncio.CancelledError):
        await leaving


async def test_failed_load_is_retried_on_next_request() -> None:
    outcomes = [OSError("no room"), None]

    def load() -> Application:
        if (error := outcomes.pop(0)) is not None:
            raise error
        return loaded

    late = Lazy(load)
    with pytest.raises(OSError, match="no room"):
        await ask(late, scope("GET", b"/"))
    assert (await ask(late, scope("GET", b"/"))).body == b"loaded"
