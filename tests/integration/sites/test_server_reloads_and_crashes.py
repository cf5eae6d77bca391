"""Under each server in the manual, a site keeps responding through recycling, reloads and crashes.

Its node also leaves the cluster when the server stops. Throughout each test, the site has a peer,
and clients hold long-lived connections to it.
"""

import json
import os
import re
import signal
import socket
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest

from tests.support.child_process import run_python
from tests.support.clients.node_client import Client, dialed
from tests.support.clients.raw_sockets import get, opened, read_to_end
from tests.support.docs.manual import text_of
from tests.support.network.network_fault_proxy import Network, Trouble
from tests.support.network.ports import free_port
from tests.support.nodes.node_process import NodeProcess, has_ended, started
from tests.support.sites import example_site as example
from tests.support.sites.example_site import Instance, Server
from tests.support.sites.temporary_projects import append_to_files
from tests.support.waiting import eventually

pytestmark = pytest.mark.full

WITHIN = 25.0
"""The time limit in seconds for a shutdown, and for the gap between two responses.

An idle machine needs only a few seconds.
"""
CASES = {
    # Use a long graceful timeout. Otherwise gunicorn would kill a worker that leaves a connection
    # open, and hide the bug.
    "gunicorn": ("--max-requests 100 --graceful-timeout 300", "recycle reload crash"),
    "uvicorn": ("--limit-max-requests 100", "crash recycle"),
    # uvicorn abandons a reload if a worker starts slowly, so raise the timeout. This is a separate
    # case, because uvicorn may then take just as long to replace a worker that has exited.
    "uvicorn-reload": ("--timeout-worker-healthcheck 60", "reload"),
    "wsgi": ("--max-requests 100", "recycle reload crash"),
    "daphne": ("", "crash"),
    "runserver": ("", "edit crash"),
}
"""For each server, its extra command-line options and the `Site` methods that the test calls."""
UNSET = "/cluster/v1/kv/unset"
REGISTER = """
import os, pathlib
pathlib.Path(__file__).with_name(f"{os.getpid()}.pid").touch()
"""
ADDED = {
    "asgi.py": REGISTER,
    "wsgi.py": f"""{REGISTER}
from django.core.wsgi import get_wsgi_application
application = get_wsgi_application()
""",
    "urls.py": """
from django.http import JsonResponse
from catalogue import flags
urlpatterns += [
    path("on/<name>", lambda request, name: JsonResponse(flags.is_on(name), safe=False)),
    path("cluster/", include("gossip.consul.urls")),
]
""",
}


def typed(server: str) -> str:
    """Return the manual's command for this server, without its environment variables."""
    if server == "wsgi":
        return "gunicorn -b 127.0.0.1:8001 -w 2 shop.wsgi:application"
    # Requiring the port skips the WSGI command for gunicorn, which comes first in the manual.
    pattern = rf"^(?:PORT=8001 )?((?:python manage.py )?{server} .*8001.*)$"
    pages = text_of("docs/django/serve.md", "docs/reference/servers.md")
    [line] = re.findall(pattern, pages, re.MULTILINE)[:1]
    return line


class Program(Instance):
    """A server command from the manual, run in a copy of the example project."""

    def __init__(self, line: str, shop: Path, settings: dict[str, str]) -> None:
        super().__init__(free_port(), shop, Server.DAPHNE, settings)
        program, *words = line.replace("8001", str(self.port)).split()
        start = [str(shop / words.pop(0))] if program == "python" else ["-m", program]
        self._command = [sys.executable, *start, *words]
        # uvicorn and `runserver` start their own subprocesses, so they need a fresh interpreter
        # instead of a fork of the test suite's preloaded process.
        self.warm = "uvicorn" not in line and "runserver" not in line

    def command(self) -> list[str]:
        return self._command


