"""`make cluster`: three nodes on this machine, to look at and to break.

Two are one process each; the third is two web processes and two workers, with a Redis server that
the first worker starts. `PORT` is the first of four ports, and variables that may be the same for
every node are passed on. Data and logs are in a temporary directory, which is removed in the end.

This program must have only one thread. Linux signals a child at the end of each thread that may be
its parent, and a second SIGTERM would keep the child from a graceful shutdown.
"""

import ctypes
import http.client
import json
import os
import secrets
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from types import FrameType
from typing import Any, Final

from redis import Redis
from redis.exceptions import RedisError

from gossip.conf.variables import FIELDS
from gossip.core.errors import ConfigurationError
from gossip.host.redis.server import SOCKET, socket_url
from gossip.utils.escaping import for_stream

NODES: Final = 3
PORTS: Final = 4
"""One for each node of one process, and one for each web process."""
START_TIMEOUT: Final = 60.0
"""Seconds within which all nodes must list each other; it takes some five."""
STOP_TIMEOUT: Final = 6.0
"""Seconds after which a process is killed: it ends within five."""
POLL_INTERVAL: Final = 0.2
"""Seconds between two checks of the nodes."""
TAIL: Final = 2_000
"""Characters that are shown of the log of a failed process."""

_ROOT: Final = Path(__file__).parent.parent
_PR_SET_PDEATHSIG: Final = 1
_PER_NODE_VARIABLES: Final = frozenset(
    {
        *("PORT", "HOST", "PUBLIC_URL", "GOSSIP_PUBLIC_URL", "NODE_ID", "GOSSIP_NODE_NAME"),
        *("NODE_STATE_FILE", "GOSSIP_DATA_DIR", "DATABASE_URL"),
        *("GOSSIP_REDIS_URL", "GOSSIP_REDIS_PREFIX"),
        *("GOSSIP_BOOTSTRAP_PEERS", "P2P_BOOTSTRAP_PEERS", "P2P_PORT"),
        # This program reads from the nodes over plain HTTP, and without a token.
        *("GOSSIP_TLS_CERT_FILE", "GOSSIP_TLS_KEY_FILE", "GOSSIP_READ_ACCESS"),
    }
)


class DemoProcess:
    """One process of the cluster; its log is beside its data."""

    def __init__(
        self, name: str, options: Iterable[str], settings: Mapping[str, str], directory: Path
    ) -> None:
        self.name = name
        self._command = (sys.executable, "manage.py", "rungossip", *options)
        self._environment = {**_common(), **settings}
        self._log = directory / f"{name}.log"
        self._running: subprocess.Popen[bytes] | None = None
        self._exit_reported = False

    @property
    def pid(self) -> int | None:
        return None if self._running is None else self._running.pid

    def start(self) -> None:
        """Start it in a session of its own, so that Ctrl-C only reaches this program."""
        with self._log.open("ab") as log:
            self._running = subprocess.Popen(  # noqa: S603  # a command of our own
                self._command,
                cwd=_ROOT,
                env=self._environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
                preexec_fn=partial(_end_with, os.getpid()),  # noqa: PLW1509  # there is one thread
            )

    def exit_status(self) -> str | None:
        """Return how it ended; None if it is running or was not started."""
        code = None if self._running is None else self._running.poll()
        if code is None:
            return None
        how = signal.Signals(-code).name if code < 0 else f"exit code {code}"
        return f"{self.name} ended ({how})"

    def new_exit(self) -> str | None:
        """Return how it ended, but only once."""
        exit_status = None if self._exit_reported else self.exit_status()
        self._exit_reported = exit_status is not None or self._exit_reported
        return exit_status

    def log_tail(self) -> str:
        """Return the end of its log."""
        return self._log.read_text()[-TAIL:]

    def signal_stop(self) -> None:
        """Request a graceful shutdown, if it was started."""
        if self._running is not None:
            self._running.terminate()

    def wait(self) -> None:
        """Wait for its end, and kill it after `STOP_TIMEOUT`."""
        if self._running is None:
            return
        try:
            self._running.wait(STOP_TIMEOUT)
        except subprocess.TimeoutExpired:
            self._running.kill()
            self._running.wait()


