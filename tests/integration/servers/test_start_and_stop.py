"""End-to-end tests of a node under each documented start command."""

import http.client
import json
import signal
import socket
import sqlite3
import ssl
import sys
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.support.child_process import ROOT, BackgroundProcess, checkout_environment, run_python
from tests.support.clients.raw_sockets import link, opened, request
from tests.support.network.ports import free_port
from tests.support.nodes.cluster import with_key
from tests.support.servers.certificate import certified
from tests.support.waiting import PROMPTLY, eventually

pytestmark = [pytest.mark.quick, pytest.mark.slow]

APPLICATION = "gossipnode.asgi:application"
JSON = {"Content-Type": "application/json"}


class Launch(NamedTuple):
    """A command line that starts a node. `{port}` is replaced by the port."""

    command: tuple[str, ...]
    sets_port: bool = True
    """Whether it needs `PORT` in the environment."""
    listening: str = "event=listening"
    stopped: int = 0
    """The exit code after SIGTERM."""


RUNGOSSIP = Launch((str(ROOT / "manage.py"), "rungossip"))
DAPHNE = Launch(("-m", "daphne", "-p", "{port}", APPLICATION), sets_port=False)
# uvicorn shuts down cleanly and then re-raises the signal, so its exit code is negative.
UVICORN = Launch(
    ("-m", "uvicorn", "--port", "{port}", APPLICATION),
    listening="running on",
    stopped=-signal.SIGTERM,
)
LAUNCHES = pytest.mark.parametrize(
    "launch", [RUNGOSSIP, DAPHNE, UVICORN], ids=["rungossip", "daphne", "uvicorn"]
)


def started(
    launch: Launch, directory: Path, port: int, env: Mapping[str, str] | None = None
) -> BackgroundProcess:
    """Run the command in this directory, where it keeps its data."""
    command = [sys.executable, *(part.format(port=port) for part in launch.command)]
    environ = {"PORT": str(port)} if launch.sets_port else {}
    variables = checkout_environment(**environ) | dict(env or {})
    return BackgroundProcess(command, env=variables, cwd=directory, warm=True)


@contextmanager
def node(
    launch: Launch, directory: Path, port: int, env: Mapping[str, str] | None = None
) -> Iterator[BackgroundProcess]:
    """Run the command as `started` does, and wait until the node listens."""
    with started(launch, directory, port, env) as process:
        process.wait_for(launch.listening)
        yield process


def complaints(process: BackgroundProcess) -> list[str]:
    return [line for line in process.lines if "gossipnode: " in line]


def write(port: int) -> int:
    body = json.dumps({"key": "k", "value": {"n": 1}})
    return request(port, "POST", "/gossip/data", body=body, headers=JSON)[0]


@LAUNCHES
def test_node_serves_stops_cleanly_and_keeps_data_across_restart(
    launch: Launch, tmp_path: Path
) -> None:
    port = free_port()
    env = {"HOST": "127.0.0.1", "GOSSIP_FANUOT": "3"}
    with node(launch, tmp_path, port, env) as process:
        assert "GOSSIP_FANUOT is not a variable of this node" in process.text
        assert request(port, "GET", "/readyz")[0] == 200
        assert write(port) == 201
        with link(port) as peer:
            assert process.stop() == launch.stopped
            assert peer.close_code == 1000
    assert "Traceback" not in process.text
    # Daphne's command logs requests by default.
    assert ("/readyz" in process.text) == (launch is DAPHNE)
    with node(launch, tmp_path, port, env) as process:
        status, answer = request(port, "GET", "/gossip/data/k")
        assert (status, json.loads(answer)["data"]) == (200, {"n": 1})
        assert process.stop() == launch.stopped


@LAUNCHES
def test_sighup_stops_node_cleanly(launch: Launch, tmp_path: Path) -> None:
    port = free_port()
    with node(launch, tmp_path, port, {"HOST": "127.0.0.1"}) as process, link(port) as peer:
        assert process.stop(signal.SIGHUP) == launch.stopped
        assert peer.close_code == 1000
        assert "event=stopped" in process.text


