"""The replicated state of a legacy node."""

from dataclasses import dataclass
from typing import Any

from tests.compatibility.interop.double.javascript import UNDEFINED, greater, truthy
from tests.compatibility.interop.double.jsontext import stringify
from tests.compatibility.interop.double.wire import now_ms, present


@dataclass(frozen=True)
class Entry:
    """One entry. Its value may be undefined; its version may have any type."""

    key: str
    value: Any
    version: Any
    timestamp: Any

    def as_gossip(self) -> dict[str, Any]:
        return present(key=self.key, value=self.value, version=self.version)

    def as_sync(self) -> dict[str, Any]:
        return self.as_gossip() | present(timestamp=self.timestamp)

    def as_state(self) -> dict[str, Any]:
        return present(value=self.value, version=self.version, timestamp=self.timestamp)


class State:
    """The entries by key, in the order in which the keys arrived."""

    def __init__(self) -> None:
        self.entries: dict[str, Entry] = {}
        self.applied = 0
        """The number of local and remote updates applied. Messages carry it as their `version`."""
        self.last_updated = now_ms()
        """When the last update was applied, or when the node started if there has been none."""

    def get(self, key: str) -> Any:
        """The value, or `UNDEFINED`."""
        entry = self.entries.get(key)
        return UNDEFINED if entry is None else entry.value

    def size(self) -> int:
        """Return the length of all entries when serialized as JSON, in characters."""
        return len(stringify([entry.as_sync() for entry in self.entries.values()]))

    def write(self, key: str, value: Any, now: int) -> None:
        """Write a key with the current time as its version, even if the stored one is greater."""
        self._store(Entry(key, value, now, now), now)

    def merge(self, item: Any, sent: Any, now: int) -> bool:
        """Store an entry from a `gossip` or `sync` message if it is newer. Return True if stored.

        An entry without a timestamp is given `sent`, the timestamp of the message.
        """
        if not isinstance(item, dict) or not isinstance(item.get("key"), str):
            return False
        entry = Entry(
            item["key"],
            item.get("value", UNDEFINED),
            item.get("version", UNDEFINED),
            item.get("timestamp", sent),
        )
        if newer := greater(entry.version, self._version_of(entry.key)):
            self._store(entry, now)
        return newer

    def _version_of(self, key: str) -> Any:
        entry = self.entries.get(key)
        return entry.version if entry and truthy(entry.version) else 0

    def _store(self, entry: Entry, now: int) -> None:
        self.entries[entry.key] = entry
        self.applied += 1
        self.last_updated = now
