"""Reads entries directly from the node's database, for example while the worker is down."""

import asyncio
import os
import threading
from collections.abc import AsyncIterator, Callable
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final
from weakref import WeakKeyDictionary

from django.core.exceptions import SynchronousOnlyOperation
from django.db import connections

from gossip.core.errors import ConfigurationError, Unavailable
from gossip.core.health import Mark
from gossip.core.replica.entries import Entry
from gossip.core.replica.steps import STEP_BYTES
from gossip.runtime.interfaces import STEP
from gossip.runtime.readers import SynchronousReader
from gossip.stores.damage import gap
from gossip.stores.loading import Contents, contents, load_entries, load_entry
from gossip.stores.sqlite import is_read_only
from gossip.utils.process_detection import NEEDS_THREADS

READ_TIMEOUT: Final = 2.5
"""The timeout for one database read by `StoredEntries`, in seconds."""
KEEP_OPEN: Final = 0.1
"""Seconds to keep the connection open after a read, so that a web page's reads can share it.

This is short because SQLite removes its write-ahead log only when the last connection closes.
"""
MAX_KEYS: Final = 32
"""The maximum number of keys that one `get_many` call reads, which limits it to 4 MiB of values."""
_STOPPING: Final = "this process is stopping"

_submitting: Final = threading.RLock()
"""A lock that keeps new reads from opening a database connection during a fork.

It is held both while a read is submitted and while the process forks.
"""
_disconnecting: Final[WeakKeyDictionary[StoredEntries, Future[None]]] = WeakKeyDictionary()
"""Maps each reader to the job that closes its database connection. A fork waits for these jobs."""


class StoredEntries:
    """Reads entries from the database in a single thread, so that it needs only one connection.

    Database servers allow only a limited number of connections.

    Reads raise `Unavailable` if a row is damaged, or if the database may be missing a requested
    key. If `alias` is None, this process has no access to the node's database, and every read
    raises it.
    """

    def __init__(self, alias: str | None) -> None:
        self._alias = alias or ""
        self._thread = ThreadPoolExecutor(1, "reads")
        self._more_work = threading.Event()
        """Wakes the reader's thread, which idles for `KEEP_OPEN` seconds before it disconnects."""
        self._file: object = None
        """Identifies the SQLite file as of the last read. If it changes, the file is reopened."""
        self._closed = False

    def close(self) -> None:
        """Make all queued and future reads raise `Unavailable`, and stop the thread."""
        self._closed = True
        # Don't cancel the queued reads. That would cancel the requests that are waiting for them,
        # and those would never get a response.
        self._thread.shutdown(wait=False)

    def disconnect(self) -> None:
        """Close the connection once queued reads finish, skipping the `KEEP_OPEN` delay."""
        self._more_work.set()

    async def get_many(self, keys: list[str]) -> list[Entry | None]:
        """Read the first `MAX_KEYS` of these keys from the database. Unknown keys give None."""
        return await self._run(lambda: [_get(self._alias, key) for key in keys[:MAX_KEYS]])

    def get_now(self, keys: list[str]) -> list[Entry | None]:
        """Read all these keys from the database, blocking the caller. Unknown keys give None."""
        return self.read_now(lambda: [_get(self._alias, key) for key in keys])

    def read_now[T](self, read: Callable[[], T]) -> T:
        """Run `read` in the reader's thread, and wait up to `READ_TIMEOUT` seconds for it."""
        reading = self._submit(read)
        try:
            return reading.result(READ_TIMEOUT)
        except (ConfigurationError, TimeoutError) as error:
            reading.cancel()
            raise Unavailable(f"the database of the node does not answer: {error}") from error

    async def entries(self, prefix: str, after: str) -> AsyncIterator[list[Entry]]:
        """Yield chunks of the stored entries whose keys have `prefix` and sort after `after`."""
        while step := await self._run(partial(_step, self._alias, prefix, after)):
            yield step
            after = step[-1].key

    async def contents(self) -> Contents:
        """Return a summary of the database's contents."""
        return await self._run(partial(contents, alias=self._alias))

    async def _run[T](self, read: Callable[[], T]) -> T:
        try:
            async with asyncio.timeout(READ_TIMEOUT):
                return await asyncio.wrap_future(self._submit(read))
        except (ConfigurationError, TimeoutError) as error:
            cause = str(error) or "the read timed out"
            raise Unavailable(f"neither a worker nor the database answers: {cause}") from error

    def _submit[T](self, read: Callable[[], T]) -> Future[T]:
        self._check_open()
        with _submitting:
            earlier, latest = self._more_work, threading.Event()
            self._more_work = latest
            try:
                reading = self._thread.submit(self._read, read)
                _disconnecting[self] = self._thread.submit(self._disconnect_if_idle, latest)
            except RuntimeError:
                # Python has begun to exit, and its pools of threads take no more work.
                raise Unavailable(_STOPPING) from None
            finally:
                earlier.set()
        return reading

    def _check_open(self) -> None:
        if self._closed:
            raise Unavailable(_STOPPING)
        if not self._alias:
            raise Unavailable("the node does not answer, and its database is not this project's")

    def _read[T](self, read: Callable[[], T]) -> T:
        self._check_open()
        if (file := _file_identity(self._alias)) != self._file:
            self._disconnect()
            self._file = file
        return read()

    def _disconnect_if_idle(self, more_work: threading.Event) -> None:
        more_work.wait(KEEP_OPEN)
        if more_work is self._more_work:
            self._disconnect()

    def _disconnect(self) -> None:
        """Close the connection. Call this in the reader's thread, as connections are per thread."""
        connections[self._alias].close()


