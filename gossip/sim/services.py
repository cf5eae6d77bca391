"""The simulator's equivalent of `gossip.services`, which simulated clients call.

A real request passes through `gossip.services` and `gossip.runtime.in_process` before it reaches
the core. Those layers make some requests wait, and answer others themselves. They need an event
loop and real time, so this module applies the same rules in virtual time.

`tests/simulation/test_services.py` makes the same calls through both implementations, and fails if
they behave differently. When you add a call here, add it to that test too.
"""

from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import suppress
from functools import partial
from typing import TypeAlias

from gossip.core.events import Copies, KeyWrite, RequestId
from gossip.core.members.reconnect import START_TIMEOUT
from gossip.core.replica.entries import Entry
from gossip.sim.process import Process
from gossip.sim.world import World

CATCH_UP_WITHIN = 3.0
"""The longest time, in seconds, that a request waits for the node's initial sync."""
NOT_FOUND = "not found"
"""The reason that is recorded if a conditional delete finds no value, and so writes nothing."""
_POLL = 0.02
"""Seconds between two checks of whether a waiting request can continue."""

_Call: TypeAlias = Iterator[None]
"""A request in progress. Like a coroutine, it yields whenever it has to wait."""


class Unsure(Exception):
    """The node can't tell whether a key exists. A real client receives `Unavailable` or 503."""

    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.reason = reason


class Services:
    """The calls that a client can make to one process.

    `write` and `batch` return a request ID immediately. When the request finishes, its outcome is
    recorded for the simulation's checks (in `World.ledger` and `World.history`), and the optional
    callback `then` is called.
    """

    def __init__(self, process: Process, world: World) -> None:
        self._process = process
        self._node = process.node
        self._world = world

    # Reads

    def get(self, key: str, *, allow_stale: bool = False) -> Entry | None:
        """Return the entry of a key, or None if it has no value.

        Raises `Unsure` if the node can't tell whether the key exists. This doesn't wait for the
        initial sync; use `after_catch_up` for that.

        A node may serve incomplete data if it hasn't found its cluster, or if its initial sync is
        stuck. With `allow_stale`, such a node returns None for a missing key instead of raising
        `Unsure`. This imitates an HTTP response with the `Gossip-Stale` header.
        """
        entry = self._node.get(key)
        if entry is not None and entry.lasts(self._process.clock().wall):
            return entry
        self._require_certainty(key, allow_stale=allow_stale)
        return None

    def entries(self, prefix: str = "", *, allow_stale: bool = False) -> list[Entry]:
        """List the entries that have a value, leaving out corrupt ones.

        Raises `Unsure` if the node's data may be incomplete. With `allow_stale`, list the entries
        anyway in the cases where the HTTP API would respond with a `Gossip-Stale` header.
        """
        self._require_certainty(None, allow_stale=allow_stale)
        wall = self._process.clock().wall
        return [entry for entry in self._node.entries(prefix, live=True) if entry.lasts(wall)]

    def after_catch_up(self, then: Callable[[], object]) -> None:
        """Wait for the node's initial sync for as long as a real read would, then call `then`."""

        def call() -> _Call:
            yield from self._wait_for_catch_up()
            then()

        self._run(call())

    def _require_certainty(self, key: str | None, *, allow_stale: bool) -> None:
        if reason := self._node.unsure(key):
            raise Unsure(reason)
        if not (allow_stale or self._node.caught_up):
            raise Unsure("behind")

    # Writes

    def write(
        self, write: KeyWrite, copies: Copies = 1, then: Callable[[], None] | None = None
    ) -> RequestId:
        """Set or delete one key, like `services.set` and `services.delete`."""
        request = self._process.expect([write])
        if write.value is None:
            self._run(self._delete(request, write, copies, then))
        else:
            self._run(self._submit(request, [write], copies, then))
        return request

    def batch(
        self, writes: Sequence[KeyWrite], copies: Copies = 1, then: Callable[[], None] | None = None
    ) -> RequestId:
        """Write several different keys in one commit, like `services.batch`."""
        writes = [
            KeyWrite.delete(write.key, write.only_if) if write.value is None else write
            for write in writes
        ]
        request = self._process.expect(writes)
        self._run(self._submit(request, writes, copies, then))
        return request

    def delete_prefix(self, prefix: str, copies: Copies = 1) -> None:
        """Delete the node's keys that start with `prefix`, like `services.delete_prefix`."""

        def delete_listed() -> None:
            try:
                listed = self.entries(prefix)
            except Unsure:
                return
            if listed:
                self.batch([KeyWrite(entry.key, None) for entry in listed], copies)

        self.after_catch_up(delete_listed)

    def _delete(
        self, request: RequestId, delete: KeyWrite, copies: Copies, then: Callable[[], None] | None
    ) -> _Call:
        refuse = partial(self._process.refuse, request, [delete], copies, then)
        yield from self._wait_while_stalled()
        try:
            entry = yield from self._get_or_wait(delete.key)
        except Unsure as unsure:
            # Deleting a damaged key is allowed, because that is how an operator removes it.
            if unsure.reason != "damaged":
                refuse(unsure.reason)
                return
        else:
            if entry is None:
                if delete.only_if is not None:
                    refuse(NOT_FOUND)
                    return
                delete = KeyWrite.delete(delete.key)
        yield from self._submit(request, [delete], copies, then)

    def _get_or_wait(self, key: str) -> Generator[None, None, Entry | None]:
        with suppress(Unsure):
            return self.get(key)
        yield from self._wait_for_catch_up()
        return self.get(key)

    def _submit(
        self,
        request: RequestId,
        writes: Sequence[KeyWrite],
        copies: Copies,
        then: Callable[[], None] | None,
    ) -> _Call:
        if any(write.only_if is not None or write.skip_absent for write in writes):
            yield from self._wait_for_catch_up()
        if copies != 1:
            yield from self._wait_while(lambda: self._node.starting, START_TIMEOUT + _POLL)
        if self._process.stopping:
            self._process.refuse(request, writes, copies, then, "stopping")
        else:
            self._process.write(request, writes, copies, then)

    # Helpers that make a request wait in virtual time

    def _wait_for_catch_up(self) -> _Call:
        return self._wait_while(lambda: self._node.catching_up, CATCH_UP_WITHIN)

    def _wait_while(self, condition: Callable[[], bool], within: float) -> _Call:
        yield from self._wait_while_stalled()
        scheduler = self._world.scheduler
        deadline = scheduler.now + within
        while condition() and not self._process.stopping and scheduler.now < deadline:
            yield
            yield from self._wait_while_stalled()

    def _wait_while_stalled(self) -> _Call:
        while self._process.stalled:
            yield

    def _run(self, call: _Call) -> None:
        """Run a request until it has to wait, and schedule its next step.

        If the process dies in the meantime, the request is never answered.
        """
        if self._process.alive:
            with suppress(StopIteration):
                next(call)
                self._world.scheduler.after(_POLL, self._run, call)
