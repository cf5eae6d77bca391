"""`Client`: a node's HTTP interface for threads and scripts."""

import os
import ssl
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import closing
from types import TracebackType
from typing import Any, Self, TypeVar

import httpx

from gossipnode.client import batches, endpoints, messages
from gossipnode.client.address import options
from gossipnode.client.connections import Connections
from gossipnode.client.errors import ClientError
from gossipnode.client.failover import INHERITED, NodeSelector, PerProcess, Probe
from gossipnode.client.listen import WAIT, MessageReader, QueryStream, Subscriber
from gossipnode.client.models import (
    Change,
    Condition,
    Copies,
    Entry,
    Gap,
    Health,
    Member,
    Message,
    Write,
)
from gossipnode.client.responses import require_caught_up
from gossipnode.client.retry import FAILURES, RETRIES, TIMEOUT, Attempts, to_client_error
from gossipnode.client.sse import Stream
from gossipnode.client.watch import Watcher, check_stream
from gossipnode.client.watch_targets import KeysTarget, MembersTarget, WatchTarget

T = TypeVar("T")


class Client:
    """A client of one node, or of several with failover.

    Threads and forked processes may share it. All methods raise `ClientError`.
    """

    def __init__(
        self,
        url: str | Sequence[str] | None = None,
        token: str | None = None,
        *,
        timeout: float = TIMEOUT,
        retries: int = RETRIES,
        tls: ssl.SSLContext | None = None,
        startup_timeout: float = 0.0,
    ) -> None:
        """`url` may have a path; by default it is `GOSSIP_URL`, or else a node on this machine.

        Several URLs are a list, or separated by commas. If a node fails or is stale, the client
        fails over to another, and later returns to the first. Tags and conditions always go there.

        `token` is one that the node accepts; by default it is `GOSSIP_TOKEN`.
        `timeout`: seconds without progress; `retries`: how often to repeat a request if it is safe.
        `startup_timeout`: seconds for which watches, `wait` and `listen` wait for a node to start.
        """
        nodes = options(url, token, timeout, tls)
        self._connections = PerProcess(lambda: Connections(nodes))
        self._nodes = NodeSelector(len(nodes))
        self._urls = [str(node["base_url"]) for node in nodes]
        self._timeout = timeout
        self._retries = retries
        self._startup_timeout = startup_timeout

    def get(self, key: str) -> Entry | None:
        """Read a key; None if it has no value. A node that has not caught up is `Unavailable`."""
        return self._call(endpoints.get(key))

    def set(
        self,
        key: str,
        value: object,
        *,
        ttl: float | None = None,
        if_absent: bool = False,
        if_version: int | None = None,
        only_if: Condition | None = None,
        copies: Copies | None = None,
    ) -> Entry:
        """Write a key; return once it is on the node's disk.

        The key expires after `ttl` seconds. With `if_absent` it must have no value, with
        `if_version` this version, or `ConditionFailed` is raised. `only_if` is `Absent()` or
        `AtVersion(version)` instead. After `AnswerLost`, the write may have happened.

        With `copies`, a number or `"all"`, it returns once so many nodes have it on their disks.
        After `Unconfirmed`, the write is made with fewer. All other writes take `copies` too.
        """
        version = endpoints.required_version(only_if, if_version, if_absent=if_absent)
        return self._call(
            endpoints.set_value(key, value, ttl=ttl, if_version=version, copies=copies)
        )

    def delete(
        self,
        key: str,
        *,
        if_version: int | None = None,
        only_if: Condition | None = None,
        copies: Copies | None = None,
    ) -> int:
        """Delete a key on all nodes, and return the version of the deletion.

        Raises `KeyMissing` if the key has no value on the node that handles the request. An
        unconditional delete still takes effect in that case: it removes a value that was just set
        on another node and hasn't arrived yet.
        """
        version = endpoints.required_version(only_if, if_version)
        return self._call(endpoints.delete(key, if_version=version, copies=copies))

    def entries(self, prefix: str = "") -> Iterator[Entry]:
        """Yield all entries whose keys begin with `prefix`, in order of keys, read page by page."""
        call: endpoints.Call[endpoints.KeyPage] | None = endpoints.page(prefix)
        while call is not None:
            page = self._call(call)
            yield from page.entries()
            call = page.next

    def batch(self, writes: Iterable[Write], *, copies: Copies | None = None) -> list[Change]:
        """Write and delete up to 1,000 different keys, 1 MiB in all: all or none at this node.

        Return one result for each write; deleting a key without a value gives version 0. An error
        has the `key` that is to blame. `in_batches` cuts more writes into several batches.
        """
        listed = list(writes)
        return self._call(batches.batch(listed, copies)) if listed else []

    def delete_prefix(
        self, prefix: str, dry_run: bool = False, *, copies: Copies | None = None
    ) -> int:
        """Delete all keys that begin with `prefix`, batch by batch; return their number.

        After an error, some of them may be deleted. With `dry_run` they are only counted.
        """
        deletion = batches.PrefixDeletion(prefix, copies, dry_run=dry_run)
        while deletion.call is not None:
            deletion.take(self._call(deletion.call))
        return deletion.count

    def merge(self, lines: Sequence[bytes], *, copies: Copies | None = None) -> int:
        """Merge one batch of the entries of an export; return how many were newer than the node's.

        The first and the last line of an export are no entries.
        """
        return self._call(batches.merge(lines, copies)) if lines else 0

    def check_writable(self, *, merge: bool = False, copies: Copies | None = None) -> None:
        """Raise what any `batch` would raise now, or with `merge` any merge. Writes nothing."""
        self._call(batches.empty(copies, merges=merge))

    def export(self, prefix: str = "", *, partial: bool = False) -> Iterator[bytes]:
        """Yield the lines of an export of the keys that begin with `prefix`, with line breaks.

        A provisional, behind or damaged node refuses, unless you take what it has with `partial`.
        """
        export = batches.Export(prefix, partial=partial)
        attempts = Attempts(self._nodes, self._retries, self._timeout, is_read=True)
        self._probe(attempts.probes())
        while True:
            try:
                stream = self._stream(self._nodes, attempts.begin(), export.request(), export.check)
                with closing(stream) as parts:
                    next(parts)
                    self._probe(attempts.probes_after_response())
                    if attempts.must_repeat:
                        continue
                    for received in parts:
                        yield from export.lines(received)
                export.finish()
            except FAILURES as error:
                if export.has_begun:
                    raise to_client_error(error, is_read=True) from error.__cause__
                self._connections.get().sleep(attempts.retry_delay(error))
            else:
                return

    def forget(self, node_id: str) -> None:
        """Remove a member that is gone for good, on all nodes.

        Raises `MemberMissing`, and `ConditionFailed` if the member is connected.
        """
        self._call(endpoints.forget(node_id))

    def members(
        self, status: str | None = endpoints.DEFAULT_STATUS, *, tag: str | Iterable[str] | None = ()
    ) -> list[Member]:
        """Return the responding node, then the other members; or only those of one status.

        `tag` selects by `NAME` or `NAME=VALUE`; of several, all must hold. It finds only active
        members, unless you give a `status`, such as `all`.
        """
        return self._call(endpoints.members(status, tag))

    def tag(self, name: str, value: str, *, ttl: float | None = None) -> None:
        """Set a tag of the node of the first URL, until that restarts or for `ttl` seconds."""
        self._call(endpoints.tag(name, value, ttl=ttl))

    def untag(self, name: str) -> None:
        """Remove a tag of the node of the first URL, if it has it."""
        self._call(endpoints.untag(name))

    def tags(self) -> dict[str, str]:
        """Return the tags of the node of the first URL."""
        return self._call(endpoints.tags())

    def send(self, topic: str, value: object, *, to: str | None = None) -> None:
        """Send a message to all members, or to the one with the id `to`.

        It arrives at most once, at those who listen now. Raises `MemberMissing` and `Congested`.
        After `AnswerLost`, it may have been sent.
        """
        self._call(messages.send(topic, value, to))

    def send_many(self, pairs: Iterable[tuple[str, object]], *, to: str | None = None) -> None:
        """Send up to 1,000 pairs of topic and value, 1 MiB in all: in order, and all or none."""
        if listed := list(pairs):
            self._call(messages.send_many(listed, to))

    def listen(self, prefix: str = "") -> Stream[Message | Gap]:
        """Return the messages whose topics begin with `prefix`, from now on.

        The node is listening when this returns. If the connection breaks, the stream connects
        again and yields a `Gap`. A query whose asker has given up is skipped.
        """
        subscriber = Subscriber(
            prefix, self._urls, self._retries, self._timeout, startup_timeout=self._startup_timeout
        )
        items = self._until_closed(self._read_messages(subscriber), must_open=True)
        return Stream.open(items)

    def reply(self, message: Message, value: object) -> None:
        """Reply to a query, as the member that delivered it."""
        self._call(messages.reply(message, value, self._urls))

    def ask(
        self, topic: str, value: object, *, to: str | None = None, wait: float = WAIT
    ) -> Stream[Message]:
        """Send a query; return the replies of the next `wait` seconds.

        The query is sent when this returns. Close the stream once you have enough replies. It
        raises `AnswerLost` if the node fails before the time is over.
        """
        attempts = Attempts(self._nodes, self._retries, self._timeout, is_read=False)
        self._probe(attempts.probes())
        return Stream.open(self._read_messages(QueryStream(topic, value, to, wait, attempts)))

    def health(self) -> Health:
        """Return the health of the node."""
        return self._call(endpoints.health())

    def watch(
        self,
        prefix: str = "",
        *,
        current: bool = False,
        exact: bool = False,
        on_synced: Callable[[], object] | None = None,
    ) -> Generator[Change, None, None]:
        """Yield changes of all keys that begin with `prefix`, until the client is closed.

        With `current` it begins with the current values. If the connection breaks, it connects
        again and yields what changed meanwhile: of several changes of a key perhaps only the last.
        With `exact` it follows only the key of that name.

        `on_synced` is called once, when the caller has taken all current values, even if none.
        With it, the watch begins only at a node that has the state of its cluster.
        """
        keys = KeysTarget(prefix, current=current, exact=exact)
        return self._until_closed(self._read_changes(self._watcher(keys, on_synced=on_synced)))

    def watch_members(
        self, *, current: bool = False, on_synced: Callable[[], object] | None = None
    ) -> Generator[Member, None, None]:
        """Yield each member that appears or changes its status or tags, until `close()`.

        With `current` it begins with all members. One that is no longer listed is `removed`.
        """
        watcher = self._watcher(MembersTarget(current=current), on_synced=on_synced)
        return self._until_closed(self._read_changes(watcher))

    def wait(self, key: str, *, newer_than: int = 0, within: float | None = None) -> Entry:
        """Return the entry of a key once it has a value with a version above `newer_than`.

        Raises `WaitTimeout` after `within` seconds.
        """
        keys = KeysTarget(key, current=True, exact=True)
        watcher = self._watcher(keys, within=within)
        with closing(self._read_changes(watcher)) as changes:
            while True:
                entry = next(changes).entry
                if entry is not None and entry.version > newer_than:
                    return entry

    def close(self) -> None:
        """Close this process's connections, and end its watches and listeners.

        You can call this from any thread. Loops over `watch()`, `watch_members()` and
        `listen()` end without an error. A pending `wait()` and all later calls raise `BadRequest`.
        """
        self._connections.get().close()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self.close()

    def _call(self, call: endpoints.Call[T], attempts: Attempts | None = None) -> T:
        attempts = attempts or Attempts.of(call, self._nodes, self._retries, self._timeout)
        self._probe(attempts.probes())
        connections, caught_up = self._connections.get(), None
        while True:
            try:
                node = attempts.begin()
                response = connections.send(node, **call.request(), timeout=attempts.timeout)
                result = call.parse_response(response)
                if call.needs_readiness(response, result) and node != caught_up:
                    readiness = connections.send(
                        node, method="GET", url="readyz", timeout=attempts.timeout
                    )
                    require_caught_up(readiness)
                    # Ask again: it may have caught up only after that response.
                    caught_up = node
                    continue
            except FAILURES as error:
                self._connections.get().sleep(attempts.retry_delay(error))
            else:
                self._nodes.note_response(node, response)
                attempts.succeed()
                self._probe(attempts.probes_after_response())
                if not attempts.must_repeat:
                    return result

    def _probe(self, probes: Iterable[Probe]) -> None:
        for probe in probes:
            try:
                probe.finish(self._connections.get().send(probe.node, **probe.request()))
            except FAILURES as error:
                probe.finish(error)

    def _stream(
        self,
        nodes: NodeSelector,
        node: int,
        request: dict[str, Any],
        check: Callable[[httpx.Response], None],
    ) -> Generator[bytes, None, None]:
        """Yield an empty part once the node has accepted the request, then the response's parts.

        `check` raises the error for a response that is not wanted.
        In a forked process it ends early: the rest belongs to the parent.
        """
        pid = os.getpid()
        response = self._connections.get().send(node, stream=True, **request)
        parts = response.iter_bytes()
        try:
            if not response.is_success:
                response.read()
            check(response)
            nodes.note_response(node, response)
            yield b""
            if os.getpid() != pid:
                return
            for part in parts:
                yield part
                if os.getpid() != pid:
                    return
        finally:
            if os.getpid() == pid:
                response.close()
            else:
                INHERITED.append(parts)

    def _read_messages(self, reader: MessageReader[T]) -> Generator[T | None, None, None]:
        while True:
            failure: Exception | None = None
            try:
                node = reader.begin()
                stream = self._stream(reader.nodes, node, reader.request(), messages.check_events)
                with closing(stream) as parts:
                    for received in parts:
                        yield from reader.receive(received)
                        if reader.is_over:
                            return
                        self._probe(reader.probes())
                        if reader.should_reconnect():
                            break
            except FAILURES as error:
                failure = error
            if reader.ends_on_close:
                self._connections.get().check_open()
            self._connections.get().sleep(reader.retry_delay(failure))

    def _watcher(self, target: WatchTarget[T], **options: Any) -> Watcher[T]:
        self._connections.get().check_open()
        return Watcher(
            target,
            self._nodes,
            retries=self._retries,
            startup_timeout=self._startup_timeout,
            **options,
        )

    def _read_changes(self, watcher: Watcher[T]) -> Generator[T, None, None]:
        while True:
            failure: Exception | None = None
            try:
                stream = self._stream(self._nodes, watcher.node, watcher.request(), check_stream)
                with closing(stream) as parts:
                    for received in parts:
                        yield from watcher.receive(received)
                        while watcher.to_read is not None:
                            read = self._call(watcher.to_read, watcher.attempts(self._timeout))
                            yield from watcher.take(read)
                        self._probe(watcher.probes())
                        if watcher.should_reconnect():
                            break
            except FAILURES as error:
                failure = error
            self._connections.get().check_open()
            self._connections.get().sleep(watcher.retry_delay(failure))

    def _until_closed(
        self, items: Generator[T, None, None], *, must_open: bool = False
    ) -> Generator[T, None, None]:
        """Yield the items of a stream, and end without an error when the client is closed.

        With `must_open`, closing the client before the first item raises `BadRequest` instead.
        """
        with closing(items):
            try:
                for item in items:
                    must_open = False
                    yield item
                    self._connections.get().check_open()
            except ClientError:
                if must_open or not self._connections.get().is_closed:
                    raise
