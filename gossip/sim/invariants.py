"""Checks every reply to a write against the node's guarantees.

An acknowledged write must be durable and visible on the node that replied. It must also be newer
than the entry that the client could have read before. Eventually, every node must have either that
write or an entry that supersedes it.
"""

from collections import Counter
from collections.abc import Callable, Iterable

import msgspec

from gossip.core.machine.effects import Reply
from gossip.core.machine.events import RequestId
from gossip.core.replica.entries import Entry
from gossip.sim.disk import Disk

Lookup = Callable[[str], Entry | None]


class InvariantBroken(AssertionError):
    """A simulated node violated a guarantee. The message says which one."""


class Request(msgspec.Struct, frozen=True):
    """One write of a batch that hasn't been answered yet."""

    key: str
    value: bytes | None
    before: Entry | None
    """The node's entry for the key when the client sent the request. It may be a tombstone."""
    conditional: bool = False


class Ledger:
    """The record of all write requests in a simulation, which checks each reply as it arrives."""

    def __init__(self) -> None:
        self.acknowledged: dict[str, Entry] = {}
        """The winning entry for each key, among those that were acknowledged."""
        self.asked: dict[str, set[bytes | None]] = {}
        """For each key, every value that a client wanted to write; None for a delete."""
        self.answers = 0
        self.refused: Counter[str] = Counter()
        self._open: dict[RequestId, tuple[str, tuple[Request, ...]]] = {}
        self._last = 0

    @property
    def unanswered(self) -> int:
        """The number of requests without a reply; a process that died never replies."""
        return len(self._open)

    def ask(self, host: str, *batch: Request) -> RequestId:
        """Record that a client sent this batch of writes to `host`, and return a new request ID."""
        self._last += 1
        self._open[RequestId(self._last)] = host, batch
        for request in batch:
            self.asked.setdefault(request.key, set()).add(request.value)
        return RequestId(self._last)

    def answer(self, host: str, reply: Reply, read: Lookup, disk: Disk) -> None:
        """Record a reply, and raise `InvariantBroken` if it violates a guarantee."""
        asked, batch = self._open.pop(reply.request, (None, ()))
        if asked != host:
            raise InvariantBroken(f"{host} replied twice, or when it was not asked: {reply!r}")
        # The reply has no entry for a delete that found no value.
        answered = {entry.key for entry in reply.entries}
        found = [each for each in batch if each.value is not None or each.key in answered]
        one = bool(reply.entries) == (reply.refused is None and bool(found))
        _require(one, "The reply has both entries and an error, or neither", reply)
        self.answers += 1
        if reply.refused is not None:
            self.refused[reply.refused] += 1
            return
        _require(
            len(reply.entries) == len(found), "The reply is for only a part of the batch", reply
        )
        for request, entry in zip(found, reply.entries, strict=True):
            self._check(request, entry, read, disk)
            self._acknowledge(entry)
        for request in batch:
            if request.key not in answered and not request.conditional:
                self._check_tombstone(request, read, disk)

    def _acknowledge(self, entry: Entry) -> None:
        if entry.supersedes(self.acknowledged.get(entry.key)):
            self.acknowledged[entry.key] = entry

    def _check_tombstone(self, delete: Request, read: Lookup, disk: Disk) -> None:
        """Check that the delete of a missing key left a tombstone or a newer entry on the disk."""
        stored = disk.entries.get(delete.key)
        if stored is None or (delete.before and stored.version <= delete.before.version):
            raise InvariantBroken(f"A delete stored no tombstone for a missing key: {delete!r}")
        _require(_covers(read(stored.key), stored), "An acknowledged write isn't visible", stored)
        self._acknowledge(stored)

    def _check(self, request: Request, entry: Entry, read: Lookup, disk: Disk) -> None:
        same = (entry.key, entry.raw) == (request.key, request.value)
        _require(same, "The reply contains the entry of another write", entry)
        newer = request.before is None or entry.version > request.before.version
        _require(newer, f"The new version is at or below {request.before!r}", entry)
        _require(disk.holds(entry), "An acknowledged write isn't durable", entry)
        _require(_covers(read(entry.key), entry), "An acknowledged write isn't visible", entry)

    def check_restored(self, host: str, disk: Disk, read: Lookup) -> None:
        """Raise `InvariantBroken` if a restarted node failed to load an entry from its disk."""
        for entry in disk.entries.values():
            _require(_covers(read(entry.key), entry), f"{host} restarted without this entry", entry)

    def missing(self, read: Lookup) -> list[Entry]:
        """Return the acknowledged entries for which `read` finds nothing or an older entry."""
        promised = self.acknowledged.values()
        return [entry for entry in promised if not _covers(read(entry.key), entry)]

    def invented(self, held: Iterable[Entry]) -> list[Entry]:
        """Return the entries whose value no client ever asked to write."""
        return [
            entry
            for entry in held
            if entry.raw is not None and entry.raw not in self.asked.get(entry.key, ())
        ]

    def release(self, others: Iterable[Disk]) -> None:
        """After a disk is lost, stop expecting the cluster to have writes that were only on it.

        `others` are the remaining disks.
        """
        disks = list(others)
        self.acknowledged = {
            key: entry
            for key, entry in self.acknowledged.items()
            if any(disk.holds(entry) for disk in disks)
        }


def _covers(held: Entry | None, entry: Entry) -> bool:
    return held is not None and not entry.supersedes(held)


def _require(kept: bool, broken: str, subject: object) -> None:
    if not kept:
        raise InvariantBroken(f"{broken}: {subject!r}")
