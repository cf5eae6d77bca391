"""Tests a node that nginx serves over TLS under a path prefix, configured as in the manual."""

from collections.abc import Iterator

import pytest

from gossipnode.client import Client, ConditionFailed
from tests.support.clients.both_clients import Connect
from tests.support.network.ports import free_port
from tests.support.nodes.cluster import with_key
from tests.support.nodes.node_process import NodeProcess
from tests.support.servers.nginx import NAME, Nginx, below_a_path, nginx

pytestmark = [pytest.mark.quick, pytest.mark.full]

TOKEN = "a-token-of-the-test"


@pytest.fixture(scope="module")
def proxy(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Nginx]:
    settings = {
        "PUBLIC_URL": f"https://{NAME}/node1",
        "GOSSIP_PUBLIC_URL": f"wss://{NAME}/node1/ws",
        "GOSSIP_API_TOKENS": TOKEN,
        **with_key(tmp_path_factory.mktemp("key")),
    }
    directory = tmp_path_factory.mktemp("proxied") / "node"
    with (
        NodeProcess(free_port(), directory, settings=settings) as node,
        nginx([node.port], below_a_path) as server,
    ):
        yield server


@pytest.fixture
def client(connect: Connect, proxy: Nginx) -> Client:
    trust = proxy.trust
    # Skip the host name check. The certificate is for a name that doesn't resolve, so the client
    # connects by IP address.
    trust.check_hostname = False
    return connect(f"https://127.0.0.1:{proxy.port}/node1", TOKEN, tls=trust)


@pytest.mark.parametrize("key", ["a/b//c/", "../..", "a b?c#d%2Fe+f"])
def test_keys_with_special_characters_work_through_proxy(client: Client, key: str) -> None:
    written = client.set(key, key)
    assert client.get(key) == written
    client.delete(key)
    assert client.get(key) is None


def test_conditional_writes_and_watches_work_through_proxy(client: Client) -> None:
    first = client.set("proxied/a", 1)
    changes = client.watch("proxied/", current=True)
    assert next(changes).version == first.version
    second = client.set("proxied/a", 2, if_version=first.version)
    with pytest.raises(ConditionFailed):
        client.delete("proxied/a", if_version=first.version)
    assert next(changes).version == second.version
    assert client.wait("proxied/a") == second
