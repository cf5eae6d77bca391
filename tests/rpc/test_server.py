"""The socket in the data directory of a node."""

from pathlib import Path

from structlog.testing import capture_logs

from gossip.rpc.server import SOCKET, RpcServer, serve_locally
from tests.support.fake_port import FakePort
from tests.support.hub import Listening


async def test_a_socket_that_cannot_be_made_or_removed_does_not_stop_the_node(
    tmp_path: Path,
) -> None:
    (tmp_path / SOCKET).mkdir()
    with capture_logs() as logs:
        async with serve_locally(RpcServer(Listening(), FakePort()), tmp_path):
            pass
    assert [each["event"] for each in logs] == ["no_socket"]


async def test_a_worker_that_was_replaced_leaves_the_socket_of_its_successor(
    tmp_path: Path,
) -> None:
    former = serve_locally(RpcServer(Listening(), FakePort()), tmp_path)
    await former.__aenter__()
    async with serve_locally(RpcServer(Listening(), FakePort()), tmp_path):
        await former.__aexit__(None, None, None)
        assert (tmp_path / SOCKET).is_socket()
    assert not (tmp_path / SOCKET).exists()
