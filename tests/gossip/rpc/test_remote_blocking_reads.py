"""Whether `RemoteNode.get_now` reads from the worker or from the database."""

from unittest.mock import AsyncMock, Mock

import pytest

from gossip.core.health import Mark
from gossip.core.replica.entries import Entry
from gossip.rpc.client import RpcClient
from gossip.rpc.remote import RemoteNode

CURRENT, STORED = Entry("k", 2, b"2"), Entry("k", 1, b"1")


@pytest.mark.parametrize(
    ("connected", "ready", "stale", "expected"),
    [
        pytest.param(True, True, None, CURRENT, id="ready"),
        pytest.param(True, True, Mark.BEHIND, CURRENT, id="ready but behind"),
        pytest.param(True, False, None, CURRENT, id="not ready but in sync"),
        pytest.param(True, False, Mark.BEHIND, STORED, id="catching up"),
        pytest.param(True, False, Mark.PROVISIONAL, STORED, id="provisional"),
        pytest.param(False, False, None, STORED, id="disconnected"),
    ],
)
async def test_blocking_read_uses_worker_unless_disconnected_or_in_initial_sync(
    monkeypatch, connected, ready, stale, expected
):
    monkeypatch.setattr(RpcClient, "connected", connected)
    monkeypatch.setattr(RemoteNode, "ready", ready)
    remote = RemoteNode(AsyncMock(), None)
    remote.client.stale = stale
    remote.in_other_thread = lambda: Mock(peek_many=lambda _: {"k": CURRENT})
    monkeypatch.setattr(remote.stored, "get_now", lambda _: [STORED])
    assert remote.get_now(["k"]) == [expected]
    await remote.close()
