"""Runs a multi-process node (Redis, web processes and workers), alone or in a cluster."""

import json
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from tests.support.clients.node_client import Client
from tests.support.network.ports import free_ports
from tests.support.nodes.cluster import wait_for_equal_states
from tests.support.nodes.node_process import Launch, NodeProcess, Startable
from tests.support.servers.redis_server import Valkey
from tests.support.waiting import DEADLINE, eventually

STATUS_KEY = "{gossip}:cache:1:view"
"""The Redis key in which the worker caches the node's status for the web processes."""


class Worker(NodeProcess):
    """A worker process. It serves no HTTP, so its `port` is that of one of the web processes."""

    _logged_before = 0
    options: tuple[str, ...] = ("--no-web",)

    def command(self) -> list[str]:
        return [sys.executable, "manage.py", "rungossip", *self.options]

    def start(self) -> None:
        self._logged_before = len(self.output.read_text()) if self.output.exists() else 0
        super().start()

    def has_its_part(self) -> bool:
        """Return True if the worker has become active or a standby since it last started."""
        return "event=standing_by" in self._said or "event=taking_over" in self._said

    @property
    def epoch(self) -> int:
        """The epoch in which this worker took over, or 0 if it hasn't since it last started."""
        _, taken, said = self._said.rpartition("event=taking_over epoch=")
        return int(said.split()[0]) if taken else 0

    @property
    def _said(self) -> str:
        """The worker's log output since it last started."""
        return self.output.read_text()[self._logged_before :]


class ScaledNode(Startable):
    """Web processes and workers with a common data directory and Redis.

    The node announces the address of the first web process.
    """

    def __init__(
        self, directory: Path, *, web: int, workers: int, settings: Mapping[str, str] | None = None
    ) -> None:
        directory.mkdir(parents=True)
        ports = free_ports(web)
        self.url = f"ws://localhost:{ports[0]}/ws"
        self.redis = Valkey(directory)
        self.data_dir = directory / "data"
        shared = {
            "GOSSIP_REDIS_URL": self.redis.url,
            "GOSSIP_DATA_DIR": str(self.data_dir),
            "GOSSIP_PUBLIC_URL": self.url,
            "PUBLIC_URL": f"http://localhost:{ports[0]}",
            **(settings or {}),
        }

        self.web = [
            NodeProcess(port, directory / f"web-{port}", launch=Launch.DAPHNE, settings=shared)
            for port in ports
        ]
        self.workers = [
            Worker(ports[0], directory / f"worker-{number}", settings=shared)
            for number in range(workers)
        ]

    def bring_up(self) -> None:
        """Start Redis and all processes, and wait until they serve."""
        self.redis.start()
        for process in (*self.workers, *self.web):
            process.start()
        self.wait_ready()

    @property
    def clients(self) -> list[Client]:
        """One HTTP client for each web process."""
        return [process.client for process in self.web]

    @property
    def active(self) -> Worker:
        """The running worker that took over last."""
        running = [worker for worker in self.workers if worker.is_running]
        active = max(running, key=lambda worker: worker.epoch, default=None)
        assert active is not None, "no worker runs"
        assert active.epoch, "no worker has taken over"
        return active

    def wait_ready(self, within: float = DEADLINE) -> None:
        """Wait until running web processes serve and running workers are active or stand by."""
        for process in self.web:
            if process.is_running:
                process.wait_ready(within)
        for worker in self.workers:
            if worker.is_running:
                eventually(worker.has_its_part, within=within)

    def wait_for_active(self, other_than: Worker) -> Worker:
        """Wait until another worker has taken over from this one; return it."""

        def taken_over() -> Worker:
            active = self.active
            assert active is not other_than
            return active

        return eventually(taken_over)

    def cached_status(self) -> Any:
        """Return the status that the web processes serve if the worker stops now."""
        stored = self.redis.call("GET", STATUS_KEY)
        assert stored is not None
        return json.loads(stored)

    def kill(self) -> None:
        """Kill all processes."""
        for process in (*self.web, *self.workers):
            process.kill()
        self.redis.kill()


class PlainNode(ScaledNode):
    """Daphne, Redis, and a `rungossip` without options that finds out that it is the worker."""

    def __init__(self, directory: Path, settings: Mapping[str, str] | None = None) -> None:
        super().__init__(directory, web=1, workers=1, settings=settings)
        self.workers[0].options = ()

    def bring_up(self) -> None:
        self.redis.start()
        self.web[0].start()
        eventually((self.data_dir / "processes.lock").exists)
        self.workers[0].start()
        self.wait_ready()


class Mixed:
    """A cluster of one multi-process node and two single-process nodes that join through it."""

    def __init__(self, directory: Path, settings: Mapping[str, str]) -> None:
        self.scaled = ScaledNode(directory / "scaled", web=3, workers=2, settings=settings)
        settings = {**settings, "GOSSIP_BOOTSTRAP_PEERS": self.scaled.url}
        self.single_process = [
            NodeProcess(port, directory / f"node-{port}", settings=settings)
            for port in free_ports(2)
        ]

    @property
    def clients(self) -> list[Client]:
        """One HTTP client for each process that serves HTTP."""
        return [*self.scaled.clients, *(node.client for node in self.single_process)]

    def wait_whole(self) -> None:
        """Wait until every process lists the two other nodes as active."""

        def whole() -> bool:
            ids = {client.node_id() for client in self.clients}
            for client in self.clients:
                statuses = client.statuses()
                active = {name for name, status in statuses.items() if status == "active"}
                assert ids - {client.node_id()} <= active, (client.port, statuses)
            return len(ids) == 1 + len(self.single_process)

        eventually(whole)

    def wait_equal(self) -> dict[str, Any]:
        """Wait until all processes show the same state; return it."""
        return wait_for_equal_states(self.clients)

    def revive(self) -> None:
        """Start or resume all processes, and wait until they form one cluster."""
        if not self.scaled.redis.is_running:
            self.scaled.redis.start()
        for process in (*self.scaled.workers, *self.scaled.web, *self.single_process):
            if process.is_running:
                # A failed test may have left the process paused.
                process.resume()
            else:
                process.start()
        self.scaled.wait_ready()
        for node in self.single_process:
            node.wait_ready()
        self.wait_whole()

    def kill(self) -> None:
        self.scaled.kill()
        for node in self.single_process:
            node.kill()
