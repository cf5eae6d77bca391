"""Tests that Daphne refuses to start if `HOST` hides a socket that other machines can reach."""

import socket
import subprocess
import sys

import pytest

from tests.support.ports import free_port
from tests.support.process import ROOT, NodeProcess
from tests.support.serving import running

APPLICATION = "gossipnode.asgi:application"
REFUSAL = "listen on 0.0.0.0, which other machines may be able to reach, but HOST is 127.0.0.1"


def daphne(options, host, tmp_path):
    port = free_port()
    words = options.format(port=port, socket=tmp_path / "web.sock").split()
    variables = {"HOST": host, "PORT": str(port)}
    command = [sys.executable, "-m", "daphne", *words, APPLICATION]
    return running(command, variables, tmp_path, warm=True)


@pytest.mark.parametrize(
    "options",
    [
        "-u {socket} -b 0.0.0.0 -p {port}",
        "-e tcp:{port}",
        "-p {port} -e tcp:port=0:interface=0.0.0.0",
    ],
)
def test_daphne_refuses_public_socket_if_host_is_loopback(options, tmp_path):
    with daphne(options, "127.0.0.1", tmp_path) as process:
        assert process.ended() == 1
    assert REFUSAL in process.text


def test_daphne_refuses_public_file_descriptor_if_host_is_loopback(tmp_path):
    with socket.create_server(("0.0.0.0", 0)) as listener:
        node = NodeProcess(listener.getsockname()[1], tmp_path / "data")
        ended = subprocess.run(
            [sys.executable, "-m", "daphne", "--fd", "0", APPLICATION],
            stdin=listener,
            cwd=ROOT,
            env=node.environment(),
            capture_output=True,
            text=True,
            timeout=60,
            check=False,
        )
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
    with daphne(options, host, tmp_path) as process:
        process.wait_for("event=listening")
        assert process.stop() == 0
