"""What an `RpcServer` does with unfinished calls when it closes."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from gossip.core.errors import Unavailable
from gossip.rpc.client import RpcClient
from gossip.rpc.protocol import Worker
from gossip.rpc.server import Address, RpcServer
from tests.support.fakes.fake_hub import Listening
from tests.support.fakes.fake_node import FakeNode
from tests.support.waiting import until


async def test_close_cancels_call_that_outlasts_timeout(monkeypatch):
    monkeypatch.setattr("gossip.rpc.server.STOP_TIMEOUT", 0.001)
    node, result = FakeNode(), asyncio.Future()
    node.absent = Mock(return_value=result)
    server = RpcServer(Listening(), node, "secret")
    address = Address(1, "127.0.0.1", await server.open("127.0.0.1"), "secret")
    client = RpcClient(AsyncMock(return_value=address))
    try:
        await client.begin()
        call = asyncio.create_task(client.call(Worker.absent))
        await until(lambda: node.absent.called)
        await server.close()
        assert result.cancelled()
        with pytest.raises(Unavailable):
            await call
    finally:
        await client.close()
