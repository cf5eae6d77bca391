"""Tests for the addresses that a worker listens on and announces."""

import socket
from pathlib import Path

import pytest

from gossip.conf import load
from gossip.host.election.addresses import worker_hosts


class Debian(socket.socket):
    """A socket on a machine whose own host name, `one`, resolves to 127.0.1.1, as on Debian."""

    def connect(self, address) -> None:
        super().connect(("127.0.1.1" if address[0] == "one" else address[0], address[1]))


@pytest.mark.parametrize(
    ("redis", "variables", "hosts"),
    [
        ("unix:///r", {}, ("127.0.0.1", "127.0.0.1")),
        ("redis://127.0.0.1", {"GOSSIP_WORKER_PORT": "3100"}, ("127.0.0.1", "127.0.0.1")),
        ("redis://one", {}, ("127.0.0.1", "127.0.0.1")),
        ("redis://one", {"GOSSIP_WORKER_PORT": "3100"}, ("0.0.0.0", "one")),
        ("unix:///r", {"GOSSIP_WORKER_HOST": "127.0.0.2"}, ("127.0.0.2", "127.0.0.2")),
        ("unix:///r", {"GOSSIP_WORKER_HOST": "one"}, ("0.0.0.0", "one")),
    ],
)
def test_worker_announces_address_reachable_by_web_processes(
    redis: str, variables: dict[str, str], hosts: tuple[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("gossip.host.election.addresses.socket", Debian)
    assert worker_hosts(load({"GOSSIP_REDIS_URL": redis} | variables, Path())) == hosts
