"""Tests the nginx setup in docs/operating/tls.md that requires client certificates from peers."""

import re
import shlex
import ssl
from collections.abc import Iterator
from contextlib import ExitStack
from http.client import HTTPSConnection
from pathlib import Path
from typing import NamedTuple

import httpx2
import pytest

from tests.support.child_process import ROOT, run_command
from tests.support.docs.manual import code_blocks, section
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess
from tests.support.servers.certificate import certified
from tests.support.servers.nginx import Nginx, nginx
from tests.support.waiting import DEADLINE, eventually

pytestmark = pytest.mark.full

RECIPE = section("docs/operating/tls.md", "Admit peers by certificate")


class Site(NamedTuple):
    """A node behind nginx, and the directory with the certificates that the manual creates."""

    proxy: Nginx
    node: NodeProcess
    files: Path

    def peer(self, name: str, **settings: str) -> NodeProcess:
        """Return a node that joins through nginx and doesn't accept peer connections itself."""
        own = {
            "GOSSIP_PUBLIC_URL": "none",
            "GOSSIP_BOOTSTRAP_PEERS": f"wss://localhost:{self.proxy.port}/ws",
            "GOSSIP_CA_FILE": str(self.files / "certificate.pem"),
        }
        return NodeProcess(free_port(), self.files / name, settings=own | settings)


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    files = tmp_path_factory.mktemp("certificates")
    [script] = code_blocks(RECIPE, "shell")
    script = script.replace("/opt/gossipnode", shlex.quote(str(ROOT)))
    run_command(["sh", "-ec", script], cwd=files)
    of_the_site = certified("localhost", files)

    def followed(text: str) -> str:
        for_server, for_location = code_blocks(RECIPE, "nginx")
        text = re.sub(r"(ssl_certificate\w*) .*;", rf"\1 {of_the_site};", text)
        text = text.replace("    ssl_protocols", f"{for_server}    ssl_protocols")
        text = text.replace("location = /ws {\n", f"location = /ws {{\n{for_location}")
        return text.replace("/etc/ssl/", f"{files}/")

    port = free_port()
    with ExitStack() as ending, nginx([port], followed) as proxy:
        settings = {
            "PUBLIC_URL": f"https://localhost:{proxy.port}",
            "GOSSIP_PUBLIC_URL": f"wss://localhost:{proxy.port}/ws",
            # nginx decides who may join, because the peers have certificates instead of a key.
            "GOSSIP_ADMISSION": "off",
        }
        node = NodeProcess(port, files / "node", settings=settings)
        ending.callback(node.kill)
        node.bring_up()
        yield Site(proxy, node, files)


def test_peer_with_client_certificate_joins_through_nginx(site: Site) -> None:
    certificate = str(site.files / "node1.pem")
    # By default, a node without a cluster key wouldn't join a proxy that runs as another user.
    with site.peer("member", GOSSIP_CLIENT_CERT_FILE=certificate, GOSSIP_ADMISSION="off") as peer:
        eventually(lambda: site.node.client.statuses().get(peer.client.node_id()) == "active")
        site.node.client.set("written", "behind nginx")
        eventually(lambda: peer.client.data() == {"written": "behind nginx"})


@pytest.mark.parametrize(("shows", "status"), [(None, 403), ("certificate.pem", 400)])
def test_nginx_refuses_a_peer_without_a_valid_certificate(
    site: Site, shows: str | None, status: int
) -> None:
    settings = {"GOSSIP_CLIENT_CERT_FILE": str(site.files / shows)} if shows else {}
    opened = site.node.client.stats()["linksOpened"]
    with site.peer(f"stranger-{status}", GOSSIP_FOUND_AFTER="1000", **settings) as peer:
        eventually(lambda: f"HTTP {status}" in " ".join(peer.client.health()["reasons"]))
        assert peer.client.node_id() not in site.node.client.statuses()
        assert site.node.client.stats()["linksOpened"] == opened


def answered(site: Site, path: str, certificate: str | None = None) -> int:
    """Send a WebSocket handshake to nginx, and return the HTTP status of the response."""
    tls = ssl.create_default_context(cafile=site.files / "certificate.pem")
    if certificate:
        tls.load_cert_chain(site.files / certificate)
    connection = HTTPSConnection("localhost", site.proxy.port, timeout=DEADLINE, context=tls)
    wanted = {"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13"}
    try:
        connection.request("GET", path, headers=wanted | {"Sec-WebSocket-Key": "A" * 22 + "=="})
        return connection.getresponse().status
    finally:
        connection.close()


@pytest.mark.parametrize(
    "path", ["/ws", "/ws?a", "//ws", "/%77s", "/./ws", "/gossip/../ws", "/ws/", "/ws%2F", "/WS"]
)
def test_alternative_spellings_of_ws_path_do_not_bypass_certificate_check(
    site: Site, path: str
) -> None:
    assert answered(site, "/ws", "node1.pem") == 101
    assert answered(site, path) == 403


def test_http_api_requires_no_client_certificate(site: Site) -> None:
    tls = ssl.create_default_context(cafile=site.files / "certificate.pem")
    url = f"https://localhost:{site.proxy.port}/gossip/health"
    assert httpx2.get(url, verify=tls, trust_env=False).status_code == 200
