"""Tests that an `EventSource` is told to retry. After a 503, it would never reconnect."""

import asyncio
from pathlib import Path

import pytest

from gossip.api.handler import ApiHandler
from gossip.host.entry.application import NodeApplication
from gossip.utils.asgi import Message, Scope
from tests.gossip.api.event_clients import parse
from tests.support.fakes.api_fixtures import Configure
from tests.support.fakes.asgi import Answer, ask, scope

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
