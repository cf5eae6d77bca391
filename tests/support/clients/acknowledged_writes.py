"""Records which writes were acknowledged, so that a test can check that none was lost."""

import threading
from collections.abc import Mapping
from typing import Any

import msgspec

from tests.support.clients.node_client import Client


class Promise(msgspec.Struct):
    """The greatest acknowledged version of a key, and the values written with it."""

    version: int
    values: list[object]
    """Several values if several nodes chose the same version; None stands for a delete."""


class Ledger:
    """Records the outcome of each write: acknowledged, refused or unknown. Thread-safe.

    The outcome of a failed write is the `effect` of its response, so `lost` also checks that field.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._promises: dict[str, Promise] = {}
        self._unknown: dict[str, list[object]] = {}
        self._refused: dict[str, list[object]] = {}
        self._applied: dict[str, list[object]] = {}
        self._maybe_deleted: set[str] = set()
        self.acknowledged = 0
        self.refused = 0
        self.unanswered = 0
        self.odd: list[str] = []
        """Unexpected responses to writes."""

    def promised(self, key: str, version: int, value: object) -> None:
        """Record an acknowledged write."""
        with self._lock:
            self.acknowledged += 1
            if value is None:
                self._maybe_deleted.add(key)
            held = self._promises.get(key)
            if held is None or version > held.version:
                self._promises[key] = Promise(version, [value])
            elif version == held.version:
                held.values.append(value)

    def uncertain(self, key: str, value: object) -> None:
        """Record a write whose outcome is unknown. It may or may not have been stored."""
        with self._lock:
            self.unanswered += 1
            self._unknown.setdefault(key, []).append(value)
            if value is None:
                self._maybe_deleted.add(key)

    def applied(self, key: str, value: object) -> None:
        """Record a write that failed, but which the node says it has stored anyway."""
        with self._lock:
            self._applied.setdefault(key, []).append(value)
            if value is None:
                self._maybe_deleted.add(key)

    def turned_down(self, key: str, value: object) -> None:
        """Record a refused write. Its value must never appear in the data."""
        with self._lock:
            self.refused += 1
            self._refused.setdefault(key, []).append(value)

    def versions(self) -> dict[str, int]:
        """The greatest acknowledged version of each key so far."""
        with self._lock:
            return {key: promise.version for key, promise in self._promises.items()}

    def lost(self, state: Mapping[str, Mapping[str, Any]]) -> list[str]:
        """Describe each lost write, and each refused write that was stored anyway.

        `state` is the data from `GET /gossip/state`.
        """
        with self._lock:
            found = [self._broken(key, state.get(key)) for key in self._promises]
            found += [
                f"{key}: holds a value that was refused"
                for key in self._refused
                if key in state and self._was_refused(key, state[key].get("value"))
            ]
            found += [
                f"{key}: lacks a write whose effect was `applied`"
                for key in self._applied
                if not self._shows_applied(key, state.get(key))
            ]
        return [line for line in found if line is not None]

    def _was_refused(self, key: str, value: object) -> bool:
        # All deletes look alike, so a tombstone may come from another delete of the key.
        return value in self._refused[key] and not (value is None and key in self._maybe_deleted)

    def _shows_applied(self, key: str, entry: Mapping[str, Any] | None) -> bool:
        # An error has no version, so we can't tell whether another write of the key came later.
        may_be_replaced = key in self._promises or key in self._unknown
        return entry is not None and (may_be_replaced or entry.get("value") in self._applied[key])

    def _broken(self, key: str, entry: Mapping[str, Any] | None) -> str | None:
        promise = self._promises[key]
        if entry is None:
            return f"{key}: gone, version {promise.version} was acknowledged"
        if entry["version"] < promise.version:
            return f"{key}: version {entry['version']}, {promise.version} was acknowledged"
        possible = [*promise.values, *self._unknown.get(key, ()), *self._applied.get(key, ())]
        if entry["version"] == promise.version and entry.get("value") not in possible:
            return f"{key}: another value than was acknowledged with version {promise.version}"
        return None

    def write(self, client: Client, key: str, value: object) -> None:
        """Set a key, or delete it if the value is None, and record the answer.

        Raises `OSError` if nobody answered.
        """
        try:
            answer = client.delete(key) if value is None else client.post(key, value)
        except OSError:
            self.uncertain(key, value)
            raise
        if answer.status in {200, 201}:
            self.promised(key, answer.json["version"], value)
        elif answer.status == 503 or (answer.status, value) == (404, None):
            record = {"none": self.turned_down, "applied": self.applied, "unknown": self.uncertain}
            record[answer.effect](key, value)
        else:
            self.odd.append(f"{key} at port {client.port}: {answer}")
