"""Real nodes are replaced one by one by empty ones, each as soon as `/readyz` allows."""

import json
import random
import threading
import time
from collections import Counter
from contextlib import suppress
from pathlib import Path
from typing import Self

from tests.support.clients.background_writes import Traffic
from tests.support.network.ports import free_ports
from tests.support.nodes.node_process import NodeProcess
from tests.support.nodes.prefilled_database import fill
from tests.support.waiting import eventually

PATIENCE = 300.0
"""Seconds to allow for a new node's initial sync, even on a busy machine."""


class Readers:
    """Keeps reading existing keys from the newest node, and trying to create them again.

    It counts the response statuses, which show whether the node ever treats such a key as missing.
    """

    def __init__(self, node: NodeProcess, keys: list[str], rng: random.Random) -> None:
        self.node = node
        self.statuses: Counter[tuple[str, int]] = Counter()
        self._keys, self._rng = keys, rng
        self._over = threading.Event()
        self._threads = [threading.Thread(target=self._run, args=(how,)) for how in ("get", "add")]

    def __enter__(self) -> Self:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._over.set()
        for thread in self._threads:
            thread.join()

    def _run(self, how: str) -> None:
        while not self._over.wait(0.02):
            key, client = self._rng.choice(self._keys), self.node.client
            body = json.dumps({"key": key, "value": "default", "ifVersion": 0}).encode()
            # The node may not listen yet.
            with suppress(OSError):
                add = how == "add"
                answer = client.request("POST", "/gossip/data", body) if add else client.read(key)
                self.statuses[how, answer.status] += 1


class Replacement:
    """Starts a cluster, and replaces each node with an empty one during reads and writes.

    The first node has no bootstrap peer. Every other node joins through a running node.
    """

    def __init__(self, directory: Path, seed: int, *, size: int, keys: int) -> None:
        self._rng = random.Random(seed)
        self._size = size
        self._nodes = [NodeProcess(port, directory / str(port)) for port in free_ports(2 * size)]
        self._old = {f"old/{number}": number for number in range(keys)}
        self.written = 0
        self.reads = 0
        self.longest = 0.0
        """The longest time that a node took to become ready, in seconds."""

    def run(self) -> list[str]:
        """Replace all nodes; return what went wrong."""
        try:
            return self._run()
        finally:
            for node in self._nodes:
                node.kill()

    def _run(self) -> list[str]:
        living, empty = self._nodes[: self._size], self._nodes[self._size :]
        fill(living[0], self._old)
        living[0].bring_up()
        for node in living[1:]:
            self._join(node, living[0])
        traffic = Traffic([node.client for node in living])
        with traffic, Readers(living[-1], list(self._old), self._rng) as readers:
            for node in empty:
                gone, *living = living
                traffic.clients = [each.client for each in living]
                assert gone.stop() == 0
                readers.node = node
                self._join(node, self._rng.choice(living))
                living.append(node)
        self.written, self.reads = len(traffic.expected), readers.statuses["get", 200]
        expected = self._old | traffic.expected
        allowed = {("get", 200), ("get", 503), ("add", 409), ("add", 503)}
        wrong = [
            f"{count} times {seen}"
            for seen, count in readers.statuses.items()
            if seen not in allowed
        ]
        for node in living:
            try:
                eventually(lambda: node.client.data() == expected, pause=1.0)  # noqa: B023
            except AssertionError:
                differing = node.client.data().items() ^ expected.items()
                wrong.append(f"{len(differing)} keys differ at {node.port}: {list(differing)[:5]}")
        return wrong

    def _join(self, node: NodeProcess, through: NodeProcess) -> None:
        node.settings["GOSSIP_BOOTSTRAP_PEERS"] = through.url
        began = time.monotonic()
        node.start()
        node.wait_ready(PATIENCE)
        self.longest = max(self.longest, time.monotonic() - began)
