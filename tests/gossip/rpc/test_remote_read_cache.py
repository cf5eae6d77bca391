"""`RemoteNode` caches the entries that it reads over one connection to the worker."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

from gossip.rpc.remote import RemoteNode
from gossip.rpc.server import Address, RpcServer
from gossip.runtime.change_counters import CounterReader, Location
from tests.support.fakes.fake_hub import Listening
from tests.support.fakes.fake_node import FakeNode


async def test_entries_stay_cached_until_connection_closes(monkeypatch):
    # A process can't read its own change counters, so both sides of them are fakes.
    counters = SimpleNamespace(
        location=lambda: Location(1, 1, "name", 1),
        extend=lambda _: None,
        count=lambda _: 0,
        valid=True,
    )
    monkeypatch.setattr(CounterReader, "open", lambda *_: counters)
    server = RpcServer(Listening(), FakeNode(), "secret", counters=counters)
    address = Address(1, "127.0.0.1", await server.open("127.0.0.1"), "secret")
    remote = RemoteNode(AsyncMock(return_value=address), None)
    try:
        await remote.client.begin()
        await remote.write("a", b"1")
        entry = await remote.get("a")
        await remote.get("missing")
        assert remote.peek_many(["a", "missing"]) == {"a": entry}
    finally:
        await remote.close()
        await server.close()
    assert remote.peek_many(["a"]) is None