class Site:
    """The example project, running under one of the servers.

    `server` is the program that serves the site. `node` is the program that peers and event streams
    connect to. They differ only under WSGI, where `node` is `rungossip`.
    """

    def __init__(self, server: str, options: str, directory: Path) -> None:
        self.name = server
        self._shop = shop = example.copy(directory / "site")
        self._lock = directory / "node" / "engine.lock"
        append_to_files(shop / "shop", ADDED)
        settings = {
            "NODE_ID": "site",
            "GOSSIP_DATA_DIR": str(self._lock.parent),
            # The tests' raw sockets and fake peers have no credentials.
            "GOSSIP_ADMISSION": "off",
            "GOSSIP_READ_ACCESS": "open",
        }
        self.server = self.node = Program(f"{typed(server)} {options}", shop, settings)
        self.pages = "/cluster"
        if server == "wsgi":
            self.node, self.pages = Program("python manage.py rungossip", shop, settings), ""
        self.programs = {self.server, self.node}
        run_python("manage.py", "migrate", cwd=shop, env=self.node.environment(), warm=True)

    def start(self) -> None:
        """Start each program that isn't running, as a process supervisor would."""
        for program in self.programs:
            if not program.is_running:
                program.start()

    def workers(self) -> set[int]:
        """Return the IDs of the running processes that have loaded the site."""
        pids = (int(file.stem) for file in self._shop.glob("shop/*.pid"))
        return {pid for pid in pids if not has_ended(pid)}

    def engine(self) -> int:
        """Return the ID of the process that runs the node's engine."""
        return int(json.loads(self._lock.read_text())["pid"])

    def is_on(self, flag: str) -> bool | None:
        """Return the flag's value as a visitor sees it, or None if the site doesn't respond."""
        with suppress(OSError):
            # Give up on a request in time to send another one before `WITHIN` has passed.
            answer = Client(self.server.port, timeout=15).get(f"/on/{flag}")
            if answer.status == 200:
                return answer.json
            # `runserver` fails the requests that arrive while it exits.
            assert self.name == "runserver", answer
        return None

    def recycle(self) -> None:
        former = self.workers()
        eventually(lambda: [self.is_on("x")] and not former & self.workers(), pause=0.01)

    def reload(self) -> None:
        former = self.workers()
        os.kill(self.server.pid, signal.SIGHUP)
        eventually(lambda: not former & self.workers())

    def edit(self) -> None:
        """Touch a source file until `runserver` reloads.

        The autoreloader misses changes made before its first scan, so one touch may not be enough.
        """
        former, file = self.workers(), self._shop / "shop" / "urls.py"
        eventually(lambda: file.touch() or not former & self.workers())

    def crash(self) -> None:
        """Kill the process that runs the engine, and restart it unless the server does that."""
        supervised = len(self.workers()) > 1 and self.node is self.server
        os.kill(self.engine(), signal.SIGKILL)
        if not supervised:
            self.node.wait_ended()
            self.start()

    def kill(self) -> None:
        """Kill the programs and their workers, also those that are still starting."""
        children = self.workers()
        for program in self.programs:
            if program.is_running:
                listed = Path(f"/proc/{program.pid}/task/{program.pid}/children").read_text()
                children.update(map(int, listed.split()))
            program.kill()
        for pid in children:
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)


@contextmanager
def answering(site: Site) -> Iterator[None]:
    """Keep requesting a page during the block, and assert that there is no error or long outage."""
    over = threading.Event()
    # The test may kill `runserver` so soon after its reload that no request succeeds in between, so
    # allow time for two restarts.
    longest = 2 * WITHIN if site.name == "runserver" else WITHIN

    def visit() -> None:
        answered = time.monotonic()
        while not over.wait(0.25):
            answer = site.is_on("x")
            assert time.monotonic() - answered < longest
            if answer is not None:
                answered = time.monotonic()

    with ThreadPoolExecutor() as pool:
        visitor = pool.submit(visit)
        try:
            yield
        finally:
            over.set()
        visitor.result()


