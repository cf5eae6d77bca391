"""Tests that the settings reject URLs that browsers or legacy nodes can't parse."""

from pathlib import Path

import pytest

from gossip.conf import load
from gossip.core.errors import ConfigurationError


@pytest.mark.parametrize("host", ["127.0.0.1.1", "node.1", "10.0.0.256", "xn--a.example"])
@pytest.mark.parametrize(
    ("name", "url"),
    [
        ("PUBLIC_URL", "http://{}:3001"),
        ("GOSSIP_PUBLIC_URL", "ws://{}:3001/ws"),
        ("GOSSIP_BOOTSTRAP_PEERS", "ws://{}:3001/ws"),
    ],
)
def test_url_setting_rejects_host_that_javascript_url_parser_rejects(
    name: str, url: str, host: str
) -> None:
    with pytest.raises(ConfigurationError, match=f"{name}.*whose last part isn't a number"):
        load({name: url.format(host)}, Path("/somewhere"))


@pytest.mark.parametrize(
    "origin", ["http://]1:[::80", "http://[::1]x:80", "http://a[::1]", "http://[v1.a]"]
)
def test_cors_origins_rejects_misplaced_brackets(origin):
    with pytest.raises(ConfigurationError, match=r"GOSSIP_CORS_ORIGINS.*an origin, which is"):
        load({"GOSSIP_CORS_ORIGINS": origin}, Path("/somewhere"))


@pytest.mark.parametrize(
    "origin", ["http://xn--ls8h.example", "http://my_app:3000", "http://[2001:db8::1]:3000"]
)
def test_cors_origins_accepts_unusual_hosts_that_browsers_send(origin):
    assert load({"GOSSIP_CORS_ORIGINS": origin}, Path("/somewhere")).cors_origins == {origin}
