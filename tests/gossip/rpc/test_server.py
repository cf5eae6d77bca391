"""The socket in the data directory of a node, and the closing of its server."""

import asyncio
import gc
import os
import socket
import sys
from contextlib import ExitStack
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest
from structlog.testing import capture_logs

from gossip.core.errors import Unavailable
from gossip.rpc.client import RpcClient
from gossip.rpc.protocol import Worker
from gossip.rpc.server import SOCKET, Address, RpcServer, serve_locally
from gossip.utils.unix_sockets import connected_socket
from tests.support.fakes.fake_hub import Listening
from tests.support.fakes.fake_node import FakeNode
from tests.support.waiting import until


async def test_failure_to_create_unix_socket_is_logged_but_not_fatal(
    tmp_path: Path,
) -> None:
    (tmp_path / SOCKET).mkdir()
    with capture_logs() as logs:
        async with serve_locally(RpcServer(Listening(), FakeNode()), tmp_path):
            pass
    assert [each["event"] for each in logs] == ["no_socket"]


async def test_replaced_worker_does_not_remove_socket_of_new_worker(
    tmp_path: Path,
) -> None:
    former = serve_locally(RpcServer(Listening(), FakeNode()), tmp_path)
    await former.__aenter__()
    async with serve_locally(RpcServer(Listening(), FakeNode()), tmp_path):
        await former.__aexit__(None, None, None)
        assert (tmp_path / SOCKET).is_socket()
    assert not (tmp_path / SOCKET).exists()


@pytest.fixture
def permissive_umask():
    previous = os.umask(0)
    yield
    os.umask(previous)


async def test_socket_refuses_connections_until_it_is_private(
    tmp_path, monkeypatch, permissive_umask
):
    chmod, checked = Path.chmod, []

    def connect_and_chmod(path, mode):
        with pytest.raises(ConnectionRefusedError):
            connected_socket(str(path)).close()
        checked.append(path)
        chmod(path, mode)

    monkeypatch.setattr(Path, "chmod", connect_and_chmod)
    async with serve_locally(RpcServer(Listening(), FakeNode()), tmp_path):
        assert checked == [tmp_path / SOCKET]
        assert (tmp_path / SOCKET).stat().st_mode & 0o777 == 0o600


@pytest.mark.parametrize(("umask", "is_served"), [(0o002, False), (0o022, True)])
async def test_socket_is_served_after_failed_chmod_only_if_it_is_private(
    tmp_path, monkeypatch, permissive_umask, umask, is_served
):
    def refuse(path, mode):
        raise PermissionError("Operation not permitted")

    os.umask(umask)
    monkeypatch.setattr(Path, "chmod", refuse)
    with capture_logs() as logs:
        async with serve_locally(RpcServer(Listening(), FakeNode()), tmp_path):
            assert (tmp_path / SOCKET).exists() == is_served
    assert [each["event"] for each in logs] == ([] if is_served else ["no_socket"])


@pytest.mark.parametrize("iterations", range(5))
def test_connection_that_arrives_while_server_closes_does_not_outlive_it(
    iterations, monkeypatch, recwarn
):
    async def connect_and_close():
        server = RpcServer(Listening(), FakeNode())
        address = "127.0.0.1", await server.open("127.0.0.1")
        for _ in range(2):
            clients.enter_context(socket.create_connection(address))
        for _ in range(iterations):
            await asyncio.sleep(0)
        await server.close()

    gc.collect()
    recwarn.clear()
    tracebacks = []
    monkeypatch.setattr(sys, "unraisablehook", lambda it: tracebacks.append(repr(it.exc_value)))
    with ExitStack() as clients:
        asyncio.run(connect_and_close())
        gc.collect()
    assert tracebacks == []
    assert [str(warning.message) for warning in recwarn] == []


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
