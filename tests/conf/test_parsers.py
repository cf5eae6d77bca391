"""Settings with an address that would kill a legacy node."""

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
def test_a_host_that_node_js_does_not_take_is_refused(name: str, url: str, host: str) -> None:
    with pytest.raises(ConfigurationError, match=f"{name}.*a host that browsers take"):
        load({name: url.format(host)}, Path("/somewhere"))
