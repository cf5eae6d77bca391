import pytest

from gossip.utils.loopback import is_loopback, is_loopback_address

ADDRESSES = ["127.0.0.1", "127.8.9.10", "::1", "::ffff:127.0.0.1"]
NAMES = ["localhost", "LocalHost", "[::1]"]
OTHERS = ["", "unix:", "0.0.0.0", "::", "192.0.2.7", "::ffff:192.0.2.7", "localhost.example", "[x"]


@pytest.mark.parametrize("host", ADDRESSES + NAMES)
def test_is_loopback_accepts_localhost_and_loopback_addresses(host: str) -> None:
    assert is_loopback(host)


@pytest.mark.parametrize("host", OTHERS)
def test_is_loopback_rejects_other_names_and_addresses(host: str) -> None:
    assert not is_loopback(host)
    assert not is_loopback_address(host)


def test_is_loopback_address_rejects_host_names() -> None:
    assert all(is_loopback_address(address) for address in ADDRESSES)
    assert not any(is_loopback_address(name) for name in NAMES)
