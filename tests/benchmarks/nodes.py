"""Starts and observes nodes that have the default settings, for use in benchmarks."""

import ctypes
import os
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple, Protocol

from gossip.core.machine.context import LATE_FOR
from tests.support.network.ports import free_port
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.node_process import Launch, NodeProcess, started
from tests.support.servers.redis_server import valkey
from tests.support.waiting import eventually

TICK = 0.002
"""Seconds between two checks of a condition that is timed."""
PATIENCE = 300
"""Seconds after which a case gives up waiting."""
REST = LATE_FOR + 5
"""Seconds to wait after starting many nodes.

Starting them overloads the cores. A node whose timers ran late waits longer before it suspects a
peer, which would distort the failure detection times.
"""

_LIBC = ctypes.CDLL(None)


class Process(Protocol):
    """A running process, such as a node or a Serf agent."""

    @property
    def pid(self) -> int: ...


@contextmanager
def cluster(
    size: int, launch: Launch = Launch.RUNGOSSIP, checkout: Path | None = None
) -> Iterator[Cluster]:
    """Run a cluster of `size` connected nodes, using the code in `checkout` if one is given."""
    with tempfile.TemporaryDirectory() as directory:
        nodes = Cluster(Path(directory), size, launch=launch)
        for node in nodes:
            node.prefix = () if checkout is None else ("env", "-C", str(checkout))
        with nodes:
            yield nodes


@contextmanager
def single(launch: Launch = Launch.RUNGOSSIP) -> Iterator[NodeProcess]:
    """Run a single node."""
    with cluster(1, launch) as nodes:
        yield nodes.nodes[0]


class _Worker(NodeProcess):
    def command(self) -> list[str]:
        return [*super().command(), "--no-web"]


class _Redis(NamedTuple):
    pid: int


@contextmanager
def split() -> Iterator[tuple[NodeProcess, Process, Process]]:
    """Run a single node that consists of Daphne, a worker and Redis, and yield those processes."""
    with tempfile.TemporaryDirectory() as directory, valkey() as redis:
        port = free_port()
        shared = {"GOSSIP_REDIS_URL": redis.tcp_url, "GOSSIP_DATA_DIR": f"{directory}/data"}
        worker = _Worker(port, Path(directory, "worker"), settings=shared)
        web = NodeProcess(port, Path(directory, "web"), launch=Launch.DAPHNE, settings=shared)
        with started(worker), web:
            yield web, worker, _Redis(redis.call("INFO", "server")["process_id"])


def start(node: NodeProcess, pause: float = TICK) -> float:
    """Start a node; return the seconds until it is ready."""
    began = time.perf_counter()
    node.start()
    eventually(node.client.is_ready, within=PATIENCE, pause=pause)
    return time.perf_counter() - began


def settle(node: NodeProcess, idle: float = 0.5) -> None:
    """Wait until the node uses almost no CPU time during `idle` seconds."""
    used = -1.0

    def rests() -> bool:
        nonlocal used
        before, used = used, node.cpu_seconds()
        # Allow one 10 ms tick of the CPU clock, because an idle node still probes its peers.
        return used - before < 0.015

    eventually(rests, within=PATIENCE, pause=idle)


def key_count(node: NodeProcess) -> int:
    """The number of keys that the node has."""
    count: int = node.client.stats()["keys"]
    return count


def cpu(node: Process) -> float:
    """Return the CPU time that a process has used, including threads that have exited.

    This is more precise than `NodeProcess.cpu_seconds`, which counts in steps of 10 ms.
    """
    clock = ctypes.c_int()
    if error := _LIBC.clock_getcpuclockid(node.pid, ctypes.byref(clock)):
        raise OSError(error, os.strerror(error))
    return time.clock_gettime(clock.value)
