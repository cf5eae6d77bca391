"""Sends writes in the background while a test changes the cluster."""

import random
import threading
from contextlib import suppress
from functools import partial
from typing import Any, Self

import msgspec

from tests.support.clients.node_client import Client
from tests.support.waiting import DEADLINE, eventually


class Traffic:
    """Sends writes, deletes and writes with a `ttl`, each to a random client of the list."""

    def __init__(self, clients: list[Client], pause: float = 0.03) -> None:
        """`pause` is the delay between writes, in seconds."""
        self._pause = pause
        self._clients = clients
        self._lock = threading.RLock()
        """The background thread holds this lock while it chooses a node and sends requests."""
        self.expected: dict[str, Any] = {}
        """The keys and values that were acknowledged, and haven't been deleted or given a `ttl`."""
        self.deleted: set[str] = set()
        self.expiring: set[str] = set()
        self._over = threading.Event()
        self._random = random.Random(1)
        self._thread = threading.Thread(target=self._run, daemon=True)

    @property
    def clients(self) -> list[Client]:
        """The clients of running nodes. Replace this list, never change it in place.

        Before you stop a node, assign a list without its client. The assignment waits for any
        request in progress, because there is no way to tell whether an interrupted write took
        effect.
        """
        return self._clients

    @clients.setter
    def clients(self, clients: list[Client]) -> None:
        with self._lock:
            self._clients = clients

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._over.set()
        self._thread.join()

    def wait_replicated(self, clients: list[Client], within: float = DEADLINE) -> None:
        """Wait until each of these nodes has exactly the `expected` data.

        Call this after the traffic has stopped. If a node still has other data after `within`
        seconds, this raises an `AssertionError` that lists the keys that differ.
        """
        for client in clients:
            eventually(partial(self._has_expected_data, client), within=within)

    def _has_expected_data(self, client: Client) -> bool:
        data = client.data()
        missing = sorted(self.expected.keys() - data.keys())
        unexpected = sorted(data.items() - self.expected.items())
        assert data == self.expected, (
            f"port {client.port}: missing keys {missing}, unexpected entries {unexpected}"
        )
        return True

    def _run(self) -> None:
        number = 0
        while not self._over.wait(self._pause):
            number += 1
            # A request that receives no response isn't acknowledged, so `expected` stays unchanged.
            with self._lock, suppress(OSError):
                self._write(number, self._random.choice(self.clients))

    def _write(self, number: int, client: Client) -> None:
        key = f"key/{number:05}"
        old = f"key/{number - 60:05}"
        if number % 5 == 0 and old in self.expected:
            # Delete the key only if it has reached this node. That keeps a lost write in
            # `expected`, where the test will notice it.
            if client.read(old).status == 200 and client.delete(old).status == 200:
                del self.expected[old]
                self.deleted.add(old)
        elif number % 7 == 0:
            body = msgspec.json.encode({"key": f"short/{number}", "value": 1, "ttl": 2})
            if client.request("POST", "/gossip/data", body).status == 201:
                self.expiring.add(f"short/{number}")
        elif client.post(key, number).status == 201:
            self.expected[key] = number
