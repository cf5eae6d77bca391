"""The socket in the data directory of a node."""

from pathlib import Path

from structlog.testing import capture_logs

from gossip.rpc.server import SOCKET, RpcServer, serve_locally
from tests.support.fake_port import FakePort
from tests.support.hub import Listening


async def test_failure_to_create_unix_socket_is_logged_but_not_fatal(
    tmp_path: Path,
) -> None:
    (tmp_path / SOCKET).mkdir()
    with capture_logs() as logs:
        async with serve_locally(RpcServer(Listening(), FakePort()), tmp_path):
            pass
    assert [each["event"] for each in logs] == ["no_socket"]


async def test_replaced_worker_does_not_remove_socket_of_new_worker(
    tmp_path: Path,
) -> None:
    former = serve_locally(RpcServer(Listening(), FakePort()), tmp_path)
    await former.__aenter__()
    async with serve_locally(RpcServer(Listening(), FakePort()), tmp_path):
        await former.__aexit__(None, None, None)
        assert (tmp_path / SOCKET).is_socket()
    assert not (tmp_path / SOCKET).exists()
