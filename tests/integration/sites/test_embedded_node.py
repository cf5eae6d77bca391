"""A site behaves the same with and without a node, under every server."""

import asyncio
import json
import sys
from collections.abc import AsyncIterator, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from django.test import override_settings
from structlog.testing import capture_logs
from websockets.exceptions import ConnectionClosed
from websockets.sync.client import connect

from gossip.host.entry import embedded
from gossip.runtime import registry
from gossip.utils.process_detection import is_tested
from tests.support.child_process import ROOT, BackgroundProcess, checkout_environment
from tests.support.clients.raw_sockets import get, opened, read_to_end, request
from tests.support.marks import mostly_full
from tests.support.network.ports import free_port
from tests.support.nodes.cluster import with_key
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import eventually

pytestmark = pytest.mark.quick

APPLICATION = "tests.support.sites.asgi_site.asgi:application"
SERVERS = {
    "daphne": f"daphne -p {{port}} --websocket-max-message-size 2000 {APPLICATION}",
    "runserver": "django runserver --noreload {port}",
    "uvicorn": f"uvicorn --port {{port}} --ws-max-size 2000 {APPLICATION}",
    "gunicorn": f"gunicorn -b 127.0.0.1:{{port}} -k asgi --no-control-socket {APPLICATION}",
}


