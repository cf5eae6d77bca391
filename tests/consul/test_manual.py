"""The examples of docs/clients/consul.md, with a real Traefik and a real `consul watch`."""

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
from tests.support.client import Client
from tests.support.cluster import Cluster
from tests.support.command import COMMAND, environment
from tests.support.manual import ROOT, Command, commands
from tests.support.ports import free_port
from tests.support.process import NodeProcess
from tests.support.system import program
from tests.support.waiting import eventually

pytestmark = pytest.mark.full

PAGE = "docs/clients/consul.md"
FIRST, SECOND = "Hello from the shop", "Hello from another"


class Shop(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(self.server.greeting.encode())

    def log_message(self, *_: object) -> None:
        pass


class Stage:
    """Three nodes and a shop on free ports, which stand for those of the page."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self.directory, self.stack = directory, stack
        self.cluster = stack.enter_context(Cluster(directory, 3))
        self.ports = {f"300{n}": node.port for n, node in enumerate(self.cluster, 1)}
        self.ports |= {"8000": free_port(), "8080": self.shop(FIRST)}
        for text in re.findall(
            r"^```\w+\n(# .*?)^```$", (ROOT / PAGE).read_text(), re.MULTILINE | re.DOTALL
        ):
            (directory / text.split()[1]).write_text(self.local(text))

    def local(self, text: str) -> str:
        return re.sub(r"\b(300[12]|80[08]0)\b", lambda found: str(self.ports[found[0]]), text)

    def shop(self, greeting: str) -> int:
        server = self.stack.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), Shop))
        server.greeting = greeting
        threading.Thread(target=server.serve_forever).start()
        self.stack.callback(server.shutdown)
        return server.server_port

    def perform(self, command: Command) -> None:
        name, *arguments = shlex.split(self.local(command.text))
        if arguments[-1] == "&":
            arguments = [sys.executable if each == "python3" else each for each in arguments[:-1]]
            self.stack.enter_context(running(self.directory, [name, *arguments]))
            return

        def shows() -> bool:
            done = subprocess.run(
                [*(COMMAND if name == "gossipnode" else [program(name)]), *arguments],
                check=False,
                cwd=self.directory,
                env=environment(GOSSIP_URL=self.local("http://localhost:3001"), no_proxy="*"),
                capture_output=True,
                text=True,
            )
            assert done.returncode == 0, done
            assert not command.shown or done.stdout.strip() == self.local(command.shown)
            return True

        eventually(shows)

    def announce(self, service: str, greeting: str, at: int = 2) -> str:
        """Start a service beside a node; return its address."""
        address, client = f"127.0.0.1:{self.shop(greeting)}", self.cluster.clients[at]
        for name, value in {service: address, f"{service}.tags": "traefik.enable=true"}.items():
            assert client.request("PUT", f"/gossip/tags/{name}", f'"{value}"'.encode()).status < 300
        return address

    def greetings(self, path: str = "/") -> set[str]:
        """The servers that get the next requests to Traefik."""
        return {Client(self.ports["8000"]).get(path).body.decode() for _ in range(8)}


@pytest.fixture
def stage(tmp_path: Path) -> Iterator[Stage]:
    program("traefik"), program("consul")
    with ExitStack() as stack:
        stage = Stage(tmp_path, stack)
        file = tmp_path / "traefik.yml"
        # Without polling, only a blocking query can bring a change.
        text = file.read_text().replace("watch: true", "watch: true\n    refreshInterval: 1h")
        file.write_text(text + "global: {checkNewVersion: false, sendAnonymousUsage: false}\n")
        stack.enter_context(running(tmp_path, ["traefik", "--configFile=traefik.yml"]))
        for command in commands(PAGE):
            stage.perform(command)
        yield stage


def test_a_new_instance_gets_requests_until_its_node_is_killed(stage: Stage) -> None:
    rendered = stage.directory / "shop.conf"
    address = stage.announce("shop", SECOND)
    eventually(lambda: stage.greetings() == {FIRST, SECOND})
    eventually(lambda: address in rendered.read_text())

    # The instance itself lives on: only the catalog can keep requests from it.
    stage.cluster.nodes[2].kill()
    eventually(lambda: stage.greetings() == {FIRST})
    # So Traefik has not waited until the member is lost.
    assert stage.cluster.clients[0].get("/v1/health/state/critical").json
    eventually(lambda: address not in rendered.read_text())


def test_traefik_keeps_its_routes_when_its_node_loses_all_others(stage: Stage) -> None:
    own, *others = stage.cluster
    for node in others:
        node.kill()
    eventually(lambda: own.client.get("/gossip/peers").json["peers"][1:] == [])
    # The route to this new service shows that Traefik has read the catalog since.
    stage.announce("blog", SECOND, at=0)
    own.client.set("traefik/http/routers/blog/rule", "PathPrefix(`/blog`)")
    own.client.set("traefik/http/routers/blog/service", "blog@consulcatalog")
    eventually(lambda: stage.greetings("/blog") == {SECOND})
    assert stage.greetings() == {FIRST}


@pytest.mark.parametrize("end", [NodeProcess.stop, NodeProcess.kill])
def test_traefik_goes_on_when_its_node_restarts(
    stage: Stage, end: Callable[[NodeProcess], object]
) -> None:
    own, other, _ = stage.cluster

    def restart() -> None:
        end(own)
        own.bring_up()
        # This route works only once both providers follow the node again.
        stage.announce("blog", SECOND)
        other.client.set("traefik/http/routers/blog/rule", "PathPrefix(`/blog`)")
        other.client.set("traefik/http/routers/blog/service", "blog@consulcatalog")
        eventually(lambda: stage.greetings("/blog") == {SECOND}, within=60)

    with ThreadPoolExecutor() as pool:
        restarting = pool.submit(restart)
        while not wait([restarting], timeout=0.02).done:
            assert stage.greetings() == {FIRST}
        restarting.result()
