"""A node with `GOSSIP_HTTP_ACCESS=api` keeps other programs from its port on `::1`."""

import errno
import socket
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from gossip.conf.loading import load
from gossip.host import localhost
from gossip.host.launch import Role
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import Launch, NodeProcess

INTERFACES = Path("/proc/net/if_inet6")
pytestmark = [
    pytest.mark.quick,
    pytest.mark.skipif(
        not INTERFACES.exists() or f"{1:032}" not in INTERFACES.read_text(),
        reason="NOT TESTED: needs Linux with ::1",
    ),
]


API = {"GOSSIP_HTTP_ACCESS": "api"}


@pytest.fixture
def reserve(tmp_path):
    port = free_port()

    def reserve(role=Role.SERVER, **environ):
        with capture_logs() as logs:
            localhost.reserve(load({"PORT": str(port)} | API | environ, tmp_path), role)
        return [record["event"] for record in logs]

    reserve.port = port
    yield reserve
    if held := localhost._bind(port):
        held.close()
    localhost._bind.cache_clear()


def is_free(port):
    try:
        socket.create_server(("::1", port), family=socket.AF_INET6).close()
    except OSError as error:
        if error.errno != errno.EADDRINUSE:
            raise
        return False
    return True


@pytest.mark.parametrize(
    "launch", [Launch.RUNGOSSIP, pytest.param(Launch.DAPHNE, marks=pytest.mark.slow)]
)
def test_real_node_holds_port_without_listening(tmp_path, launch):
    with NodeProcess(free_port(), tmp_path / "node", settings=API, launch=launch) as node:
        assert not is_free(node.port)
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(("::1", node.port))
    assert is_free(node.port)


@pytest.mark.parametrize(
    ("role", "environ"),
    [
        (Role.SERVER, {"GOSSIP_HTTP_ACCESS": "open"}),
        (Role.SERVER, {"HOST": "::"}),
        (Role.WORKER, {}),
        (Role.IN_SITE, {}),
    ],
)
def test_port_stays_free_if_server_may_need_it(reserve, role, environ):
    assert reserve(role, **environ) == []
    assert is_free(reserve.port)


def test_closed_connection_of_earlier_listener_does_not_prevent_binding(reserve):
    address = "::1", reserve.port
    server = socket.create_server(address, family=socket.AF_INET6)
    with server, socket.create_connection(address):
        server.accept()[0].close()
    assert reserve() == []
    assert not is_free(reserve.port)


def test_second_process_of_same_user_does_not_warn(reserve):
    with localhost._bind.__wrapped__(reserve.port):
        assert reserve(Role.SIBLING) == []
    assert not is_free(reserve.port)


@pytest.mark.parametrize(("user", "events"), [(54_321, ["localhost_taken"]), (0, [])])
def test_listener_of_other_user_causes_warning(reserve, monkeypatch, user, events):
    monkeypatch.setattr(localhost, "listener", lambda *_: user)
    with socket.create_server(("::1", reserve.port), family=socket.AF_INET6):
        assert reserve() == events


def test_machine_without_ipv6_causes_no_warning(reserve, monkeypatch):
    def refuse(*_):
        raise OSError(errno.EAFNOSUPPORT, "Address family not supported by protocol")

    monkeypatch.setattr(socket, "socket", refuse)
    assert reserve() == []
