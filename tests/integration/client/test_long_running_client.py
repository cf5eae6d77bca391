"""Tests a long-running client against real nodes: faults, restores and the last release."""

import asyncio
import shutil
import sqlite3
import threading
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from itertools import count
from pathlib import Path

import pytest

from gossipnode.client import AsyncClient, Change, Client, Gap, Message, Unavailable
from tests.support.child_process import ROOT, run_python
from tests.support.clients.cli_process import Script
from tests.support.network.network_fault_proxy import Network
from tests.support.network.ports import free_port, free_ports
from tests.support.nodes import earlier_releases
from tests.support.nodes.cluster import Cluster
from tests.support.nodes.node_process import NodeProcess
from tests.support.nodes.shared_node import url
from tests.support.waiting import DEADLINE, eventually

pytestmark = [pytest.mark.quick, pytest.mark.full]

LAST = "s/last"
"""A `Service` stops once it has received both a key and a message topic with this name."""


class Service:
    """An application that watches keys and listens for messages with the prefix `s/`.

    It runs in background threads, and uses either `Client` or `AsyncClient`.
    """

    def __init__(self, urls: list[str], *, is_async: bool) -> None:
        self.state: dict[str, object] = {}
        self.heard: list[object] = []
        self.via = ""
        self._urls = urls
        jobs: list[Callable[[], None]] = [self._watch, self._listen]
        if is_async:
            jobs = [lambda: asyncio.run(self._both())]
        self.threads = [threading.Thread(target=job, daemon=True) for job in jobs]
        for thread in self.threads:
            thread.start()

    def wait_for_end(self) -> None:
        for thread in self.threads:
            thread.join(DEADLINE)
            assert not thread.is_alive()

    def _watch(self) -> None:
        with Client(self._urls) as client:
            any(map(self._apply, client.watch("s/", current=True)))

    def _listen(self) -> None:
        with Client(self._urls) as client, client.listen("s/") as messages:
            any(map(self._hear, messages))

    async def _both(self) -> None:
        async def watch() -> None:
            async for change in client.watch("s/", current=True):
                if self._apply(change):
                    return

        async with AsyncClient(self._urls) as client, asyncio.TaskGroup() as tasks:
            tasks.create_task(watch())
            async with await client.listen("s/") as messages:
                async for message in messages:
                    if self._hear(message):
                        break

    def _apply(self, change: Change) -> bool:
        changed = self.state | {change.key: change.value}
        self.state = {key: value for key, value in changed.items() if value is not None}
        return change.key == LAST

    def _hear(self, message: Message | Gap) -> bool:
        if isinstance(message, Gap):
            return False
        self.heard.append(message.value)
        self.via = message.via
        return message.topic == LAST


@contextmanager
def behind_proxies(directory: Path) -> Iterator[tuple[Cluster, Network]]:
    """Three nodes that reach each other through proxies, and that clients reach directly."""
    ports = free_ports(6)
    public, own = ports[:3], ports[3:]
    urls = [f"ws://localhost:{port}/ws" for port in public]
    nodes = Cluster.of(NodeProcess(port, directory / f"node-{port}") for port in own)
    for node, each in zip(nodes, urls, strict=True):
        node.settings |= {"GOSSIP_PUBLIC_URL": each, "GOSSIP_BOOTSTRAP_PEERS": ",".join(urls)}
    with Network(zip(public, own, strict=True)) as network, nodes:
        yield nodes, network


class Site:
    """Three nodes, a backup of the first node, and one `Service` for each client class."""

    def __init__(self, cluster: Cluster, network: Network, directory: Path) -> None:
        self.cluster, self.network = cluster, network
        self.urls = [url(node) for node in cluster]
        self.services = [Service(self.urls, is_async=is_async) for is_async in (False, True)]
        self._numbers = count(1)
        self._backup = directory / "backup"
        own, _, _ = cluster
        for key in ("s/changed", "s/deleted", "s/kept"):
            self.change_and_wait(key, own, own)
        script = Script("", directory, GOSSIP_DATA_DIR=str(own.data_dir))
        assert script("backup", "backup").code == 0

    def send(self, node: NodeProcess, topic: str) -> None:
        with Client(url(node)) as client:
            client.send(topic, next(self._numbers))

    def wait(self, node: NodeProcess, *at: NodeProcess) -> None:
        """Wait until each service has the data of `node` and listens at one of the `at` nodes."""

        def is_served() -> bool:
            try:
                self.send(node, "s/count")
                with Client(url(node)) as client:
                    state = {entry.key: entry.value for entry in client.entries("s/")}
            except Unavailable as error:
                raise AssertionError(error) from error
            for service in self.services:
                assert service.state == state
                assert service.via.rstrip("/") in map(url, at)
            return True

        eventually(is_served, within=150)

    def change_and_wait(self, key: str, node: NodeProcess, *at: NodeProcess) -> None:
        node.client.set(key, next(self._numbers))
        self.wait(node, *at)

    def spoil_disk(self, node: NodeProcess, fault: str) -> None:
        if fault == "damaged row":
            with closing(sqlite3.connect(node.data_dir / "gossip.sqlite3")) as database, database:
                database.execute("UPDATE gossip_entry SET value = '0' WHERE key = 's/kept'")
            return
        shutil.rmtree(node.data_dir)
        if fault == "old copy":
            shutil.copytree(self._backup, node.data_dir)

    def end(self) -> None:
        """Wait until the services are in sync with the first node and listening there.

        Then stop the services, and check that they received no message twice.
        """
        own, _, _ = self.cluster
        self.wait(own, own)
        own.client.set(LAST, 1)
        self.send(own, LAST)
        for service in self.services:
            service.wait_for_end()
            assert len(set(service.heard)) == len(service.heard)


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    with behind_proxies(tmp_path) as (cluster, network):
        yield Site(cluster, network, tmp_path)


