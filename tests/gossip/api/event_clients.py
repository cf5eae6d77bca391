"""Clients that read the event stream of a node in this process."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from gossip.api.events import stream
from gossip.api.handler import ApiHandler
from gossip.services import ChangeKind
from gossipnode.client.sse import COMMENT, EventReader, ServerSentEvent
from tests.support.fakes.asgi import scope
from tests.support.waiting import DEADLINE, until

ALL = frozenset(ChangeKind)


def parse(text: bytes) -> list[ServerSentEvent]:
    """Parse a stream with the Python client's reader, and return its events without comments."""
    return [event for event in EventReader().read(text) if event.kind != COMMENT]


class Browser:
    """A fake ASGI client that keeps one request open and records the response."""

    def __init__(self) -> None:
        self.status = 0
        self.headers: dict[str, str] = {}
        self.body = b""
        self.ended = False
        self.leaves = asyncio.Event()

    @property
    def events(self) -> list[ServerSentEvent]:
        return parse(self.body)

    async def receive(self) -> dict[str, Any]:
        if not self.headers and not self.status and not self.leaves.is_set():
            return {"type": "http.request", "body": b"", "more_body": False}
        await self.leaves.wait()
        return {"type": "http.disconnect"}

    async def send(self, message: Any) -> None:
        if message["type"] == "http.response.start":
            self.status = message["status"]
            self.headers = {k.decode().lower(): v.decode() for k, v in message["headers"]}
        else:
            self.body += message.get("body", b"")
            self.ended = not message.get("more_body", False)


@asynccontextmanager
async def browsing(
    query: bytes = b"", last_id: str | None = None, *, path: bytes = b"/gossip/events"
) -> AsyncIterator[Browser]:
    """Open an event stream for the duration of the `async with` block, and then disconnect."""
    browser = Browser()
    headers = {} if last_id is None else {"last-event-id": last_id}
    request = scope("GET", path, query=query, headers=headers)
    task = asyncio.create_task(ApiHandler()(request, browser.receive, browser.send))
    try:
        await until(lambda: browser.body or task.done())
        yield browser
    finally:
        browser.leaves.set()
        async with asyncio.timeout(DEADLINE):
            await task


async def heard(browser: Browser, count: int) -> list[ServerSentEvent]:
    """Wait for `count` events after the initial `hello` event, and return them."""
    await until(lambda: browser.body.count(b"\n\n") > count)
    return browser.events[1:]


class Follower:
    """A client that builds a dict from an event stream, reading one piece for each `step` call."""

    def __init__(self, pieces: AsyncIterator[bytes]) -> None:
        self._pieces = pieces
        self._reader = EventReader()
        self.events: list[ServerSentEvent] = []
        self.values: dict[str, Any] = {}
        self.last = ""

    async def step(self) -> None:
        for event in self._reader.read(await anext(self._pieces)):
            self.events.append(event)
            self.last = event.kind
            if event.kind == "data_set":
                self.values[event.data["key"]] = event.data["value"]
            elif event.kind == "data_deleted":
                self.values.pop(event.data["key"], None)

    async def finish(self) -> ServerSentEvent:
        while self.last not in {"synced", "end"}:
            await self.step()
        return self.events[-1]


def following(after: str | None = None, **options: Any) -> Follower:
    return Follower(stream(ALL, options.pop("prefix", ""), after, current=True, **options))
