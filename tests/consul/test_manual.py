"""The examples of docs/clients/consul.md, with a real Traefik and a real `consul watch`."""

import base64
import json
import re
import shlex
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from tests.consul.programs import running
from tests.support.cli_process import COMMAND, environment
from tests.support.cluster import Cluster
from tests.support.manual import Command, commands, text_of
from tests.support.node_client import Client
from tests.support.node_process import NodeProcess
from tests.support.ports import free_ports
from tests.support.system import program
from tests.support.waiting import eventually

pytestmark = pytest.mark.full

PAGE = "docs/clients/consul.md"
TEXT = text_of(PAGE)
[SETTINGS] = re.findall(r"^settings='(.*?)'$", TEXT, re.MULTILINE | re.DOTALL)
[FOR_KEYS] = re.findall(r"^```yaml\n(  consul:.*?)^```$", TEXT, re.MULTILINE | re.DOTALL)
LOGIN = {"Authorization": f"Basic {base64.b64encode(b'ada:secret').decode()}"}
FIRST, SECOND = "Hello from the shop", "Hello from another"


class Shop(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(self.server.greeting.encode())

    def log_message(self, *_: object) -> None:
        pass


class Stage:
    """Runs the manual's example on three nodes. Traefik uses the first, and the shop the second."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self.directory, self.stack, self.jobs = directory, stack, {}
        self.cluster = stack.enter_context(Cluster(directory, 3))
        own, shop_node, _ = self.cluster
        self.ports = dict(zip(("8000", "8080"), free_ports(2), strict=True)) | {"3001": own.port}
        for text in re.findall(r"^```\w+\n(# .*?)^```$", TEXT, re.MULTILINE | re.DOTALL):
            (directory / text.split()[1]).write_text(self.local(text))
        (installed := directory / "bin").mkdir()
        programs = {name: [program(name)] for name in ("traefik", "consul", "curl")}
        for name, words in (
            programs | {"gossipnode": COMMAND, "python3": [sys.executable]}
        ).items():
            (installed / name).write_text(f'#!/bin/sh\nexec {shlex.join(words)} "$@"\n')
            (installed / name).chmod(0o700)
        self.variables = environment(GOSSIP_URL=f"http://localhost:{shop_node.port}", no_proxy="*")
        self.variables["PATH"] = f"{installed}:{self.variables['PATH']}"

    def local(self, text: str) -> str:
        return re.sub(r"\b(3001|80[08]0)\b", lambda found: str(self.ports[found[0]]), text)

    def shop(self, greeting: str) -> int:
        server = self.stack.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), Shop))
        server.greeting = greeting
        threading.Thread(target=server.serve_forever).start()
        self.stack.callback(server.shutdown)
        return server.server_port

    def perform(self, command: Command) -> None:
        command = Command(*map(self.local, command))
        if command.text.startswith("gossipnode run"):
            return
        if command.text.endswith("&"):
            line = ["sh", "-c", f"exec {command.text.removesuffix('&')}"]
            job = self.jobs[command.text.split()[0]] = self.stack.enter_context(ExitStack())
            job.enter_context(running(self.directory, line, **self.variables))
            return

        def shows() -> bool:
            done = subprocess.run(
                ["sh", "-c", command.text],
                check=False,
                cwd=self.directory,
                env=self.variables,
                capture_output=True,
                text=True,
            )
            assert done.returncode == 0, done
            assert command.shows(done.stdout), done
            return True

        eventually(shows, within=30)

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
def stage(tmp_path: Path) -> Iterator[Stage]:
    with ExitStack() as stack:
        stage = Stage(tmp_path, stack)
        file = tmp_path / "traefik.yml"
        # Effectively disable polling, so that Traefik sees changes only through blocking queries.
        text = file.read_text().replace("watch: true", "watch: true\n    refreshInterval: 1h")
        quiet = "global: {checkNewVersion: false, sendAnonymousUsage: false}\n"
        file.write_text(text + stage.local(FOR_KEYS) + quiet)
        for command in commands(PAGE):
            stage.perform(command)
        yield stage


def test_traefik_restores_route_and_basic_auth_after_node_offering_service_restarts(
    stage: Stage,
) -> None:
    node = stage.cluster.nodes[1]
    node.stop()
    eventually(lambda: stage.greetings() == {"404 page not found"})
    node.bring_up()
    eventually(lambda: stage.greetings() == {FIRST}, within=30)
    assert Client(stage.ports["8000"]).get("/").status == 401


def test_example_does_not_expose_password_hash_in_tags(stage: Stage) -> None:
    peers = stage.cluster.clients[2].get("/gossip/peers").body.decode()
    assert ("basicauth" in peers, "$apr1$" in peers) == (True, False)


def test_stopped_service_is_removed_from_traefik_before_tag_expires(stage: Stage) -> None:
    stage.jobs["python3"].close()
    eventually(lambda: stage.greetings() == {"404 page not found"}, within=20)


def test_traefik_routes_to_new_instance_until_instance_node_is_killed(stage: Stage) -> None:
    rendered = stage.directory / "shop.conf"
    address = stage.announce("shop", SECOND)
    eventually(lambda: stage.greetings() == {FIRST, SECOND})
    eventually(lambda: address in rendered.read_text())

    # Kill only the node. The service keeps running, so only the catalog can stop its traffic.
    stage.cluster.nodes[2].kill()
    eventually(lambda: stage.greetings() == {FIRST})
    # The member is still only suspected, so Traefik dropped it before it was declared lost.
    assert stage.cluster.clients[0].get("/v1/health/state/critical").json
    eventually(lambda: address not in rendered.read_text())


def test_traefik_keeps_routes_when_local_node_loses_all_peers(stage: Stage) -> None:
    own, *others = stage.cluster
    for node in others:
        node.kill()
    eventually(lambda: own.client.get("/gossip/peers").json["peers"][1:] == [])
    # Add a new service. Once its route works, Traefik must have read the catalog again.
    stage.announce("blog", SECOND, at=0)
    own.client.set("traefik/http/routers/blog/rule", "PathPrefix(`/blog`)")
    own.client.set("traefik/http/routers/blog/service", "blog@consulcatalog")
    eventually(lambda: stage.greetings("/blog") == {SECOND})
    assert stage.greetings() == {FIRST}


@pytest.mark.parametrize("end", [NodeProcess.stop, NodeProcess.kill])
def test_traefik_keeps_routing_while_local_node_restarts(
    stage: Stage, end: Callable[[NodeProcess], object]
) -> None:
    own, other, _ = stage.cluster

    def restart() -> None:
        end(own)
        own.bring_up()
        # This route works only when Traefik's KV and catalog providers have both reconnected.
        stage.announce("blog", SECOND)
        other.client.set("traefik/http/routers/blog/rule", "PathPrefix(`/blog`)")
        other.client.set("traefik/http/routers/blog/service", "blog@consulcatalog")
        eventually(lambda: stage.greetings("/blog") == {SECOND}, within=60)

    with ThreadPoolExecutor() as pool:
        restarting = pool.submit(restart)
        while not wait([restarting], timeout=0.02).done:
            assert stage.greetings() == {FIRST}
        restarting.result()
