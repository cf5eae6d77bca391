"""The limit on watchers in a process other than the worker, and how their watches end."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from gossip.core.errors import Unavailable
from gossip.rpc import subscriptions
from gossip.rpc.protocol import WatchStarted
from gossip.rpc.subscriptions import RemoteWatches
from gossip.runtime.streams.watch import ChangeFilter, WatchEnded, WatchRefused
from tests.support.waiting import until

STARTED = WatchStarted("start", resumed=False)


class Client:
    """A fake `RpcClient` that answers each subscription with `answer`, unless that is None."""

    def __init__(self):
        self.answer = STARTED
        self.subscribed = []
        self.watches = RemoteWatches(self)

    async def subscribe(self, request, receive):
        self.subscribed.append(receive)
        if self.answer is not None:
            receive(self.answer)
        return lambda: self.subscribed.remove(receive)

    def watch(self, **interest):
        return self.watches.watch(ChangeFilter(**interest), None, asyncio.get_running_loop())


@pytest.fixture
def client(monkeypatch):
    monkeypatch.setattr("gossip.runtime.streams.watchers.WATCHERS", 2)
    return Client()


async def test_watcher_limit_is_unchanged_by_earlier_watches(client):
    for _ in range(3):
        (await client.watch()).close()
        await until(lambda: not client.subscribed)
    for _ in range(2):
        await client.watch()
    with pytest.raises(WatchRefused, match="its limit of 2 watchers"):
        await client.watch()
    assert client.watches.counts.watching == 2


async def test_unconfirmed_watches_count_towards_limit(client):
    client.answer = None
    starting = [asyncio.create_task(client.watch()) for _ in range(2)]
    await until(lambda: len(client.subscribed) == 2)
    client.answer = STARTED
    with pytest.raises(WatchRefused, match="its limit of 2 watchers"):
        await client.watch()
    for receive in client.subscribed:
        receive(STARTED)
    await asyncio.gather(*starting)


@pytest.mark.parametrize(("error", "refused"), [(WatchRefused, 1), (Unavailable, 0)])
async def test_worker_error_is_raised_and_counted_only_if_it_is_a_refusal(client, error, refused):
    client.answer = error("not now")
    with pytest.raises(error, match="not now"):
        await client.watch()
    assert client.watches.counts.refused == refused
    assert client.subscribed == []


async def test_unconfirmed_watch_raises_unavailable_after_timeout(client, monkeypatch):
    @asynccontextmanager
    async def expired(_seconds):
        async with asyncio.timeout(0):
            yield

    monkeypatch.setattr(subscriptions, "lag_tolerant_timeout", expired)
    client.answer = None
    with pytest.raises(Unavailable, match="the worker does not answer"):
        await client.watch()
    assert client.subscribed == []


async def test_silent_worker_ends_only_watches_of_application(client):
    public, internal = await client.watch(), await client.watch(internal=True)
    client.watches.end_silent()
    assert len(client.subscribed) == 1
    assert public.has_ended
    assert not internal.has_ended
    with pytest.raises(WatchEnded, match="the worker does not answer"):
        await public.batch()


async def test_watch_that_worker_ends_is_unsubscribed(client):
    await client.watch()
    client.subscribed[0](WatchEnded("stopping", "the node is stopping"))
    assert client.subscribed == []
    assert client.watches.counts.watching == 0


async def test_watch_that_ends_right_after_confirmation_is_not_counted(client):
    client.answer = None
    starting = asyncio.create_task(client.watch())
    await until(lambda: client.subscribed)
    [receive] = client.subscribed
    receive(STARTED)
    receive(Unavailable("the worker was lost"))
    assert (await starting).has_ended
    assert client.watches.counts.watching == 0


async def test_closing_unsubscribes_all_watches(client):
    await client.watch()
    await client.watch(internal=True)
    client.watches.close()
    assert client.subscribed == []
