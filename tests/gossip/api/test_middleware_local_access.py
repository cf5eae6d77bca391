"""Tests of `GOSSIP_HTTP_ACCESS=local`, which restricts the HTTP API to clients on this machine."""

from pathlib import Path

import pytest

from gossip.conf import load
from tests.support.fakes.api_fixtures import Configure
from tests.support.fakes.fake_node import FakeNode

SAFE = {
    "HOST": "0.0.0.0",
    "GOSSIP_PUBLIC_URL": "ws://node.example:3001/ws",
    "GOSSIP_CLUSTER_KEYS_FILE": "keys",
    "GOSSIP_HTTP_ACCESS": "local",
}


async def test_local_client_may_write_without_token_even_if_node_listens_on_all_interfaces(
    configure: Configure, fake: FakeNode
) -> None:
    client = configure(http_access="local", host="0.0.0.0")
    assert (await client.put("/gossip/data/k", json=1)).status_code == 201
    for header, status in (("Origin", 403), ("Host", 400), ("Via", 403)):
        answer = await client.put("/gossip/data/k", json=2, headers={header: "other.example"})
        assert answer.status_code == status
    guarded = configure(http_access="local", api_tokens=frozenset({"writer"}))
    assert (await guarded.put("/gossip/data/k", json=1)).status_code == 401


async def test_open_reads_stay_closed_to_proxy_that_passes_host(
    configure: Configure, fake: FakeNode
) -> None:
    client = configure(http_access="local", read_access="open", host="0.0.0.0", in_site_server=True)
    assert (await client.get("/gossip/data")).status_code == 200
    assert (await client.get("/gossip/data", headers={"Host": "192.0.2.1"})).status_code == 403


def test_local_access_mode_with_cluster_keys_has_no_startup_warnings(tmp_path: Path) -> None:
    assert load(SAFE, tmp_path).warnings == ()


@pytest.mark.parametrize(
    ("change", "warned"),
    [
        ({"GOSSIP_PUBLIC_URL": ""}, "GOSSIP_PUBLIC_URL isn't set and defaults to localhost"),
        ({"GOSSIP_PUBLIC_URL": "ws://localhost:3001/ws"}, "GOSSIP_PUBLIC_URL points to localhost"),
        (
            {"GOSSIP_TLS_CERT_FILE": "node.pem", "GOSSIP_PUBLIC_URL": "ws://a.example/ws"},
            "Change the URL to start with wss://",
        ),
    ],
)
def test_startup_warns_if_public_url_is_wrong(
    tmp_path: Path, change: dict[str, str], warned: str
) -> None:
    assert any(warned in warning for warning in load(SAFE | change, tmp_path).warnings)
