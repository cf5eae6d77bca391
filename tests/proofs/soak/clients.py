"""The soak test's clients. Each one reads and writes keys on one node, and records the results."""

import threading
import time
from collections.abc import Mapping
from contextlib import suppress
from hashlib import sha256
from itertools import cycle
from random import Random
from typing import Any

import msgspec

from gossip.sim.history import HealthChecked, Read, WriteCompleted, WriteInvoked
from tests.proofs.soak.nodes import SoakNode
from tests.proofs.soak.recorder import Recorder
from tests.support.clients.node_client import Answer, Client

KEYS = tuple(f"soak/{number}" for number in range(300))
"""The keys that clients write.

There are few enough that most writes overwrite another client's value, and the data doesn't grow.
"""
LEASES = tuple(f"lease/{number}" for number in range(20))
"""Keys that are used as leases: clients write them with a TTL, and only if they don't exist."""
TTLS = (8, 20)
PAUSE = 0.2
"""Mean seconds between a client's operations. This load suits eight nodes on two CPU cores."""
DELETES = 0.15
SIZES = (10, 10, 100, 1_000, 20_000)
TIMEOUT = 5.0
"""Request timeout in seconds. A client needs one because a frozen node never responds."""
PROMPT = 1.0
"""Reads that take longer than this many seconds aren't recorded.

The time at which the node served such a read is too uncertain to check.
"""


class SoakClient:
    """A thread that sends requests to one node until `stop` is set, even while the node is down."""

    def __init__(
        self, node: SoakNode, recorder: Recorder, seed: int, stop: threading.Event, *, writes: bool
    ) -> None:
        self._node = node
        self._client = Client(node.port, timeout=TIMEOUT)
        self._recorder = recorder
        self._rng = Random(f"client {seed} {node.index}")
        self._stop = stop
        self._writes = writes
        self._number = 0
        self.odd: list[str] = []
        """Descriptions of unexpected responses. Any of these fails the soak test."""
        self.thread = threading.Thread(target=self._run, name=f"client-{node.index}", daemon=True)

    def fill(self) -> None:
        """Write the largest value to every key, so that data growth isn't mistaken for a leak."""
        for key in KEYS:
            self._write(key, self._value(max(SIZES)))

    def read_all(self) -> Mapping[str, bytes | None]:
        """Read all keys and the node's health, record both, and return a digest of each value."""
        life, data = self._recorder.life(self._node.name), self._client.data()
        values = {key: _short(data.get(key)) for key in (*KEYS, *LEASES)}
        self._recorder.add(Read(0.0, self._node.name, values), life)
        self._ask_health()
        return values

    def _run(self) -> None:
        keys = [*KEYS, *LEASES, *LEASES]
        self._rng.shuffle(keys)
        for step, key in enumerate(cycle(keys)):
            if self._stop.wait(PAUSE * self._rng.uniform(0.5, 1.5)):
                return
            # Ignore connection errors. An unanswered write is already in the history, because
            # `_write` records it before sending the request.
            with suppress(OSError):
                self._read(key)
                if self._writes:
                    self._change(key)
                if step % 10 == 0:
                    self._ask_health()

    def _change(self, key: str) -> None:
        if key in LEASES:
            self._write(key, self._value(10), self._rng.choice(TTLS))
        elif self._rng.random() < DELETES:
            self._write(key, None)
        else:
            self._write(key, self._value(self._rng.choice(SIZES)))

    def _value(self, size: int) -> dict[str, object]:
        self._number += 1
        return {"writer": self._node.index, "number": self._number, "pad": "x" * size}

    def _read(self, key: str) -> None:
        name = self._node.name
        life, began = self._recorder.life(name), time.monotonic()
        answer = self._client.read(key)
        if answer.status not in {200, 404, 503}:
            self._complain(key, answer)
        elif answer.status != 503 and time.monotonic() - began < PROMPT:
            value = _short(answer.json["data"]) if answer.status == 200 else None
            self._recorder.add(Read(0.0, name, {key: value}, stale=_mark(answer)), life)

    def _write(self, key: str, value: object, ttl: int | None = None) -> None:
        name = self._node.name
        life, asked = (
            self._recorder.life(name),
            WriteInvoked(0.0, name, key, _short(value), ttl, bool(ttl)),
        )
        if not self._recorder.add(asked, life):
            return
        if value is None:
            answer = self._client.delete(key)
        else:
            body = {"key": key, "value": value} | ({"ttl": ttl, "ifVersion": 0} if ttl else {})
            answer = self._client.request("POST", "/gossip/data", msgspec.json.encode(body))
        if answer.status in {200, 201}:
            self._recorder.add(WriteCompleted(0.0, name, asked), life)
            return
        is_missing = answer.status == 404 and value is None
        # Record the `effect` that the node reported, so that the history's checks compare it with
        # what the nodes really stored. A write whose effect is `unknown` never completes.
        if not (is_missing or answer.status == 503 or (answer.status == 409 and ttl)):
            self._complain(key, answer)
        elif answer.effect == "applied":
            self._recorder.add(WriteCompleted(0.0, name, asked, not_found=is_missing), life)
        elif answer.effect == "none":
            self._recorder.add(WriteCompleted(0.0, name, asked, str(answer.status)), life)

    def _ask_health(self) -> None:
        name = self._node.name
        life = self._recorder.life(name)
        ready, answer = self._client.is_ready(), self._client.get("/gossip/health")
        if answer.status == 200:
            health = answer.json["health"]
            healthy, reasons = health["status"] == "healthy", tuple(health["reasons"])
            self._recorder.add(
                HealthChecked(0.0, name, ready, healthy, reasons, _mark(answer)), life
            )

    def _complain(self, key: str, answer: Answer) -> None:
        self.odd.append(f"{key} at node {self._node.index}: {answer}")


def _mark(answer: Answer) -> str | None:
    return answer.headers.get("Gossip-Stale")


def _short(value: Any) -> bytes | None:
    """Return a digest of a value, so that a long history fits into memory."""
    if value is None:
        return None
    return sha256(msgspec.json.encode(value, order="sorted")).hexdigest()[:12].encode()
