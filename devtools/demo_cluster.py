"""Implements `make cluster`, which runs three nodes on this machine for experiments.

Two nodes have one process each. The third has two web processes, two workers, and a Redis server
that the first worker starts. The cluster uses four consecutive ports, starting at `PORT`. The nodes
inherit all environment variables except those that must differ between them. Data and logs are kept
in a temporary directory, which is removed on exit.

This program must stay single-threaded. Linux sends the parent-death signal to a child whenever a
thread that acts as its parent exits, and a second SIGTERM would abort the child's graceful
shutdown.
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
from gossip.texts.escaping import for_stream

NODES: Final = 3
PORTS: Final = 4
"""The number of ports used: one for each single-process node, and one for each web process."""
START_TIMEOUT: Final = 60.0
"""The number of seconds within which all nodes must list each other. It usually takes about five.
"""
STOP_TIMEOUT: Final = 6.0
"""The seconds to wait for a process to exit before killing it. A shutdown takes at most five."""
POLL_INTERVAL: Final = 0.2
"""Seconds between two checks of the nodes."""
TAIL: Final = 2_000
"""The number of characters to show from the end of a failed process's log."""

_ROOT: Final = Path(__file__).parent.parent
_PR_SET_PDEATHSIG: Final = 1
_PER_NODE_VARIABLES: Final = frozenset(
    {
        *("PORT", "HOST", "PUBLIC_URL", "GOSSIP_PUBLIC_URL", "NODE_ID", "GOSSIP_NODE_NAME"),
        *("NODE_STATE_FILE", "GOSSIP_DATA_DIR", "DATABASE_URL"),
        *("GOSSIP_REDIS_URL", "GOSSIP_REDIS_PREFIX", "GOSSIP_BOOTSTRAP_PEERS"),
        # This program reads from the nodes over plain HTTP, and without a token.
        *("GOSSIP_TLS_CERT_FILE", "GOSSIP_TLS_KEY_FILE", "GOSSIP_READ_ACCESS"),
        *("GOSSIP_API_TOKENS", "GOSSIP_READ_TOKENS", "GOSSIP_TOKENS_FILE"),
    }
)


class DemoProcess:
    """One process of the demo cluster, which logs to a file in the cluster's directory."""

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
        """Start the process in a new session, so that Ctrl-C reaches only this program."""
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
        """Describe how the process exited, or return None if it is running or wasn't started."""
        code = None if self._running is None else self._running.poll()
        if code is None:
            return None
        how = signal.Signals(-code).name if code < 0 else f"exit code {code}"
        return f"{self.name} ended ({how})"

    def new_exit(self) -> str | None:
        """Describe how the process exited. Return None if it hasn't, or if this was reported."""
        exit_status = None if self._exit_reported else self.exit_status()
        self._exit_reported = exit_status is not None or self._exit_reported
        return exit_status

    def log_tail(self) -> str:
        """Return the end of the process's log."""
        return self._log.read_text()[-TAIL:]

    def signal_stop(self) -> None:
        """Ask the process to shut down gracefully, if it was started."""
        if self._running is not None:
            self._running.terminate()

    def wait(self) -> None:
        """Wait for the process to exit, and kill it after `STOP_TIMEOUT`."""
        if self._running is None:
            return
        try:
            self._running.wait(STOP_TIMEOUT)
        except subprocess.TimeoutExpired:
            self._running.kill()
            self._running.wait()