@contextmanager
def connected(site: Site, *, orderly: bool) -> Iterator[None]:
    """Keep a Consul blocking query and an event stream open during the block.

    If `orderly` is true, also open a peer connection, and assert afterwards that the server closed
    all of them cleanly.
    """
    port, client, close = site.node.port, site.node.client, b"Connection: close"
    eventually(lambda: client.get(f"{site.pages}/readyz").status == 200)
    with ExitStack() as held:
        query = None
        # Skip the blocking query in two cases: `rungossip` doesn't serve a site's Consul URLs, and
        # `runserver` would wait for the query to finish before exiting.
        if site.name not in {"wsgi", "runserver"}:
            index = eventually(lambda: client.get(UNSET).headers.get("X-Consul-Index"))
            path = f"{UNSET}?wait=5m&index={index}"
            query = held.enter_context(opened(port, get(path.encode(), close)))
        path = f"{site.pages}/gossip/events"
        stream = held.enter_context(opened(port, get(path.encode(), close)))
        assert stream.recv(12) == b"HTTP/1.1 200"
        if not orderly:
            yield
            return
        # Connect an extra peer, so that the server has an inbound WebSocket to close. The real
        # peer's connection may be one that the site opened.
        link = held.enter_context(dialed(port, f"guest-{time.monotonic_ns()}"))
        link.join()
        assert link.receive()["type"] == "join"
        yield
        # Keep this timeout below the stream's heartbeat interval. Otherwise, heartbeats would keep
        # the read waiting forever on a stream that stays open.
        stream.settimeout(10)
        assert b"event: end" in read_to_end(stream)
        # The blocking query returns 404 if the engine's process stopped first, because the key
        # still doesn't exist.
        assert query is None or read_to_end(query)[9:12] in {b"503", b"404"}
        assert link.close_code() in {1000, 1001, 1012}


def replicate(flag: str, peer: NodeProcess, site: Site) -> None:
    """Set a flag on the peer, then wait until the site shows it and the peer lists the site."""
    peer.client.set(f"flags/{flag}", True)
    eventually(lambda: site.is_on(flag))
    eventually(lambda: peer.client.statuses().get("site") == "active")


@pytest.mark.parametrize("case", CASES)
def test_site_responds_through_restarts_and_node_leaves_cluster_on_shutdown(
    case: str, tmp_path: Path
) -> None:
    server, (options, events) = case.partition("-")[0], CASES[case]
    site = Site(server, options, tmp_path)
    one_process = server in {"daphne", "runserver"}
    dials = {"GOSSIP_BOOTSTRAP_PEERS": site.node.url}
    with started(site):
        site.server.wait_ready()
        with NodeProcess(free_port(), tmp_path / "peer", settings=dials) as peer:
            replicate("start", peer, site)
            with answering(site):
                for event in events.split():
                    if not one_process:
                        eventually(lambda: len(site.workers()) == 2)
                    # Under WSGI, the connections stay open, because they belong to `rungossip`,
                    # which keeps running.
                    ends = server in {"gunicorn", "uvicorn"} and event != "crash"
                    with connected(site, orderly=ends):
                        getattr(site, event)()
                    replicate(event, peer, site)
            with connected(site, orderly=not one_process):
                for program in site.programs:
                    program.stop(WITHIN)
            # `runserver` exits without a graceful shutdown, so its node doesn't send `leave`.
            left = "suspected" if server == "runserver" else "inactive"
            eventually(lambda: peer.client.statuses()["site"] == left)


def test_node_starting_during_server_shutdown_still_leaves_cluster(tmp_path: Path) -> None:
    """The same happens when a process takes over from one that stopped a moment earlier."""
    site = Site("gunicorn", "-w 1", tmp_path)
    with NodeProcess(free_port(), tmp_path / "peer") as peer:
        site.server.settings["GOSSIP_BOOTSTRAP_PEERS"] = peer.url
        with started(site):
            eventually(site.workers, pause=0.01)
            site.server.stop(WITHIN)
            eventually(lambda: peer.client.statuses().get("site") == "inactive")


