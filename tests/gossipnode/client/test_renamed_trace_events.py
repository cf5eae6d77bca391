"""A write that was sent has an unknown effect, even if httpcore2 changes its trace events."""

import asyncio

import pytest
from httpcore2._trace import Trace

from gossipnode.client import AnswerLost, AsyncClient


@pytest.mark.parametrize("renamed", ["send_request_headers", "_"], ids=["one event", "all events"])
async def test_closing_client_after_sending_write_reports_unknown_effect(renamed, monkeypatch):
    original = Trace.atrace
    monkeypatch.setattr(
        Trace, "atrace", lambda self, name, info: original(self, name.replace(renamed, "x"), info)
    )
    accepted = asyncio.Queue()
    server = await asyncio.start_server(lambda *pair: accepted.put_nowait(pair), "127.0.0.1", 0)
    async with server:
        client = AsyncClient(f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}")
        write = asyncio.create_task(client.set("k", 1))
        reader, writer = await accepted.get()
        await reader.readuntil(b"\r\n\r\n")
        await client.close()
        [error] = await asyncio.gather(write, return_exceptions=True)
        writer.close()
    assert (type(error), error.effect) == (AnswerLost, "unknown")
