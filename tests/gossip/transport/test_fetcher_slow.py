"""Tests large downloads over a slow network."""

import asyncio

from gossip.core.machine.effects import Fetch
from gossip.transport.fetcher import LARGE_AT_ONCE, LARGE_BYTES, MIN_RATE, HttpFetcher
from gossip.transport.resolver import Resolver
from tests.support.fakes.loop_clock import advance_clock
from tests.support.servers.raw_http_server import answer, sized
from tests.support.waiting import until


async def test_fetch_timeout_grows_with_bytes_received(monkeypatch) -> None:
    # At this rate, the first part extends the timeout of 500 seconds by 1,000 seconds.
    monkeypatch.setattr("gossip.transport.fetcher.MIN_RATE", 1)
    part = b"x" * 1_000
    head = answer(b"", f"Content-Length: {2 * len(part)}")

    async def let_fetcher_run() -> None:
        # Count iterations of the event loop, because a pause could use up a single long sleep.
        for _ in range(20):
            await asyncio.sleep(0.001)

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(head + part)
        await let_fetcher_run()
        advance_clock(600)
        await let_fetcher_run()
        writer.write(part)
        await writer.drain()
        writer.close()

    server = await asyncio.start_server(serve, "127.0.0.1", 0)
    async with server:
        port = server.sockets[0].getsockname()[1]
        fetch = Fetch(f"http://127.0.0.1:{port}/gossip/state", True, 10 * MIN_RATE)
        assert await HttpFetcher(Resolver(), timeout=500)(fetch) == 2 * part


async def test_stalled_large_downloads_do_not_block_small_fetch() -> None:
    go_on, size = asyncio.Event(), LARGE_BYTES + 2 * MIN_RATE
    arrived = 0

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        nonlocal arrived
        request = await reader.readuntil(b"\r\n\r\n")
        if b"small" in request:
            writer.write(sized(b"{}"))
        else:
            writer.write(answer(b"x" * (LARGE_BYTES + 1), f"Content-Length: {size}"))
            arrived += 1
            await go_on.wait()
            writer.write(b"x" * (size - LARGE_BYTES - 1))
        await writer.drain()
        writer.close()

    server = await asyncio.start_server(serve, "127.0.0.1", 0)
    async with server:
        url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        fetcher = HttpFetcher(Resolver(), timeout=5)
        large = [
            asyncio.create_task(fetcher(Fetch(f"{url}/large", True, size)))
            for _ in range(LARGE_AT_ONCE + 1)
        ]
        await until(lambda: arrived == len(large))
        assert await fetcher(Fetch(f"{url}/small", True, size)) == b"{}"
        go_on.set()
        assert [len(body) for body in await asyncio.gather(*large)] == [size] * len(large)