def test_client_stays_in_sync_through_partitions_and_frozen_node(site: Site) -> None:
    own, second, third = site.cluster
    apart = site.network.split([own], [second, third])
    second.client.delete("s/deleted")
    site.change_and_wait("s/changed", second, second, third)
    with Client(site.urls) as client:
        assert client.get("s/deleted") is None
    apart.end()
    site.change_and_wait("s/healed", own, own)

    own.pause()
    site.change_and_wait("s/frozen", third, second, third)
    own.resume()
    site.change_and_wait("s/thawed", own, own)

    # After this partition, the second and third nodes can communicate only through the first.
    site.network.split([second], [third])
    site.change_and_wait("s/bridged", third, own)
    site.end()


@pytest.mark.parametrize("fault", ["damaged row", "old copy", "lost disk"])
def test_client_stays_in_sync_after_disk_fault_on_first_node(site: Site, fault: str) -> None:
    own, second, third = site.cluster
    # Write on the second node, because a write on the first could be lost with that node's disk.
    site.change_and_wait("s/changed", second, own)
    own.stop()
    site.spoil_disk(own, fault)
    site.change_and_wait("s/changed", second, second, third)
    own.bring_up()
    site.wait(second, own)
    site.end()


def test_watch_reverts_to_backup_data_after_cluster_restore(site: Site) -> None:
    own, second, third = site.cluster
    saved = own.client.data("s/")
    second.client.delete("s/deleted")
    site.change_and_wait("s/changed", second, own)
    own.kill()
    site.change_and_wait("s/never-at-own", third, second, third)

    site.cluster.kill()
    for node in site.cluster:
        site.spoil_disk(node, "old copy" if node is own else "lost disk")
    site.cluster.bring_up()
    site.end()
    assert all(service.state == saved | {LAST: 1} for service in site.services)


PROGRAM = """
import sys
from gossipnode.client import Client, Write

with Client(sys.argv[1]) as node, node.listen("t") as heard:
    node.set("k/a", 1, if_absent=True)
    changes = node.watch("k/", current=True)
    assert next(changes).value == 1
    node.batch([Write("k/b", 10**18), Write("k/a", delete=True)])
    assert {next(changes).key for _ in range(2)} == {"k/a", "k/b"}
    assert node.wait("k/b", within=5) == node.get("k/b") == next(node.entries("k/"))
    node.tag("role", "x")
    assert next(node.watch_members(current=True)).tags == {"role": "x"}
    assert len(node.members(tag="role")) == 1 and len(list(node.export())) > 2
    with node.ask("t", "ping") as replies:
        node.reply(next(heard), "pong")
        assert next(replies).value == "pong"
print(sys.modules["gossipnode"].__file__)
"""


@pytest.mark.parametrize("old", ["client", "node"])
def test_client_and_node_are_compatible_with_last_release(tmp_path: Path, old: str) -> None:
    code = earlier_releases.checkout(tmp_path / "code", earlier_releases.NEWEST_RELEASE)
    node = NodeProcess(free_port(), tmp_path / "node")
    earlier_releases.run_from(node, code if old == "node" else None)
    source = code if old == "client" else ROOT
    with node:
        # With two URLs, the client also probes and asks for heartbeats.
        urls = f"{url(node)},{url(node).replace('localhost', '127.0.0.1')}"
        ended = run_python("-c", PROGRAM, urls, cwd=source)
    assert Path(ended.stdout.strip()).is_relative_to(source)
