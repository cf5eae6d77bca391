"""Runs the commands in docs/operating/migration.md in order, on a cluster like the one there."""

import asyncio
import re
import shlex
import sys
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from tests.compatibility.interop.double.double import Double
from tests.compatibility.interop.mixed import SETTINGS, data, legacy, running, soon
from tests.support.clients.cli_process import Ended, Script
from tests.support.docs.manual import Command, commands, text_of
from tests.support.docs.manual_shell import ManualShell
from tests.support.network.ports import free_ports
from tests.support.nodes.node_process import NodeProcess

pytestmark = pytest.mark.full

MANUAL = "docs/operating/migration.md"
TEXT = text_of(MANUAL)
LEGACY = ("node1", "node2", "node3")
NODES = (*LEGACY, "node4")


class MixedCluster:
    """The cluster that the manual's commands run against, with its hosts mapped to local ports."""

    def __init__(self, directory: Path, stack: AsyncExitStack) -> None:
        self._directory = directory
        self._stack = stack
        self._ports = dict(zip(NODES, free_ports(len(NODES)), strict=True))
        self._shell = stack.enter_context(ManualShell(directory))
        self._shell.replacements = {
            "$TOKEN": "the-token-of-the-operator",
            ".venv/bin/python": shlex.quote(sys.executable),
        } | {
            address: f"localhost:{self._ports[name]}"
            for address, name in re.findall(r"((node\d)\.example:300\d)", TEXT)
        }
        self.legacy: dict[str, Double] = {}

    async def open(self) -> None:
        """Start the legacy nodes, each with a key that only it has."""
        for number, name in enumerate(LEGACY, 1):
            others = [
                f"ws://localhost:{self._ports[other]}/ws" for other in LEGACY if other != name
            ]
            double = legacy(f"node-{number}", port=self._ports[name], bootstrap=others)
            self.legacy[name] = await self._stack.enter_async_context(double)
            double.set(f"written/{name}", number)

    async def run(self, command: Command) -> None:
        """Run the command until its output is what the manual shows."""
        if command.starts_a_node:
            await self._start(command.variables)
        else:
            # Use a thread, so that the legacy nodes in the event loop keep running.
            await asyncio.to_thread(self._shell.run, command, within=60)

    async def _start(self, given: dict[str, str]) -> None:
        """Start a native node with these variables, first stopping any legacy node on its port."""
        match = re.search(r"//(node\d)\.", given["GOSSIP_PUBLIC_URL"])
        assert match is not None
        name = match[1]
        if name in self.legacy:
            await self.legacy.pop(name).end()
        # The manual's nodes listen on all interfaces. Drop `HOST` so that this node listens only on
        # loopback.
        assert given.pop("HOST") == "0.0.0.0"
        assert given["GOSSIP_PUBLIC_URL"].endswith(f":{given.pop('PORT', 3001)}/ws")
        settings = SETTINGS | {key: self._shell.localize(value) for key, value in given.items()}
        node = NodeProcess(self._ports[name], self._directory / name, settings=settings)
        await self._stack.enter_async_context(running(node))


@pytest.fixture
async def cluster(tmp_path: Path) -> AsyncIterator[MixedCluster]:
    async with AsyncExitStack() as stack:
        cluster = MixedCluster(tmp_path, stack)
        await cluster.open()
        yield cluster


async def test_migration_guide_commands_print_documented_output(cluster: MixedCluster) -> None:
    performed = commands(MANUAL)
    assert sum(command.starts_a_node for command in performed) == 2
    for command in performed:
        await cluster.run(command)
    survivor = cluster.legacy["node3"]
    everything = {f"written/{name}": number for number, name in enumerate(LEGACY, 1)}
    await soon(lambda: data(survivor) == everything | {"moved": 1})


async def test_documented_forget_command_removes_replaced_legacy_node(tmp_path: Path) -> None:
    [line] = re.findall(r"^GOSSIP_TOKEN=\$TOKEN gossipnode (forget .*)", TEXT, re.MULTILINE)
    old, new = free_ports(2)
    token = "the-token-of-the-operator"
    settings = SETTINGS | {"GOSSIP_ADMISSION": "off", "GOSSIP_API_TOKENS": token}
    stays = NodeProcess(new, tmp_path / "stays", settings=settings)
    stays.client.token = token
    joins = SETTINGS | {"GOSSIP_BOOTSTRAP_PEERS": stays.url}
    async with running(stays):
        async with legacy("node-1", port=old, bootstrap=[stays.url]):
            await soon(lambda: stays.client.statuses() == {"node-1": "active"})
        async with running(NodeProcess(old, tmp_path / "replacement", settings=joins)):
            await soon(lambda: stays.client.statuses()["node-1"] == "lost")
            line = line.replace("node4.example:3001", f"localhost:{new}")
            gossipnode = Script("", tmp_path, GOSSIP_TOKEN=token)
            assert gossipnode(*line.split()) == Ended(0, "forgot node-1\n")
            await soon(lambda: stays.client.health()["status"] == "healthy")
