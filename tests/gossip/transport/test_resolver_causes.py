"""Tests the error messages that operators see for failed connection attempts."""

import socket

import pytest

from gossip.transport.resolver import cause


@pytest.mark.parametrize(
    ("error", "said"),
    [
        (ConnectionRefusedError(111, "Connect call failed ('192.0.2.1', 1)"), "connection refused"),
        (OSError(101, "Connect call failed ('2001:db8::1', 1, 0, 0)"), "network is unreachable"),
        (
            # A name has an IPv6 address, but this machine has no IPv6.
            OSError(
                "Multiple exceptions: [Errno 101] Connect call failed ('2001:db8::1', 1, 0, 0),"
                " [Errno 111] Connect call failed ('192.0.2.1', 1)"
            ),
            "connection refused",
        ),
        (
            OSError("Multiple exceptions: [Errno 113] a, [Errno 111] b"),
            "connection refused; no route to host",
        ),
        (
            socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution"),
            "temporary failure in name resolution",
        ),
        (ConnectionError("HTTP 302 to [Errno 99999999999]"), "HTTP 302 to [Errno 99999999999]"),
        (ConnectionResetError(), "the other end broke off the connection"),
        (ConnectionError("said \x1b[31m" + "x" * 1_000), "said ?[31m" + "x" * 190),
    ],
)
def test_connection_error_text_is_short_without_addresses_or_control_characters(
    error: Exception, said: str
) -> None:
    assert cause(error) == said
