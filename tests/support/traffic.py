"""Sends writes in the background while a test changes the cluster."""

import random
import threading
from contextlib import suppress
from typing import Any, Self

import msgspec

from tests.support.client import Client


class Traffic:
    """Sends writes, deletes and writes with a `ttl`, each to a random client of the list."""

    def __init__(self, clients: list[Client], pause: float = 0.03) -> None:
        """`pause` is the delay between writes, in seconds."""
        self._pause = pause
        self.clients = clients
        """The clients of running nodes. Replace this list, never change it in place."""
        self.expected: dict[str, Any] = {}
        """The keys and values that were acknowledged, and haven't been deleted or given a `ttl`."""
        self.deleted: set[str] = set()
        self.expiring: set[str] = set()
        self._over = threading.Event()
        self._random = random.Random(1)
        self._thread = threading.Thread(target=self._run, daemon=True)

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._over.set()
        self._thread.join()

    def _run(self) -> None:
        number = 0
        while not self._over.wait(self._pause):
            number += 1
            # A node that was just stopped does not answer.
            with suppress(OSError):
                self._write(number, self._random.choice(self.clients))

    def _write(self, number: int, client: Client) -> None:
        key = f"key/{number:05}"
        old = f"key/{number - 60:05}"
        if number % 5 == 0 and old in self.expected:
            if client.delete(old).status == 200:
                del self.expected[old]
                self.deleted.add(old)
        elif number % 7 == 0:
            body = msgspec.json.encode({"key": f"short/{number}", "value": 1, "ttl": 2})
            if client.request("POST", "/gossip/data", body).status == 201:
                self.expiring.add(f"short/{number}")
        elif client.post(key, number).status == 201:
            self.expected[key] = number
