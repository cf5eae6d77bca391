"""Tests that URLs which would crash a legacy node are rejected in the settings."""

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
    with pytest.raises(ConfigurationError, match=f"{name}.*a host that browsers take"):
        load({name: url.format(host)}, Path("/somewhere"))
