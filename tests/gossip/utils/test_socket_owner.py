"""Tests the lookup of a socket's owner against the real kernel."""

import errno
import socket
import struct
from contextlib import contextmanager

import pytest

from gossip.utils.socket_owner import UNKNOWN, OtherEnd, can_identify_users, describe

pytestmark = pytest.mark.skipif(not can_identify_users(), reason="NOT TESTED: needs sock_diag")


@contextmanager
def connection(interface=b""):
    """Yield a client's socket, and the server's view of it."""
    with socket.create_server(("127.0.0.1", 0)) as server, socket.socket() as client:
        if interface:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, interface)
        # Without `bind`, the client could share its port with a connection of another test.
        client.bind(("127.0.0.1", 0))
        client.connect(server.getsockname())
        accepted, address = server.accept()
        with accepted:
            yield client, OtherEnd(address, accepted.getsockname())


@pytest.mark.parametrize("interface", [b"", b"lo"])
def test_own_user_is_trusted_until_connection_ends(interface):
    with connection(interface) as (client, end):
        assert end.stranger() is None
        client.close()
        assert end.stranger() is None


def test_closed_socket_has_no_owner():
    with connection() as (client, end):
        client.close()
        assert end.stranger() == UNKNOWN


def test_reset_connection_does_not_belong_to_next_listener_on_port():
    with connection() as (client, end):
        address = client.getsockname()
        client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        client.close()
        assert end.stranger() == UNKNOWN
        with socket.create_server(address):
            assert end.stranger() == UNKNOWN


@contextmanager
def failing_sockets(number):
    def fail(*args, **options):
        raise OSError(number, "no socket")

    can_identify_users.cache_clear()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(socket, "socket", fail)
        yield


def test_forbidden_lookup_trusts_every_user():
    try:
        with failing_sockets(errno.EAFNOSUPPORT):
            assert OtherEnd(("127.0.0.1", 1), ("127.0.0.1", 2)).stranger() is None
    finally:
        can_identify_users.cache_clear()


def test_lack_of_descriptors_does_not_turn_lookup_off():
    with failing_sockets(errno.EMFILE), pytest.raises(OSError, match="no socket"):
        can_identify_users()
    assert can_identify_users()


def test_lookup_works_if_firewall_blocks_connections_on_loopback(monkeypatch):
    def blocked(*_):
        raise TimeoutError

    monkeypatch.setattr(socket.socket, "connect", blocked)
    assert can_identify_users.__wrapped__()


def test_unknown_user_may_be_behind_port_redirect():
    # After a redirect, the client's socket has another destination than the server's address.
    with connection() as (client, _):
        redirected = OtherEnd(client.getsockname(), ("127.0.0.1", 1))
        assert "port redirect" in describe(redirected.stranger())