class DemoCluster:
    """All processes, on `port` and the ports that follow."""

    def __init__(self, port: int, directory: Path) -> None:
        self.ports = range(port, port + PORTS)
        self.directory = directory
        self.user = os.environ.get("DJANGO_SUPERUSER_USERNAME") or "admin"
        self.password = os.environ.get("DJANGO_SUPERUSER_PASSWORD") or secrets.token_hex(8)
        one, two, *web = self.ports
        self.nodes = [
            self._process(f"node-{number}", at, at) for number, at in enumerate((one, two), 1)
        ]
        self.web = [self._process(f"web-{number}", at, web[0]) for number, at in enumerate(web, 1)]
        self.active = self._process("worker-1", web[0], web[0], "--no-web", "--with-redis")
        self.standby = self._process("worker-2", web[0], web[0], "--no-web")

    @property
    def processes(self) -> list[DemoProcess]:
        return [*self.nodes, *self.web, self.active, self.standby]

    def start(self) -> None:
        """Start all but the standby, which has to start after the active worker."""
        for process in (*self.nodes, *self.web, self.active):
            process.start()

    def has_converged(self) -> bool:
        """Whether every node lists the others. Raises `ConfigurationError` if a process ended."""
        for process in self.processes:
            if (exit_status := process.exit_status()) is not None:
                raise ConfigurationError(f"{exit_status}\n{process.log_tail()}")
        found = [_members(port) for port in self.ports]
        return all(len(members) == NODES and members == found[0] for members in found)

    def stop(self) -> None:
        """Stop all: nodes and web processes first, the worker that runs Redis last."""
        for together in ((*self.nodes, *self.web), (self.standby,), (self.active,)):
            for process in together:
                process.signal_stop()
            for process in together:
                process.wait()
        # Redis still runs if the worker that started it was killed.
        with suppress(RedisError), Redis(unix_socket_path=str(self._scaled / SOCKET)) as redis:
            redis.shutdown(nosave=True)

    @property
    def _scaled(self) -> Path:
        return self.directory / "node-3"

    def _process(self, name: str, port: int, public: int, *options: str) -> DemoProcess:
        """Return a process with this port; its node announces the port `public`."""
        settings = {
            "PORT": str(port),
            "PUBLIC_URL": f"http://localhost:{public}",
            "GOSSIP_PUBLIC_URL": _endpoint(public),
            "GOSSIP_DATA_DIR": str(self.directory / name),
            "GOSSIP_BOOTSTRAP_PEERS": ",".join(_endpoint(each) for each in self.ports[:NODES]),
            "DJANGO_SUPERUSER_USERNAME": self.user,
            "DJANGO_SUPERUSER_PASSWORD": self.password,
        }
        if public == self.ports[NODES - 1]:
            settings["GOSSIP_DATA_DIR"] = str(self._scaled)
            settings["GOSSIP_REDIS_URL"] = socket_url(self._scaled)
        return DemoProcess(name, options, settings, self.directory)


class Stopped(Exception):
    """A stop signal was received."""


class Signals:
    """The signals that end the program. They are noted at once, and take effect in `pause`."""

    def __init__(self) -> None:
        self._received = False
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            signal.signal(number, self._note)

    def pause(self) -> None:
        """Wait a moment. Raises `Stopped`."""
        if self._received:
            raise Stopped
        time.sleep(POLL_INTERVAL)

    def _note(self, _number: int, _frame: FrameType | None) -> None:
        self._received = True


def run(port: int) -> None:
    """Run a cluster until a signal. Raises `ConfigurationError`."""
    signals = Signals()
    _check_free(range(port, port + PORTS))
    with TemporaryDirectory(prefix="gossip-cluster-") as directory:
        cluster = DemoCluster(port, Path(directory))
        try:
            _supervise(cluster, signals)
        except Stopped:
            _print("stopping")
        finally:
            cluster.stop()