def test_node_under_nohup_ignores_sighup(tmp_path: Path) -> None:
    port = free_port()
    command = ["nohup", sys.executable, *RUNGOSSIP.command]
    env = checkout_environment(PORT=str(port))
    with BackgroundProcess(command, env=env, cwd=tmp_path) as process:
        process.wait_for(RUNGOSSIP.listening)
        process.child.send_signal(signal.SIGHUP)
        assert write(port) == 201
        assert "event=stopping" not in process.text
        assert process.stop() == 0


@LAUNCHES
def test_stop_ends_open_event_streams_cleanly(launch: Launch, tmp_path: Path) -> None:
    port = free_port()
    with node(launch, tmp_path, port, {"HOST": "127.0.0.1"}) as process:
        with opened(port, b"GET /gossip/events HTTP/1.1\r\nHost: localhost\r\n\r\n") as watcher:
            reading = watcher.makefile("rb")
            lines = iter(reading.readline, b"")
            assert b"event: hello\n" in lines
            assert write(port) == 201
            assert b"event: data_set\n" in lines
            assert process.stop() == launch.stopped
            rest = b"".join(lines)
        # The node ends the stream properly, without waiting for the client to disconnect.
        assert b"event: end\n" in rest
        assert rest.endswith(b"0\r\n\r\n")
        assert "Traceback" not in process.text


@pytest.mark.full
def test_event_stream_client_that_never_reads_is_dropped(tmp_path: Path) -> None:
    port = free_port()
    value = json.dumps({"key": "large", "value": "x" * 131_000})
    with node(UVICORN, tmp_path, port, {"HOST": "127.0.0.1"}), socket.socket() as watcher:
        watcher.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4_096)
        watcher.connect(("127.0.0.1", port))
        watcher.sendall(b"GET /gossip/events HTTP/1.1\r\nHost: localhost\r\n\r\n")
        assert watcher.recv(12) == b"HTTP/1.1 200"
        # The kernel and the server buffer some megabytes before the node has to wait.
        for _ in range(200):
            request(port, "POST", "/gossip/data", body=value, headers=JSON)
            stats = json.loads(request(port, "GET", "/gossip/stats")[1])["stats"]
            if stats["watchersDropped"]:
                break
        assert (stats["watchersDropped"], stats["watchers"]) == (1, 0)


def test_port_in_use_prevents_startup_with_one_line_error(tmp_path: Path) -> None:
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        port = taken.getsockname()[1]
        with started(RUNGOSSIP, tmp_path, port) as process:
            assert process.wait() == 1
    [line] = complaints(process)
    assert f"PORT={port}: cannot listen on 127.0.0.1:{port}" in line
    assert "Traceback" not in process.text


def test_non_local_host_address_prevents_startup_with_one_line_error(tmp_path: Path) -> None:
    host, port = "192.0.2.1", free_port()
    with started(RUNGOSSIP, tmp_path, port, {"HOST": host} | with_key(tmp_path)) as process:
        assert process.wait() == 1
    [line] = complaints(process)
    assert f"HOST={host}: cannot listen on {host}:{port}: " in line
    assert "HOST must be one of this machine's own addresses" in line
    assert "0.0.0.0" in line


@LAUNCHES
def test_invalid_setting_prevents_startup_with_one_line_error(
    launch: Launch, tmp_path: Path
) -> None:
    with started(launch, tmp_path, free_port(), {"GOSSIP_FANOUT": "none"}) as process:
        assert process.wait() == 1
    [line] = process.lines
    assert line.startswith("gossipnode: GOSSIP_FANOUT='none'")


@LAUNCHES
def test_second_node_in_same_data_directory_exits_with_one_line_error(
    launch: Launch, tmp_path: Path
) -> None:
    env = {"GOSSIP_DATA_DIR": str(tmp_path / "shared")}
    with (
        node(RUNGOSSIP, tmp_path, free_port(), env) as first,
        started(launch, tmp_path, free_port(), env) as second,
    ):
        assert second.wait() != 0
        [line] = complaints(second)
        assert str(first.child.pid) in line
        assert "Traceback" not in second.text


