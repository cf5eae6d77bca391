"""An iterator of `AsyncClient` raises an error when it is read after a cancelled wait."""

import asyncio
import inspect
from collections.abc import AsyncGenerator
from contextlib import aclosing

import httpx2
import pytest

from gossipnode.client import AsyncClient, BadRequest
from tests.support.nodes.shared_node import url

pytestmark = pytest.mark.quick


@pytest.mark.slow
@pytest.mark.parametrize("method", ["watch", "watch_members"])
async def test_read_after_timeout_raises_until_watch_is_closed(node, method):
    async with AsyncClient(url(node)) as client:
        async with aclosing(getattr(client, method)()) as watch:
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(anext(watch), 0.1)
            for _ in range(2):
                with pytest.raises(BadRequest, match="cancelled"):
                    await anext(watch)
        assert [change async for change in watch] == []


@pytest.mark.parametrize("method", ["entries", "export"])
async def test_listing_read_after_timeout_raises_instead_of_ending_early(node, method):
    async with AsyncClient(url(node)) as client:
        items = getattr(client, method)()
        with node.paused(), pytest.raises(TimeoutError):
            await asyncio.wait_for(anext(items), 0.1)
        with pytest.raises(BadRequest, match="cancelled"):
            await anext(items)


@pytest.mark.parametrize("method", ["listen", "ask"])
async def test_read_after_timeout_raises_until_message_stream_is_closed(node, method):
    async with AsyncClient(url(node)) as client:
        opening = client.listen("quiet") if method == "listen" else client.ask("q", 1, wait=30)
        async with await opening as stream:
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(anext(stream), 0.1)
            for _ in range(2):
                with pytest.raises(BadRequest, match="cancelled"):
                    await anext(stream)
        assert [message async for message in stream] == []


async def test_watch_supports_async_generator_methods(node):
    async with AsyncClient(url(node)) as client:
        await client.set("generator/key", 1)
        watch = client.watch("generator/", current=True)
        assert isinstance(watch, AsyncGenerator)
        assert aiter(watch) is watch
        assert (await asyncio.create_task(watch.asend(None))).data == 1
        with pytest.raises(LookupError):
            await watch.athrow(LookupError())
        assert await anext(watch, "ended") == "ended"
        await watch.aclose()


@pytest.mark.parametrize("method", ["watch", "watch_members", "entries", "export"])
async def test_inspect_recognizes_iterator_as_async_generator(node, method):
    async with AsyncClient(url(node)) as client:
        items = getattr(client, method)()
        assert inspect.isasyncgen(items)
        await items.aclose()


async def test_httpx_refuses_to_send_consumed_export_again(node):
    async with AsyncClient(url(node)) as client:
        request = httpx2.Request("PUT", url(node), content=client.export())
        assert [line async for line in request.stream]
        with pytest.raises(httpx2.StreamConsumed):
            await request.aread()
