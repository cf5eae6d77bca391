"""Validation and normalization of host names, in each setting that can contain one."""

from pathlib import Path

import pytest

from gossip.conf import NodeSettings, load
from gossip.core.errors import ConfigurationError


def settings(**environ: str) -> NodeSettings:
    return load(environ, Path("/work"))


@pytest.mark.parametrize(
    ("written", "dialed"),
    [
        ("app_node_1", "app_node_1"),
        ("Node1.Example", "Node1.Example"),
        # The trailing dot is kept, because it stops resolvers from trying search domains first.
        ("node1.example.", "node1.example."),
        ("bücher.example", "xn--bcher-kva.example"),
        ("faß.example", "xn--fa-hia.example"),
        ("例え.app_node_1", "xn--r8jz45g.app_node_1"),
        ("[2001:db8::1]", "[2001:db8::1]"),
    ],
)
@pytest.mark.parametrize("name", ["GOSSIP_BOOTSTRAP_PEERS", "GOSSIP_PUBLIC_URL"])
def test_peer_urls_accept_underscore_international_and_ipv6_hosts(
    name: str, written: str, dialed: str
) -> None:
    node = settings(**{name: f"ws://{written}:3001/ws"})
    assert f"ws://{dialed}:3001/ws" in (*node.bootstrap_peers, node.gossip_public_url)


@pytest.mark.parametrize("host", ["a..example", ".", "a" * 64 + ".example", "a\u2488b.example"])
def test_invalid_host_name_raises_configuration_error(host: str) -> None:
    with pytest.raises(ConfigurationError, match=r"^GOSSIP_BOOTSTRAP_PEERS='.*' is invalid"):
        settings(GOSSIP_BOOTSTRAP_PEERS=f"ws://{host}/ws")


@pytest.mark.parametrize(
    ("written", "read"),
    [
        ("App_Node_1", "app_node_1"),
        ("Node1.Example.", "node1.example"),
        ("cafe.", "cafe"),
        ("Bücher.example", "xn--bcher-kva.example"),
    ],
)
def test_dial_rules_and_allowed_hosts_normalize_host_names(written: str, read: str) -> None:
    node = settings(
        GOSSIP_DIAL_ALLOW=written, GOSSIP_DIAL_DENY=written, GOSSIP_ALLOWED_HOSTS=written
    )
    assert (node.dial_allow, node.dial_deny, node.extra_hosts) == ((read,),) * 3


def test_ip_address_with_trailing_dot_is_rejected() -> None:
    with pytest.raises(ConfigurationError):
        settings(GOSSIP_DIAL_DENY="10.0.0.1.")