def _supervise(cluster: DemoCluster, signals: Signals) -> None:
    _print(f"starting {NODES} nodes, with logs in {cluster.directory}")
    cluster.start()
    deadline = time.monotonic() + START_TIMEOUT
    while not cluster.has_converged():
        if time.monotonic() > deadline:
            raise ConfigurationError(f"not one cluster after {START_TIMEOUT:g} seconds")
        signals.pause()
    cluster.standby.start()
    _print(_welcome(cluster))
    while True:
        for process in cluster.processes:
            if (new_exit := process.new_exit()) is not None:
                _print(new_exit)
        signals.pause()


def _welcome(cluster: DemoCluster) -> str:
    one, *_, last = cluster.ports
    pages = "".join(
        f"  http://localhost:{port}/  node {min(number, NODES)}, pid {process.pid}\n"
        for number, (port, process) in enumerate(
            zip(cluster.ports, (*cluster.nodes, *cluster.web), strict=True), start=1
        )
    )
    # A password that the user has chosen may be in use elsewhere, so it stays off the screen.
    chosen = os.environ.get("DJANGO_SUPERUSER_PASSWORD")
    password = "in DJANGO_SUPERUSER_PASSWORD" if chosen else cluster.password
    return (
        f"\nThey are one cluster. Their status pages:\n{pages}"
        f"Node 3 is two web processes, a worker, pid {cluster.active.pid}, and one that stands by,"
        f" pid {cluster.standby.pid}.\n"
        f"Each has an admin at /admin/, with the user {cluster.user} and the password {password}\n"
        "Write at one node, and read at another:\n"
        f"  curl -X POST http://localhost:{one}/gossip/data -H 'Content-Type: application/json'"
        """ -d '{"key": "greeting", "value": "hello"}'\n"""
        f"  curl http://localhost:{last}/gossip/data/greeting\n"
        "Kill any of them to see what the others make of it. Ctrl-C stops all and removes their"
        " data."
    )


def _members(port: int) -> frozenset[str]:
    """Return the active members as the node on this port lists them; none without a response."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=1)
    try:
        connection.request("GET", "/gossip/peers")
        response = connection.getresponse()
        body: Any = json.load(response)
    except (OSError, http.client.HTTPException, ValueError):
        return frozenset()
    finally:
        connection.close()
    return frozenset(peer["nodeId"] for peer in body.get("peers", ()))


def _check_free(ports: Sequence[int]) -> None:
    for port in ports:
        with socket.socket() as probe:
            # As servers do, so that a port with old connections in TIME_WAIT counts as free.
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind(("127.0.0.1", port))
            except (OSError, OverflowError) as error:
                raise ConfigurationError(
                    f"PORT={ports[0]}: the cluster takes ports {ports[0]} to {ports[-1]}, and"
                    f" {port} cannot be bound ({getattr(error, 'strerror', None) or error}); stop"
                    " what listens there, or set PORT to another"
                ) from error


def _common() -> dict[str, str]:
    """Return our environment without what differs between the nodes."""
    return {name: value for name, value in os.environ.items() if name not in _PER_NODE_VARIABLES}


def _end_with(parent: int) -> None:
    """Have Linux send SIGTERM to this child if its parent is killed."""
    if sys.platform == "linux":
        # The parent's handler would swallow the signal until the child's program runs.
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGTERM)
        if os.getppid() != parent:
            # It was killed before we asked.
            signal.raise_signal(signal.SIGTERM)


def _endpoint(port: int) -> str:
    return f"ws://localhost:{port}/ws"


def _print(text: str) -> None:
    sys.stdout.write(for_stream(f"{text}\n", sys.stdout))
    sys.stdout.flush()


def main() -> int:
    """Run a cluster; errors go to standard error."""
    try:
        run(FIELDS["port"].read(os.environ))
    except ConfigurationError as error:
        sys.stderr.write(for_stream(f"gossipnode: {error}\n", sys.stderr))
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
