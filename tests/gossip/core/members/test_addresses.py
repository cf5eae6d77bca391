"""Tests of the validation of URLs and IP addresses that a node may connect to."""

import pytest

from gossip.core.limits import Limits
from gossip.core.members.addresses import (
    api_url,
    forbidden,
    gossip_url,
    names_loopback,
    node_js_takes,
    place,
    without_final_dot,
)

LIMITS = Limits()


@pytest.mark.parametrize(
    "url",
    [
        *("ws://a/ws", "wss://a.example:443/ws", "ws://10.0.0.1:3001/ws", "ws://[::1]:3001/ws"),
        *("ws://a/prefix/ws", "WS://A/ws"),
    ],
)
def test_valid_gossip_url_is_returned_unchanged(url: str) -> None:
    assert gossip_url(url, LIMITS) == url


@pytest.mark.parametrize(
    "url",
    [
        *(None, 5, b"ws://a/ws", ["ws://a/ws"], "", "a", "/ws", "ws:", "ws://", "ws:///ws"),
        *("http://a/ws", "https://a/ws", "file:///ws", "wsx://a/ws", "ws//a/ws"),
        *("ws://a", "ws://a/", "ws://a/ws/", "ws://a/wss", "ws://a/xws", "ws://a/WS"),
        *("ws://u@a/ws", "ws://u:p@a/ws", "ws://@a/ws"),
        *("ws://a/ws?", "ws://a/ws?x=1", "ws://a/ws#", "ws://a?/ws", "ws://a#/ws"),
        *("ws://a:0/ws", "ws://a:65536/ws", "ws://a:-1/ws", "ws://a:x/ws", "ws://a:1:2/ws"),
        *("ws://a b/ws", " ws://a/ws", "ws://a/ws\n", "ws://a/\x00/ws", "ws://a/\x7f/ws"),
        *("ws://a\\@b/ws", 'ws://a"/ws', "ws://{a}/ws", "ws://ä.example/ws", "ws://a／ws"),
        *("ws://[::1/ws", "ws://[x]/ws"),
    ],
    ids=ascii,
)
def test_invalid_gossip_url_is_rejected(url: object) -> None:
    assert gossip_url(url, LIMITS) is None


def test_url_over_length_limit_is_rejected() -> None:
    longest = "ws://" + "a" * (LIMITS.text - 8) + "/ws"
    assert gossip_url(longest, LIMITS) == longest
    assert gossip_url("ws://a" + longest[5:], LIMITS) is None


@pytest.mark.parametrize(
    ("url", "accepted"),
    [
        ("http://a:3001", True),
        ("https://a/prefix", True),
        ("ws://a/ws", False),
        ("http://u@a", False),
        ("http://a?x", False),
        ("http://", False),
        (7, False),
    ],
)
def test_api_url_must_be_http_or_https(url: object, accepted: bool) -> None:
    assert api_url(url, LIMITS) == (url if accepted else None)


@pytest.mark.parametrize(
    ("address", "why"),
    [
        ("169.254.169.254", "link-local"),
        ("169.254.0.1", "link-local"),
        ("fe80::1", "link-local"),
        ("fe80::1%eth0", "link-local"),
        ("::ffff:169.254.169.254", "link-local"),
        ("2002:a9fe:a9fe::1", "link-local"),
        ("64:ff9b::169.254.0.1", "link-local"),
        ("64:ff9b::192.0.2.1", None),
        ("100.100.100.200", "metadata"),
        ("192.0.0.192", "metadata"),
        ("fd00:ec2::254", "metadata"),
        ("::ffff:100.100.100.200", "metadata"),
        ("0.0.0.0", "not-unicast"),
        ("::", "not-unicast"),
        ("::ffff:0.0.0.0", "not-unicast"),
        ("224.0.0.1", "not-unicast"),
        ("ff02::1", "not-unicast"),
        ("255.255.255.255", "not-unicast"),
        ("10.0.0.1", None),
        ("192.168.1.1", None),
        ("93.184.216.34", None),
        ("2001:db8::1", None),
        ("fd00::1", None),
    ],
)
@pytest.mark.parametrize("loopback_allowed", [True, False])
def test_link_local_metadata_and_multicast_addresses_are_always_forbidden(
    address: str, why: str | None, loopback_allowed: bool
) -> None:
    assert forbidden(address, loopback_allowed=loopback_allowed) == why


@pytest.mark.parametrize("address", ["127.0.0.1", "127.1.2.3", "::1", "::ffff:127.0.0.1"])
def test_loopback_address_is_forbidden_unless_allowed(address: str) -> None:
    assert forbidden(address, loopback_allowed=True) is None
    assert forbidden(address, loopback_allowed=False) == "loopback"


@pytest.mark.parametrize(
    ("host", "is_loopback"),
    [
        *(("localhost", True), ("LOCALHOST", True), ("a.localhost", True), ("127.0.0.1", True)),
        *(("127.9.9.9", True), ("[::1]", True)),
        *(("notlocalhost", False), ("localhost.example", False), ("10.0.0.1", False)),
    ],
)
def test_loopback_host_names_and_addresses_are_recognised(host: str, is_loopback: bool) -> None:
    assert names_loopback(f"ws://{host}:3001/ws") == is_loopback


@pytest.mark.parametrize(
    "url", ["ws://Node.example:80/ws", "ws://node.example./ws", "ws://NODE.example.:80/ws"]
)
def test_equivalent_urls_normalise_to_same_value(url: str) -> None:
    assert place(url) == place("ws://node.example/ws")


@pytest.mark.parametrize(
    ("url", "without"),
    [
        ("ws://node.example.:3001/ws", "ws://node.example:3001/ws"),
        ("http://node.example./a.", "http://node.example/a."),
        ("ws://[::1]:3001/ws", "ws://[::1]:3001/ws"),
        ("ws://192.0.2.1/ws", "ws://192.0.2.1/ws"),
    ],
)
def test_trailing_dot_is_removed_only_from_host(url: str, without: str) -> None:
    assert without_final_dot(url) == without


@pytest.mark.parametrize(
    "host",
    [
        *("a", "A_b.example.", "1.a", "10.0.0.1", "127.1", "0x7f.1", "[::1]", "[::ffff:1.2.3.4]"),
        *("xn--bcher-kva.example", "xn--fa-hia.example", "a.xn--4dbrk0ce", "xn--fiqs8s"),
    ],
)
def test_nodejs_compatibility_check_accepts_urls_with_valid_hosts(host: str) -> None:
    assert node_js_takes(f"ws://{host}:3001/ws")


@pytest.mark.parametrize(
    "host",
    ["127.0.0.1.1", "10.0.0.256", "10.0.0.08", "node.1", "a.0x", "a%2f", "[::1%eth0]", "xn--a"],
)
def test_nodejs_compatibility_check_is_stricter_than_gossip_url_validation(host: str) -> None:
    url = f"ws://{host}:3001/ws"
    assert (gossip_url(url, LIMITS), node_js_takes(url)) == (url, False)
