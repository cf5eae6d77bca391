"""The examples of docs/clients/consul.md, with a real Traefik and a real `consul watch`."""

import base64
import json
import re
import sys
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from tests.support.child_process import BackgroundProcess
from tests.support.clients.cli_process import COMMAND
from tests.support.clients.node_client import Client
from tests.support.docs.manual import commands, fenced_blocks, text_of
from tests.support.docs.manual_shell import ManualShell
from tests.support.network.ports import free_ports
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.node_process import NodeProcess
from tests.support.system import program
from tests.support.waiting import PROMPTLY, eventually

pytestmark = [pytest.mark.quick, pytest.mark.full]

PAGE = "docs/clients/consul.md"
TEXT = text_of(PAGE)
[SETTINGS] = re.findall(r"^settings='(.*?)'$", TEXT, re.MULTILINE | re.DOTALL)
FOR_KEYS = '  consul:\n    endpoints: ["127.0.0.1:3001"]\n'
"""An addition to the providers in `traefik.yml`, which makes Traefik read routes from keys."""
LOGIN = {"Authorization": f"Basic {base64.b64encode(b'ada:secret').decode()}"}
FIRST, SECOND = "Hello from the shop", "Hello from another"


class Shop(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(self.server.greeting.encode())

    def log_message(self, *_: object) -> None:
        pass


class TraefikExample(ManualShell):
    """Runs the manual's example on three nodes. Traefik uses the first, and the shop the second."""

    def __init__(self, directory: Path, cluster: Cluster) -> None:
        own, shop_node, _ = self.cluster = cluster
        url = f"http://localhost:{shop_node.port}"
        super().__init__(directory, GOSSIP_URL=url, no_proxy="*", CHECKPOINT_DISABLE="1")
        self.jobs: dict[str, BackgroundProcess] = {}
        self.ports = dict(zip(("8000", "8080"), free_ports(2), strict=True)) | {"3001": own.port}

    def set_up(self) -> None:
        """Write the page's files, and run its commands."""
        for name in ("traefik", "consul", "curl"):
            self.install(name, [program(name)])
        self.install("gossipnode", COMMAND)
        self.install("python3", [sys.executable])
        for _, text in fenced_blocks(TEXT):
            if text.startswith("# "):
                (self.directory / text.split()[1]).write_text(self.localize(text))
        (self.directory / "render.py").write_text(text_of("docs/clients/render.py"))
        file = self.directory / "traefik.yml"
        # Effectively disable polling, so that Traefik sees changes only through blocking queries.
        text = file.read_text().replace("watch: true", "watch: true\n    refreshInterval: 1h")
        quiet = "global: {checkNewVersion: false, sendAnonymousUsage: false}\n"
        file.write_text(text + self.localize(FOR_KEYS) + quiet)
        for command in commands(PAGE):
            if command.text.startswith("gossipnode run"):
                continue
            if command.text.endswith("&"):
                self.jobs[command.text.split()[0]] = self.start(command.text.removesuffix("&"))
            else:
                self.run(command, within=30)

    def shop(self, greeting: str) -> int:
        server = self.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), Shop))
        server.greeting = greeting
        threading.Thread(target=server.serve_forever).start()
        self.callback(server.shutdown)
        return server.server_port

    def announce(self, service: str, greeting: str, at: int = 2) -> str:
        """Start an HTTP server, announce it as a service on node `at`, and return its address."""
        address, client = f"127.0.0.1:{self.shop(greeting)}", self.cluster.clients[at]
        settings = SETTINGS if service == "shop" else "traefik.enable=true"
        for name, value in {f"{service}.tags": settings, service: address}.items():
            body = json.dumps(value).encode()
            assert client.request("PUT", f"/gossip/tags/{name}", body).status < 300
        return address

    def greetings(self, path: str = "/") -> set[str]:
        """Send several requests through Traefik, and return the distinct response bodies."""
        traefik = Client(self.ports["8000"])
        return {traefik.request("GET", path, **LOGIN).body.decode().strip() for _ in range(8)}


@pytest.fixture
def example(tmp_path: Path) -> Iterator[TraefikExample]:
    with Cluster(tmp_path, 3) as cluster, TraefikExample(tmp_path, cluster) as example:
        example.set_up()
        yield example


def test_traefik_restores_route_and_basic_auth_after_node_offering_service_restarts(
    example: TraefikExample,
) -> None:
    node = example.cluster.nodes[1]
    node.stop()
    eventually(lambda: example.greetings() == {"404 page not found"})
    node.bring_up()
    eventually(lambda: example.greetings() == {FIRST})
    assert Client(example.ports["8000"]).get("/").status == 401


def test_example_does_not_expose_password_hash_in_tags(example: TraefikExample) -> None:
    peers = example.cluster.clients[2].get("/gossip/peers").body.decode()
    assert "basicauth" in peers
    assert "$apr1$" not in peers


def test_stopped_service_is_removed_from_traefik_before_tag_expires(
    example: TraefikExample,
) -> None:
    example.jobs["python3"].kill()
    # The tag lasts 30 seconds, and was renewed about five seconds ago at most.
    eventually(lambda: example.greetings() == {"404 page not found"}, within=PROMPTLY)


def test_traefik_routes_to_new_instance_until_instance_node_is_killed(
    example: TraefikExample,
) -> None:
    rendered = example.directory / "shop.conf"
    address = example.announce("shop", SECOND)
    eventually(lambda: example.greetings() == {FIRST, SECOND})
    eventually(lambda: address in rendered.read_text())

    # Kill only the node. The service keeps running, so only the catalog can stop its traffic.
    example.cluster.nodes[2].kill()
    eventually(lambda: example.greetings() == {FIRST})
    # The member is still only suspected, so Traefik dropped it before it was declared lost.
    assert example.cluster.clients[0].get("/v1/health/state/critical").json
    eventually(lambda: address not in rendered.read_text())


def test_traefik_keeps_routes_when_local_node_loses_all_peers(example: TraefikExample) -> None:
    own, *others = example.cluster
    for node in others:
        node.kill()
    eventually(lambda: own.client.get("/gossip/peers").json["peers"][1:] == [])
    # Add a new service. Once its route works, Traefik must have read the catalog again.
    example.announce("blog", SECOND, at=0)
    own.client.set("traefik/http/routers/blog/rule", "PathPrefix(`/blog`)")
    own.client.set("traefik/http/routers/blog/service", "blog@consulcatalog")
    eventually(lambda: example.greetings("/blog") == {SECOND})
    assert example.greetings() == {FIRST}


@pytest.mark.parametrize("end", [NodeProcess.stop, NodeProcess.kill])
def test_traefik_keeps_routing_while_local_node_restarts(
    example: TraefikExample, end: Callable[[NodeProcess], object]
) -> None:
    own, other, _ = example.cluster

    def restart() -> None:
        end(own)
        own.bring_up()
        # This route works only when Traefik's KV and catalog providers have both reconnected.
        example.announce("blog", SECOND)
        other.client.set("traefik/http/routers/blog/rule", "PathPrefix(`/blog`)")
        other.client.set("traefik/http/routers/blog/service", "blog@consulcatalog")
        eventually(lambda: example.greetings("/blog") == {SECOND})

    with ThreadPoolExecutor() as pool:
        restarting = pool.submit(restart)
        while not wait([restarting], timeout=0.02).done:
            assert example.greetings() == {FIRST}
        restarting.result()
