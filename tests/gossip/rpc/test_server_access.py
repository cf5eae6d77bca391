"""The RPC server rejects the wrong clients, and serves nothing after a takeover."""

import asyncio
import errno
from contextlib import AsyncExitStack
from types import SimpleNamespace

import pytest
from structlog.testing import capture_logs
from websockets.asyncio.client import connect, unix_connect
from websockets.exceptions import InvalidStatus

from gossip.core.errors import ConfigurationError, Unavailable
from gossip.rpc import protocol
from gossip.rpc.protocol import Worker
from gossip.rpc.server import RpcServer
from gossip.rpc.shared_streams import Receiver
from gossip.runtime.scans import Scan
from gossip.runtime.streams.watch import ChangeFilter
from gossip.runtime.tasks import Tasks
from gossip.utils.unix_sockets import connected_socket
from tests.support.fakes.fake_hub import Listening
from tests.support.fakes.fake_node import FakeNode
from tests.support.waiting import DEADLINE, until

SECRET = "Bearer secret"


class Served:
    """An RPC server with a secret. Set `taken_over` to make its ownership check fail."""

    def __init__(self, stack):
        self.stack = stack
        self.hub, self.node = Listening(), FakeNode()
        self.taken_over = False
        counters = SimpleNamespace(extend=lambda _: None)
        self.server = RpcServer(self.hub, self.node, "secret", check=self.check, counters=counters)
        stack.push_async_callback(self.server.close)
        self.socket = self.port = None

    async def check(self):
        if self.taken_over:
            raise Unavailable("another worker has taken over")

    async def connect(self, path, authorization=SECRET):
        options = {"additional_headers": {"Authorization": authorization} if authorization else {}}
        if self.socket:
            sock = connected_socket(self.socket)
            opening = unix_connect(uri=f"ws://node{path}", sock=sock, **options)
        else:
            opening = connect(f"ws://127.0.0.1:{self.port}{path}", proxy=None, **options)
        return await self.stack.enter_async_context(opening)


@pytest.fixture
async def tcp():
    async with AsyncExitStack() as stack:
        served = Served(stack)
        served.port = await served.server.open("127.0.0.1")
        yield served


@pytest.fixture
async def unix(tmp_path):
    async with AsyncExitStack() as stack:
        served = Served(stack)
        served.socket = str(tmp_path / "node.sock")
        await served.server.open_socket(served.socket)
        yield served


async def call(connection, method, *arguments):
    await connection.send(protocol.encode([protocol.call(1, method, arguments)]))
    [response] = protocol.decode_responses(await asyncio.wait_for(connection.recv(), DEADLINE))
    return response


async def assert_forbidden(served, path, authorization):
    with pytest.raises(InvalidStatus) as refusal:
        await served.connect(path, authorization)
    assert refusal.value.response.status_code == 403
    assert b"for processes of the node" in refusal.value.response.body
    assert served.hub.links == []


@pytest.mark.parametrize("path", [protocol.CALLS, protocol.LOCAL_PEER, "/unknown"])
@pytest.mark.parametrize("authorization", [None, "Bearer", "Bearer secre", "Bearer secrets"])
async def test_tcp_port_rejects_missing_or_wrong_secret(tcp, path, authorization):
    await assert_forbidden(tcp, path, authorization)


@pytest.mark.parametrize("path", [protocol.CALLS, protocol.LOCAL_PEER])
async def test_unix_socket_rejects_wrong_secret(unix, path):
    await assert_forbidden(unix, path, "Bearer other")


@pytest.mark.parametrize("authorization", [None, "Bearer", SECRET])
async def test_unix_socket_accepts_correct_secret_or_none(unix, authorization):
    response = await call(await unix.connect(protocol.CALLS, authorization), Worker.get, "k")
    assert response.fault is None


async def test_unknown_path_is_rejected_with_404(tcp):
    with pytest.raises(InvalidStatus) as refusal:
        await tcp.connect("/unknown")
    assert refusal.value.response.status_code == 404


async def test_replaced_worker_rejects_write(tcp):
    tcp.taken_over = True
    connection = await tcp.connect(protocol.CALLS)
    response = await call(connection, Worker.write, "k", b"1", None, None, None)
    assert response.fault.text == "another worker has taken over"
    assert (await call(connection, Worker.get, "k")).stale == protocol.WORKER
    assert await tcp.node.get("k") is None


async def test_replaced_worker_rejects_listing(tcp):
    tcp.taken_over = True
    response = await call(await tcp.connect(protocol.CALLS), Worker.steps, b"cursor", Scan(), 1)
    assert response.fault.text == "another worker has taken over"


async def test_replaced_worker_rejects_watch(tcp):
    tcp.taken_over = True
    results, tasks = asyncio.Queue(), Tasks()

    def result(response):
        raise protocol.to_exception(response.fault)

    receiver = Receiver(tcp.connect, result, tasks)
    receiver.subscribe(protocol.call(0, Worker.changes, (ChangeFilter(), None)), results.put_nowait)
    assert str(await asyncio.wait_for(results.get(), DEADLINE)) == "another worker has taken over"
    await tasks.stop()


async def test_process_and_standby_counts_follow_open_connections(tcp):
    calls = [await tcp.connect(protocol.CALLS) for _ in range(2)]
    await until(lambda: tcp.server.processes == 2)
    standby = await tcp.connect(protocol.STANDBY)
    await until(lambda: tcp.server.standbys == 1)
    assert tcp.server.processes == 1
    for connection in standby, *calls:
        await connection.close()
    await until(lambda: tcp.server.standbys == 0)
    await until(lambda: tcp.server.processes == 0)


async def test_draining_count_follows_open_connections(tcp):
    connection = await tcp.connect(protocol.DRAINING)
    await until(lambda: tcp.server.draining == 1)
    await connection.close()
    await until(lambda: tcp.server.draining == 0)


async def test_malformed_request_is_logged(tcp):
    with capture_logs() as logs:
        connection = await tcp.connect(protocol.CALLS)
        await connection.send(b"\xc1")
        await asyncio.wait_for(connection.wait_closed(), DEADLINE)
    assert [line["event"] for line in logs] == ["relay_broken"]


async def test_port_in_use_is_logged(tcp):
    second = Served(tcp.stack)
    with capture_logs() as logs:
        assert await second.server.open("127.0.0.1", tcp.port) != tcp.port
    assert [line["event"] for line in logs] == ["worker_port_taken"]


async def test_unusable_host_raises_configuration_error(monkeypatch):
    async def refuse(*_, **__):
        raise OSError(errno.EADDRNOTAVAIL, "Cannot assign requested address")

    monkeypatch.setattr("gossip.rpc.server.serve", refuse)
    with pytest.raises(ConfigurationError, match=r"Cannot assign.*GOSSIP_WORKER_HOST"):
        await RpcServer(Listening(), FakeNode()).open("127.0.0.1")
