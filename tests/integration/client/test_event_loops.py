"""One `AsyncClient` that is used from several event loops."""

import asyncio
import gc
import threading
from pathlib import Path

import pytest
from asgiref.sync import async_to_sync

from gossipnode.client import AsyncClient, BadRequest
from tests.support.nodes.shared_node import url
from tests.support.waiting import DEADLINE, until

pytestmark = pytest.mark.quick


def open_descriptors():
    # Collect garbage first, so that a socket that wasn't closed causes a `ResourceWarning`.
    gc.collect()
    return len(list(Path("/dev/fd").iterdir()))


def with_asyncio(function, *arguments):
    return asyncio.run(function(*arguments))


def with_asgiref(function, *arguments):
    return async_to_sync(function)(*arguments)


@pytest.mark.slow
@pytest.mark.parametrize("run", [with_asyncio, with_asgiref])
def test_client_works_in_successive_loops_and_closes_sockets(node, run):
    client, before = AsyncClient(url(node)), open_descriptors()
    for number in range(20):
        assert run(client.set, "loops", number) == run(client.get, "loops")
    assert open_descriptors() <= before
    run(client.close)
    with pytest.raises(BadRequest, match="closed"):
        run(client.get, "loops")


@pytest.mark.slow
def test_limit_on_concurrent_requests_works_in_each_loop(node):
    client = AsyncClient(url(node))

    async def read_many():
        return await asyncio.gather(*(client.get("missing") for _ in range(40)))

    assert asyncio.run(read_many()) == asyncio.run(read_many()) == [None] * 40


def test_close_ends_watch_in_loop_of_another_thread(node):
    client, synced, ended = AsyncClient(url(node)), threading.Event(), threading.Event()

    async def watch():
        async for _ in client.watch("nothing/", on_synced=synced.set):
            pass
        ended.set()

    thread = threading.Thread(target=lambda: asyncio.run(watch()), daemon=True)
    thread.start()
    assert synced.wait(DEADLINE)
    asyncio.run(client.close())
    assert ended.wait(DEADLINE)
    thread.join()


def test_close_reaches_loop_that_is_not_running(node):
    client, before = AsyncClient(url(node)), open_descriptors()
    with asyncio.Runner() as paused:
        paused.run(client.get("missing"))
        asyncio.run(client.close())
    assert open_descriptors() <= before


@pytest.mark.slow
async def test_client_that_is_dropped_closes_sockets(node):
    before = open_descriptors()
    await AsyncClient(url(node)).get("missing")
    await until(lambda: open_descriptors() <= before)
    assert open_descriptors() <= before


def test_client_that_is_dropped_as_loop_ends_closes_sockets(node):
    before = open_descriptors()
    assert asyncio.run(AsyncClient(url(node)).get("missing")) is None
    assert open_descriptors() <= before


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore::ResourceWarning")
def test_loops_closed_without_shutdown_do_not_keep_sockets(node):
    client, before = AsyncClient(url(node)), open_descriptors()
    for _ in range(10):
        loop = asyncio.new_event_loop()
        assert loop.run_until_complete(client.get("missing")) is None
        loop.close()
    asyncio.run(client.get("missing"))
    assert open_descriptors() <= before
