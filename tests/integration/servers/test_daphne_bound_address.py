"""Tests that Daphne refuses to start if `HOST` hides a socket that other machines can reach."""

import socket
import sys

import pytest

from tests.support.child_process import BackgroundProcess, checkout_environment, run_command
from tests.support.network.network_namespace import in_own_network, skip_without_own_network
from tests.support.network.ports import free_port
from tests.support.nodes.cluster import with_key
from tests.support.nodes.node_process import NodeProcess

pytestmark = [pytest.mark.quick, pytest.mark.slow]

APPLICATION = "gossipnode.asgi:application"
REFUSAL = "listen on 0.0.0.0, which other machines may be able to reach, but HOST is 127.0.0.1"


def daphne(options, port, tmp_path):
    words = options.format(port=port, socket=tmp_path / "web.sock").split()
    return [sys.executable, "-m", "daphne", *words, APPLICATION]


@pytest.mark.full
@pytest.mark.parametrize(
    "options",
    [
        "-u {socket} -b 0.0.0.0 -p {port}",
        "-e tcp:{port}",
        "-p {port} -e tcp:port=0:interface=0.0.0.0",
        "--fd 0",
    ],
)
def test_daphne_refuses_public_socket_if_host_is_loopback(options, tmp_path):
    def run():
        # Only `--fd 0` uses this socket.
        with socket.create_server(("0.0.0.0", 3002)) as listener:
            return run_command(
                daphne(options, 3001, tmp_path),
                stdin=listener,
                env=NodeProcess(3001, tmp_path / "data").environment(),
                status=None,
            )

    # If the check fails, the open node must not be reachable from the real network.
    skip_without_own_network()
    ended = in_own_network(run)
    assert ended.returncode == 1
    assert REFUSAL in ended.stderr


@pytest.mark.parametrize(
    ("options", "host"),
    [
        ("-u {socket} -e tcp:{port}:interface=127.0.0.1", "localhost"),
        ("-u {socket} -p {port}", "0.0.0.0"),
    ],
)
def test_daphne_starts_if_host_hides_no_public_socket(options, host, tmp_path):
    port = free_port()
    command, env = daphne(options, port, tmp_path), checkout_environment(HOST=host, PORT=str(port))
    with BackgroundProcess(
        command, env=env | with_key(tmp_path), cwd=tmp_path, warm=True
    ) as process:
        process.wait_for("event=listening")
        assert process.stop() == 0