class DemoCluster:
    """All processes of the demo cluster, which listen on consecutive ports from `port`."""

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
        """Start all processes except the standby worker, which must start after the active one."""
        for process in (*self.nodes, *self.web, self.active):
            process.start()

    def has_converged(self) -> bool:
        """Return True if all nodes list each other. Raises `ConfigurationError` if one exited."""
        for process in self.processes:
            if (exit_status := process.exit_status()) is not None:
                raise ConfigurationError(f"{exit_status}\n{process.log_tail()}")
        found = [_members(port) for port in self.ports]
        return all(len(members) == NODES and members == found[0] for members in found)

    def stop(self) -> None:
        """Stop all processes. The active worker stops last, because it runs Redis."""
        for together in ((*self.nodes, *self.web), (self.standby,), (self.active,)):
            for process in together:
                process.signal_stop()
            for process in together:
                process.wait()
        # Shut down Redis explicitly, because it keeps running if the worker was killed.
        with suppress(RedisError), Redis(unix_socket_path=str(self._scaled / SOCKET)) as redis:
            redis.shutdown(nosave=True)

    @property
    def _scaled(self) -> Path:
        return self.directory / "node-3"

    def _process(self, name: str, port: int, public: int, *options: str) -> DemoProcess:
        """Create a process that listens on `port`, for the node that advertises port `public`."""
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
    """Records stop signals when they arrive, so that the next `pause` call raises `Stopped`."""

    def __init__(self) -> None:
        self._received = False
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            signal.signal(number, self._note)

    def pause(self) -> None:
        """Sleep for `POLL_INTERVAL`, or raise `Stopped` if a stop signal has arrived."""
        if self._received:
            raise Stopped
        time.sleep(POLL_INTERVAL)

    def _note(self, _number: int, _frame: FrameType | None) -> None:
        self._received = True


def run(port: int) -> None:
    """Run the demo cluster until a stop signal. Raises `ConfigurationError` if it can't start."""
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
            raise ConfigurationError(f"The nodes didn't connect within {START_TIMEOUT:g} seconds.")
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
    # Don't print a password that the user chose, because it may be in use elsewhere.
    chosen = os.environ.get("DJANGO_SUPERUSER_PASSWORD")
    password = "in DJANGO_SUPERUSER_PASSWORD" if chosen else cluster.password
    return (
        f"\nThe cluster is running. The status pages:\n{pages}"
        f"Node 3 is two web processes, a worker, pid {cluster.active.pid}, and a standby worker,"
        f" pid {cluster.standby.pid}.\n"
        f"Each has an admin at /admin/, with the user {cluster.user} and the password {password}\n"
        "Write at one node, and read at another:\n"
        f"  curl -X POST http://localhost:{one}/gossip/data -H 'Content-Type: application/json'"
        """ -d '{"key": "greeting", "value": "hello"}'\n"""
        f"  curl http://localhost:{last}/gossip/data/greeting\n"
        "Kill a process to see how the others react. Ctrl-C stops them all and removes their data."
    )


def _members(port: int) -> frozenset[str]:
    """Return the IDs of a node's active members, or an empty set if the node doesn't respond."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=1)
    try:
        connection.request("GET", "/gossip/peers")
        response = connection.getresponse()
        body: Any = json.load(response)
    except OSError, http.client.HTTPException, ValueError:
        return frozenset()
    finally:
        connection.close()
    return frozenset(peer["nodeId"] for peer in body.get("peers", ()))


def _check_free(ports: Sequence[int]) -> None:
    for port in ports:
        with socket.socket() as probe:
            # Set SO_REUSEADDR as servers do, so that connections in TIME_WAIT don't block the port.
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
    """Return this process's environment, without the variables that are set for each node."""
    return {name: value for name, value in os.environ.items() if name not in _PER_NODE_VARIABLES}


def _end_with(parent: int) -> None:
    """Have Linux send SIGTERM to this child if its parent is killed."""
    if sys.platform == "linux":
        # Reset the inherited signal handler, which would swallow SIGTERM until the child calls
        # exec.
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGTERM)
        if os.getppid() != parent:
            # The parent died before the `prctl` call, so Linux won't send the signal.
            signal.raise_signal(signal.SIGTERM)


def _endpoint(port: int) -> str:
    return f"ws://localhost:{port}/ws"


def _print(text: str) -> None:
    sys.stdout.write(for_stream(f"{text}\n", sys.stdout))
    sys.stdout.flush()


def main() -> int:
    """Run the demo cluster, print any configuration error, and return the exit code."""
    try:
        run(FIELDS["port"].read(os.environ))
    except ConfigurationError as error:
        sys.stderr.write(for_stream(f"gossipnode: {error}\n", sys.stderr))
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
