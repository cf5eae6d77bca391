"""The startup warning about a `HOST` that peers or local clients can't connect to."""

import socket
from queue import Queue

import pytest

from gossip.conf.loading import load
from gossip.conf.mistakes import host_warning
from gossip.host.launch import Role
from gossip.host.status_messages import announce_start
from tests.support.waiting import DEADLINE, eventually

REMOTE = {"GOSSIP_BOOTSTRAP_PEERS": "ws://node2.example:3001/ws"}
LOCAL = {"GOSSIP_HTTP_ACCESS": "local"}


@pytest.mark.parametrize(
    ("environ", "address", "warning"),
    [
        (REMOTE, "127.0.1.1", "resolves to the loopback address 127.0.1.1"),
        (LOCAL, "192.0.2.1", "clients must connect to localhost"),
    ],
)
def test_unusable_host_is_logged_without_delaying_start(
    tmp_path, monkeypatch, caplog, environ, address, warning
):
    answers = Queue()
    monkeypatch.setattr(socket, "gethostbyname", lambda _: answers.get(timeout=DEADLINE))
    announce_start(load({"HOST": "node1.example", **environ}, tmp_path), Role.SERVER)
    answers.put(address)
    eventually(lambda: any(warning in str(vars(record)) for record in caplog.records))


@pytest.mark.parametrize(
    ("host", "address", "environ"),
    [
        ("localhost", "127.0.0.1", REMOTE | LOCAL),
        ("0.0.0.0", "0.0.0.0", REMOTE | LOCAL),
        ("::", "::", REMOTE | LOCAL),
        ("node1.example", "192.0.2.1", REMOTE),
        ("node2.example", "127.0.1.1", REMOTE),
        ("laptop", "127.0.1.1", {"GOSSIP_BOOTSTRAP_PEERS": "ws://localhost:3002/ws"}),
    ],
)
def test_usable_host_causes_no_warning(tmp_path, host, address, environ):
    assert host_warning(load({"HOST": host, **environ}, tmp_path), address) is None