def _before_fork() -> None:
    """Close the readers' connections, because a child that inherits one can't use the database.

    See `gossip.stores.sqlite`.
    """
    _submitting.acquire()
    for reader, job in list(_disconnecting.items()):
        reader.disconnect()
        wait([job], READ_TIMEOUT)
    _disconnecting.clear()


def _after_fork() -> None:
    # The lock may not be held, because a server that forks from C code may skip `_before_fork`.
    with suppress(RuntimeError):
        _submitting.release()


os.register_at_fork(before=_before_fork, after_in_parent=_after_fork, after_in_child=_after_fork)


def _file_identity(alias: str) -> object:
    """Return a value that changes whenever the SQLite file needs to be reopened to see its data."""
    if (connection := connections[alias]).vendor == "sqlite":
        with suppress(OSError):
            status = (file := Path(connection.settings_dict["NAME"])).stat()
            # Include the change time, because copying over the file keeps its inode. Include
            # `is_read_only`, because a read-only file is opened as `immutable`, and such a
            # connection doesn't see later writes.
            return status.st_dev, status.st_ino, status.st_ctime_ns, is_read_only(file)
    return None


class DirectReads(SynchronousReader):
    """Implements `NodeReader` by querying the database in the caller's thread.

    This is for processes that can't use a background thread. Reads raise `Unavailable` if a row is
    damaged, or if the database may be missing a requested key.
    """

    stale = Mark.WORKER

    def __init__(self, alias: str) -> None:
        self._alias = alias

    def get_now(self, keys: list[str]) -> list[Entry | None]:
        return self.read_now(lambda: [_get(self._alias, key) for key in keys])

    async def entries(
        self,
        prefix: str = "",
        after: str = "",
        *,
        live: bool = False,  # noqa: ARG002  # see `_step`
    ) -> AsyncIterator[list[Entry]]:
        while step := self.read_now(partial(_step, self._alias, prefix, after)):
            yield step
            after = step[-1].key

    def read_now[T](self, read: Callable[[], T]) -> T:
        """Call `read` in the current thread, and then close the database connection."""
        try:
            return read()
        except ConfigurationError as error:
            raise Unavailable(str(error)) from error
        except SynchronousOnlyOperation:
            raise Unavailable(NEEDS_THREADS) from None
        finally:
            # Always close the connection. Otherwise, each of thousands of green threads would keep
            # its own.
            with suppress(SynchronousOnlyOperation):
                connections[self._alias].close()


def _get(alias: str, key: str) -> Entry | None:
    if (entry := load_entry(key, alias=alias)) is not None:
        return entry
    _refuse_gap(alias, key=key)
    # Read again, because the worker may have saved this key and completed its sync since the first
    # read.
    return load_entry(key, alias=alias)


def _step(alias: str, prefix: str, after: str) -> list[Entry]:
    """Read the next chunk of a listing, including tombstones.

    No index separates tombstones from values. A query that skipped them could therefore take longer
    than `READ_TIMEOUT`, and it would also skip a damaged row that has lost its value.
    """
    # Check that the database is complete both before and after the read. During the read, the
    # worker may finish downloading missing entries, or set a corrupt row aside.
    _refuse_gap(alias, prefix, after)
    step = next(load_entries(STEP, size=STEP_BYTES, prefix=prefix, after=after, alias=alias), ())
    _refuse_gap(alias, prefix, after)
    return list(step)


def _refuse_gap(alias: str, prefix: str = "", after: str = "", key: str | None = None) -> None:
    if why := gap(prefix, after, key=key, alias=alias):
        raise Unavailable(why)