def test_peer_receives_leave_even_if_relaying_web_process_stops_together_with_node(
    tmp_path: Path,
) -> None:
    site = Site("uvicorn", "--workers 1", tmp_path)
    site.server.settings["GOSSIP_PUBLIC_URL"] = "none"
    other = Program(f"{typed('uvicorn')} --workers 1", tmp_path / "site", site.server.settings)
    port = free_port()
    dials = {"GOSSIP_BOOTSTRAP_PEERS": f"ws://localhost:{port}/ws"}
    try:
        site.server.bring_up()
        with (
            other,
            Network([(port, other.port)]) as network,
            NodeProcess(free_port(), tmp_path / "peer", settings=dials) as peer,
        ):
            replicate("sale", peer, site)
            # Delay the connection, so that the node's frames are still in transit when the other
            # process closes it.
            network.disturb_node(Trouble.DELAY, 0, 0.9)
            site.server.signal_stop()
            eventually(lambda: "Waiting for application shutdown" in site.server.tail())
            other.signal_stop()
            site.server.wait_ended()
            assert "not_handed_over" not in site.server.tail()
            eventually(lambda: peer.client.statuses()["site"] == "inactive")
    finally:
        site.kill()


def test_peer_behind_firewall_receives_leave_through_another_web_process(tmp_path: Path) -> None:
    site = Site("uvicorn", "--workers 1", tmp_path)
    site.server.settings["GOSSIP_PUBLIC_URL"] = "none"
    other = Program(f"{typed('uvicorn')} --workers 1", tmp_path / "site", site.server.settings)
    with socket.create_server(("127.0.0.1", 0)) as silent, started(site):
        site.server.wait_ready()
        settings = {
            "GOSSIP_BOOTSTRAP_PEERS": f"ws://localhost:{other.port}/ws",
            "GOSSIP_PUBLIC_URL": f"ws://127.0.0.1:{silent.getsockname()[1]}/ws",
        }
        with other, NodeProcess(free_port(), tmp_path / "peer", settings=settings) as peer:
            replicate("sale", peer, site)
            site.server.stop(WITHIN)
            eventually(lambda: "event=peer_left" in peer.tail())


def test_node_stopped_while_connecting_to_bootstrap_peer_still_leaves_cluster(
    tmp_path: Path,
) -> None:
    site, port = Site("uvicorn", "--workers 1", tmp_path), free_port()
    behind = {"GOSSIP_PUBLIC_URL": f"ws://localhost:{port}/ws"}
    site.server.settings["GOSSIP_BOOTSTRAP_PEERS"] = behind["GOSSIP_PUBLIC_URL"]
    with (
        NodeProcess(free_port(), tmp_path / "peer", settings=behind) as peer,
        Network([(port, peer.port)]) as network,
    ):
        network.disturb_node(Trouble.DELAY, 0, 0.3)
        with started(site):
            eventually(lambda: network.open_links, pause=0.01)
            site.server.stop(WITHIN)
            eventually(lambda: peer.client.statuses().get("site") == "inactive")


def test_site_reads_from_database_when_node_fails_to_start(tmp_path: Path) -> None:
    site = Site("daphne", "", tmp_path)
    with started(site):
        site.server.wait_ready()
        with NodeProcess(
            free_port(), tmp_path / "peer", settings={"GOSSIP_BOOTSTRAP_PEERS": site.node.url}
        ) as peer:
            replicate("sale", peer, site)
        site.server.stop(WITHIN)
        site.server.settings["GOSSIP_CLUSTER_KEYS_FILE"] = str(tmp_path / "missing.keys")
        site.start()
        eventually(lambda: site.is_on("sale") is not None)
        assert site.node.client.get("/cluster/readyz").status == 503
        assert site.is_on("sale")