def test_daphne_refuses_port_option_that_contradicts_port_variable(tmp_path: Path) -> None:
    with started(DAPHNE, tmp_path, 3002, {"PORT": "3001"}) as process:
        assert process.wait() == 1
    [line] = process.lines
    assert line.startswith("gossipnode: PORT=3001")
    assert "3002" in line


@LAUNCHES
@pytest.mark.full
def test_drain_ignores_second_sigterm_but_is_aborted_by_sigint(
    launch: Launch, tmp_path: Path
) -> None:
    port = free_port()
    with node(
        launch, tmp_path, port, {"HOST": "127.0.0.1", "GOSSIP_DRAIN_TIME": "30000"}
    ) as process:
        process.child.terminate()
        eventually(lambda: request(port, "GET", "/readyz")[0] == 503)
        process.child.terminate()
        assert write(port) == 201
        assert process.stop(signal.SIGINT, PROMPTLY) == -signal.SIGINT


@LAUNCHES
@pytest.mark.full
def test_server_exits_with_one_line_error_after_database_takeover(
    launch: Launch, tmp_path: Path
) -> None:
    port = free_port()
    with node(launch, tmp_path, port, {"HOST": "127.0.0.1", "GOSSIP_DATA_DIR": "d"}) as process:
        with closing(sqlite3.connect(tmp_path / "d" / "gossip.sqlite3")) as other, other:
            other.execute("UPDATE gossip_node SET epoch = epoch + 1")
        with suppress(OSError):
            write(port)
        assert process.wait() == (launch.stopped or 1)
    [line] = complaints(process)
    assert "another process has taken over this node" in line


def test_daphne_process_exits_if_port_is_in_use(tmp_path: Path) -> None:
    with (
        socket.create_server(("127.0.0.1", 0)) as taken,
        started(DAPHNE, tmp_path, taken.getsockname()[1]) as process,
    ):
        process.wait()
    assert "Address already in use" in process.text


def test_writes_are_forbidden_under_uvicorn_if_host_variable_is_unset(tmp_path: Path) -> None:
    port = free_port()
    with node(UVICORN, tmp_path, port):
        assert write(port) == 403


def test_server_without_lifespan_returns_503_that_suggests_rungossip(tmp_path: Path) -> None:
    port = free_port()
    silent = UVICORN._replace(command=(*UVICORN.command, "--lifespan", "off"))
    with node(silent, tmp_path, port):
        status, answer = request(port, "GET", "/gossip/health")
        assert status == 503
        assert "rungossip" in json.loads(answer)["message"]


def test_daphne_honors_options_for_tls_and_proxy_headers_and_access_log_and_timeout(
    tmp_path: Path,
) -> None:
    certificate = certified("localhost", tmp_path)
    options = (
        *("-e", f"ssl:{{port}}:privateKey={certificate}:certKey={certificate}:interface=127.0.0.1"),
        # Use `/dev/stdout`, because Daphne flushes a log file after each line but buffers `-`.
        *("--proxy-headers", "--access-log", "/dev/stdout", "--http-timeout", "4"),
    )
    daphne = Launch(("-m", "daphne", *options, APPLICATION))
    port = free_port()
    trust = ssl.create_default_context(cafile=certificate)
    # Offer HTTP/2 and HTTP/1.1 through ALPN, as browsers do.
    trust.set_alpn_protocols(["h2", "http/1.1"])
    with node(daphne, tmp_path, port, {"HOST": "127.0.0.1"}) as process:
        client = http.client.HTTPSConnection("localhost", port, timeout=PROMPTLY, context=trust)
        with closing(client):
            client.request("GET", "/readyz", headers={"X-Forwarded-For": "192.0.2.1"})
            assert client.getresponse().read() == b'{"success":true,"ready":true}'
            assert "192.0.2.1:0 - - [" in process.wait_for('"GET /readyz" 200 29')
            client.request("GET", "/gossip/events")
            with client.getresponse() as events, suppress(http.client.IncompleteRead):
                # Daphne's `--http-timeout` ends the stream long before the client times out.
                events.read()


def test_rungossip_help_lists_environment_variables(tmp_path: Path) -> None:
    assert "GOSSIP_BOOTSTRAP_PEERS" in run_python("manage.py", "rungossip", "--help").stdout
    assert list(tmp_path.iterdir()) == []