@pytest.fixture(scope="module")
def peer(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    directory = tmp_path_factory.mktemp("peer")
    with NodeProcess(free_port(), directory / "node", settings=with_key(directory)) as node:
        yield node


def serve(typed: str, env: dict[str, str], cwd: Path, *, warm: bool = True) -> BackgroundProcess:
    command = [sys.executable, *typed.split()]
    env = {"GOSSIP_DATA_DIR": str(cwd / "node")} | env
    return BackgroundProcess(command, env=checkout_environment(**env), cwd=cwd, warm=warm)


def answer(port: int, path: str, body: bytes | None = None) -> tuple[int, bytes] | None:
    try:
        return request(port, "POST" if body else "GET", path, body=body)
    except OSError:
        return None


def chat(port: int) -> list[str]:
    heard = []
    with connect(f"ws://localhost:{port}/chat", proxy=None) as link:
        try:
            for size in 1_000, 3_000:
                link.send("x" * size)
                heard.append(link.recv(20))
        except ConnectionClosed:
            heard.append("closed")
    return heard


def observe(server: str, directory: Path, peer: NodeProcess | None) -> dict[str, object]:
    """Run the site and return what clients see. With `peer`, embed a node that joins it."""
    directory.mkdir()
    port = free_port()
    env = {
        "DJANGO_SETTINGS_MODULE": "tests.support.sites.asgi_site.settings",
        "PUBLIC_URL": "/static",
        "PORT": str(port),
    }
    if peer is not None:
        env |= {"WITH_NODE": "1", "NODE_ID": server, "GOSSIP_BOOTSTRAP_PEERS": peer.url}
        env |= peer.settings
    typed = f"-m {SERVERS[server].format(port=port)}"
    with serve(typed, env, directory) as process, ThreadPoolExecutor() as pool:
        seen: dict[str, object] = {"home": eventually(lambda: answer(port, "/"))}
        seen["upload"] = answer(port, "/upload", b"x" * 3_000_000)
        seen["process"] = json.loads(request(port, "GET", "/process")[1])
        seen["chat"] = chat(port)
        if peer is not None:
            eventually(lambda: peer.client.statuses().get(server) == "active")
        # Skip this under Daphne, which aborts requests that are in progress when it stops.
        if server in {"uvicorn", "gunicorn"}:
            last = pool.submit(answer, port, "/slow")
            process.wait_for("site: under way")
            process.child.terminate()
            process.wait_for("Shutting down" if server == "uvicorn" else "Handling signal: term")
            (directory / "go").touch()
            seen["last request"] = last.result()
        else:
            process.child.terminate()
        seen["exit"] = process.wait()
    seen["log"] = [line for line in process.lines if line.startswith(("site: ", "Traceback"))]
    return seen


@pytest.mark.slow
@pytest.mark.parametrize("server", mostly_full(SERVERS))
def test_site_behaves_identically_with_and_without_embedded_node(
    server: str, tmp_path: Path, peer: NodeProcess
) -> None:
    alone = observe(server, tmp_path / "alone", None)
    assert (alone["home"], alone["upload"]) == ((200, b"home"), (200, b"3000000"))
    assert observe(server, tmp_path / "guest", peer) == alone
    # The node left the cluster cleanly, even though the server closed its WebSockets first.
    eventually(lambda: peer.client.statuses()[server] == "inactive")


@pytest.mark.parametrize("drain_time", ["0", "100"])
@pytest.mark.full
def test_event_stream_ends_on_sigterm_even_if_asgi_scope_has_no_server_address(
    drain_time: str, tmp_path: Path
) -> None:
    """`test_server_reloads_and_crashes.py` covers the servers whose listening socket is found."""
    port = free_port()
    env = {
        "DJANGO_SETTINGS_MODULE": "tests.support.sites.asgi_site.settings",
        "WITH_NODE": "1",
        "PORT": str(port),
        "GOSSIP_DRAIN_TIME": drain_time,
        "GOSSIP_READ_ACCESS": "open",
    }
    typed = f"-m uvicorn --port {port} tests.support.sites.asgi_site.asgi:without_address"
    with serve(typed, env, tmp_path) as process:
        eventually(lambda: answer(port, "/"))
        with opened(port, get(b"/cluster/gossip/events", b"Connection: close")) as sock:
            assert sock.recv(12) == b"HTTP/1.1 200"
            process.child.terminate()
            sock.settimeout(10)
            assert b'"reason":"stopping"' in read_to_end(sock)
        process.wait()
    assert "site: pool closed" in process.text


@pytest.mark.full
def test_open_event_stream_does_not_delay_exit_when_uvicorn_reaches_max_requests(
    tmp_path: Path,
) -> None:
    port = free_port()
    env = {"PORT": str(port), "HOST": "127.0.0.1", "GOSSIP_DATA_DIR": str(tmp_path / "node")}
    typed = f"-m uvicorn --port {port} --limit-max-requests 5 gossipnode.asgi:application"
    with serve(typed, env, ROOT, warm=False) as process:
        process.wait_for("Uvicorn running")
        with opened(port, get(b"/gossip/events", b"Connection: close")) as sock:
            assert sock.recv(12) == b"HTTP/1.1 200"
            eventually(lambda: answer(port, "/healthz") is None)
            # Use a timeout below the heartbeat interval, or heartbeats would keep the read going.
            sock.settimeout(10)
            assert b'"reason":"stopping"' in read_to_end(sock)
        assert process.wait() == 0


# The lifespan of a site


async def served(site, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Run the site's lifespan with a fake embedded node, and return the events in order."""
    happened: list[str] = []
    asked: asyncio.Queue = asyncio.Queue()
    asked.put_nowait({"type": "lifespan.startup"})

    @asynccontextmanager
    async def node(_guest) -> AsyncIterator[None]:
        happened.append("node starts")
        yield
        happened.append("node stops")

    async def send(message) -> None:
        happened.append(message["type"].removeprefix("lifespan."))
        asked.put_nowait({"type": "lifespan.shutdown"})

    monkeypatch.setattr(embedded, "is_tested", lambda: False)
    monkeypatch.setattr(embedded.EmbeddedApplication, "_node", node)
    await embedded.EmbeddedApplication(site)({"type": "lifespan"}, asked.get, send)
    return happened


async def refuses(scope, receive, send) -> None:
    raise ValueError("as Django's handler does")


async def ignores(scope, receive, send) -> None:
    await receive()


async def only_starts(scope, receive, send) -> None:
    await receive()
    await send({"type": "lifespan.startup.complete"})


async def fails(scope, receive, send) -> None:
    await receive()
    await send({"type": "lifespan.startup.failed"})


@pytest.mark.parametrize("site", [refuses, ignores, only_starts])
async def test_node_starts_and_stops_if_site_has_missing_or_partial_lifespan(
    site, monkeypatch: pytest.MonkeyPatch
) -> None:
    order = ["node starts", "startup.complete", "node stops", "shutdown.complete"]
    assert await served(site, monkeypatch) == order


async def test_node_stops_when_site_startup_fails(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    assert await served(fails, monkeypatch) == ["node starts", "node stops", "startup.failed"]


async def test_exception_in_site_startup_is_logged(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def breaks(scope, receive, send) -> None:
        await receive()
        raise ConnectionRefusedError

    with capture_logs() as logs:
        await served(refuses, monkeypatch)
        assert "startup.complete" in await served(breaks, monkeypatch)
    assert [entry["event"] for entry in logs] == ["site_startup_failed"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("server", "warnings"),
    [
        (f"{SERVERS['uvicorn']} --lifespan off", 1),
        *(pytest.param(line, 0, marks=pytest.mark.full) for line in SERVERS.values()),
    ],
    ids=["off", *SERVERS],
)
def test_warning_about_missing_lifespan_is_logged_once_if_lifespan_is_disabled(
    server: str, warnings: int, tmp_path: Path
) -> None:
    port = free_port()
    env = {
        "DJANGO_SETTINGS_MODULE": "tests.support.sites.asgi_site.settings",
        "WITH_NODE": "1",
        "PORT": str(port),
    }
    typed = f"-m {server.format(port=port)}"
    with serve(typed, env, tmp_path) as process:
        assert eventually(lambda: answer(port, "/")) == answer(port, "/")
        process.child.terminate()
        process.wait()
    assert process.text.count("event=no_lifespan") == warnings


async def test_embedded_node_does_not_start_during_django_tests(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(registry, "_runs_itself", False)
    with pytest.raises(ValueError, match="as Django's handler does"):
        await embedded.EmbeddedApplication(refuses)(
            {"type": "lifespan"}, asyncio.Queue().get, print
        )
    assert not registry.has_own_node()


def test_django_test_run_is_detected_even_if_allowed_hosts_is_overridden() -> None:
    with override_settings(ALLOWED_HOSTS=["shop.example"]):
        assert is_tested()
