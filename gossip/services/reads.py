"""Reads and lists keys."""

import asyncio
from collections.abc import AsyncIterator, Iterable, Iterator
from itertools import chain
from typing import Any, Final, NamedTuple

from gossip.core.replica.entries import Entry
from gossip.core.replica.folders import folder_of
from gossip.runtime.interfaces import STEP, NodeReader
from gossip.runtime.scans import Scan
from gossip.runtime.tasks import running_loop
from gossip.runtime.timers import instant
from gossip.services.dispatch import read, readable_node, wait
from gossip.services.validation import checked_iterable, checked_limit, checked_string

NO_KEY: Final = ""
"""A key that can't exist. It is read before a listing, to check that the node has caught up.

Until the node has caught up with its cluster, reading a missing key raises `Unsure`.
"""


class Listing(NamedTuple):
    """The options that select which entries to list."""

    prefix: str = ""
    after: str = ""
    limit: int | None = None
    tombstones: bool = False
    partial: bool = False
    """Whether the caller accepts an incomplete listing from a node that hasn't caught up.

    Such a caller must not conclude that an unlisted key doesn't exist.
    """
    unfiltered: bool = False
    """Whether to include every entry that had to be read, even if it's expired or deleted.

    This lets the caller limit the work that a listing does. Unlike `tombstones`, it still allows
    the node to skip tombstones without reading them.
    """
    separator: str = ""
    """Lets the node skip all but one key of each folder. See `Scan.separator`."""
    within: tuple[str, ...] = ()
    """The parts of `prefix` to list, for a caller that may not read all of it."""

    def name_of(self, key: str) -> str:
        """Return the key's folder, or the key itself if it isn't in one."""
        return folder_of(key, self.prefix, self.separator) or key


async def aget(key: str) -> Entry | None:
    """Return a key's value together with its version and expiry time.

    This is the async version of `get`, which describes the details.

    Don't use the result itself to test a flag. An `Entry` is always truthy, even when the stored
    value is `False`.

    Examples:
        >>> written = await services.aset("banner", {"text": "Back soon"})
        >>> entry = await services.aget("banner")
        >>> entry.data
        {'text': 'Back soon'}
        >>> entry.version == written.version
        True
        >>> await services.aget("no-such-key") is None
        True
    """
    node, key = readable_node(), checked_string("key", key)
    # Try to read the entry directly, which is much faster than a round trip to the node's loop.
    certain, entry = node.peek(key)
    return entry if certain else _if_live(await read(node, node.get(key)))


def get(key: str) -> Entry | None:
    """Return a key's value together with its version and expiry time.

    Use this function when you need the version, for example for a conditional write. If you only
    need the value, use `get_value`.

    Don't use the result itself to test a flag. An `Entry` is always truthy, even when the stored
    value is `False`.

    You can call this function from async code, but use `aget` if you can. This function blocks the
    event loop while it waits for the node.

    In the node's own event loop, such as in an async view, this function doesn't wait for a new
    node to finish its download. If the node runs in another process that is frozen, a call from
    such a view reads the node's database instead. The first such call blocks the event loop for up
    to 3.5 seconds, or longer if it also has to connect to the node. Later calls go straight to the
    database, and wait at most 2.5 seconds each.

    Args:
        key: The key to read.

    Returns:
        An `Entry`, or `None` if the key was never set, was deleted, or has expired. `entry.value`
        is the value, `entry.version` is the version, and `entry.expires_at` is the expiry as Unix
        time in milliseconds, or `None`.

    Raises:
        Unavailable: If neither the node nor its database responds, or the node can't tell whether
            the key exists. The node can't tell while it is new and still downloading the data, or
            when its stored copy of the key is corrupt.
        NoEngine: If no node is running and there is no database to read from.
        EntryFault: If `key` isn't a string.

    Examples:
        >>> written = services.set("banner", {"text": "Back soon"})
        >>> entry = services.get("banner")
        >>> entry.data
        {'text': 'Back soon'}
        >>> entry.version == written.version
        True
        >>> services.get("no-such-key") is None
        True
    """
    node, key = readable_node(), checked_string("key", key)
    certain, entry = node.peek(key)
    return entry if certain else _fetch(node, [key]).get(key)


async def aget_value(key: str, default: Any = None) -> Any:
    """Return the value of a key, or `default` if the key doesn't exist.

    This is the async version of `get_value`, which describes the details.

    Examples:
        >>> entry = await services.aset("flags/sale", True)
        >>> await services.aget_value("flags/sale")
        True
        >>> await services.aget_value("config/page-size", default=20)
        20
    """
    entry = await aget(key)
    return default if entry is None else entry.data


def get_value(key: str, default: Any = None) -> Any:
    """Return the value of a key, or `default` if the key doesn't exist.

    The value comes from the local node's copy of the data, so a very recent write to another node
    may not be visible yet. If the local node is stopped, the value is read from its database.

    You can call this function from async code, but it may block the event loop while it waits for
    the node. Use `aget_value` to avoid that.

    Args:
        key: The key to read.
        default: The value to return if the key was never set, was deleted, or has expired. It isn't
            used when the read fails. In that case, an exception is raised.

    Returns:
        The value, decoded from JSON. If the stored value is `None`, the result is `None` rather
        than `default`.

    Raises:
        Unavailable: If neither the node nor its database responds, or the node can't tell whether
            the key exists. The node can't tell while it is new and still downloading the data, or
            when its stored copy of the key is corrupt.
        NoEngine: If no node is running and there is no database to read from.
        EntryFault: If `key` isn't a string.

    Examples:
        >>> entry = services.set("flags/sale", True)
        >>> services.get_value("flags/sale")
        True
        >>> services.get_value("config/page-size", default=20)
        20
    """
    entry = get(key)
    return default if entry is None else entry.data


async def aget_many(keys: Iterable[str]) -> dict[str, Entry]:
    """Read several keys and return the entries of those that exist.

    This is the async version of `get_many`, which describes the details.

    Examples:
        >>> entry = await services.aset("flags/sale", True)
        >>> found = await services.aget_many(["flags/sale", "flags/beta"])
        >>> {key: entry.data for key, entry in found.items()}
        {'flags/sale': True}
    """
    node, wanted = readable_node(), _texts(keys)
    found = node.peek_many(wanted)
    return await read(node, _get_all(node, wanted)) if found is None else found


def get_many(keys: Iterable[str]) -> dict[str, Entry]:
    """Read several keys and return the entries of those that exist.

    This is faster than reading the keys one by one, because a single request to the node fetches up
    to 500 keys or 1 MiB of values.

    You can call this function from async code, but it may block the event loop while it waits for
    the node. Use `aget_many` to avoid that.

    Args:
        keys: The keys to read. Duplicates are ignored.

    Returns:
        A dictionary that maps each existing key to its `Entry`. Keys that were never set, were
        deleted, or have expired are left out.

    Raises:
        Unavailable: If neither the node nor its database responds, or the node can't tell whether
            one of the keys exists, for example because it is still downloading the data.
        NoEngine: If no node is running and there is no database to read from.
        EntryFault: If `keys` is a single string, or contains something other than strings.

    Examples:
        >>> entry = services.set("flags/sale", True)
        >>> found = services.get_many(["flags/sale", "flags/beta"])
        >>> {key: entry.data for key, entry in found.items()}
        {'flags/sale': True}
    """
    node, wanted = readable_node(), _texts(keys)
    found = node.peek_many(wanted)
    return _fetch(node, wanted) if found is None else found


def _fetch(node: NodeReader, keys: list[str]) -> dict[str, Entry]:
    if running_loop() is node.loop:
        return _live(node.get_now(keys))
    return wait("aget_many", lambda: _get_all(node, keys), node=node)


def aslices(
    *, prefix: str = "", after: str = "", limit: int | None = None, tombstones: bool = False
) -> AsyncIterator[list[Entry]]:
    """Iterate over entries in chunks, sorted by key.

    This is the async version of `slices`, which describes the details.

    Other tasks can run between two chunks. In the node's own event loop, the keys of the first
    chunk are selected at the time of the call, provided that the node runs in this process and has
    caught up.

    Examples:
        >>> written = await services.abatch(services.Write(f"items/{n}", n) for n in range(3))
        >>> tombstone = await services.adelete("items/1")
        >>> async for chunk in services.aslices(prefix="items/", tombstones=True):
        ...     print([(entry.key, entry.deleted) for entry in chunk])
        [('items/0', False), ('items/1', True), ('items/2', False)]
    """
    return aslices_of(Listing(prefix, after, limit, tombstones))


def aslices_of(wanted: Listing) -> AsyncIterator[list[Entry]]:
    """Iterate over the entries that `wanted` selects, in chunks, from any event loop."""
    node, wanted = readable_node(), _checked_listing(wanted)
    if asyncio.get_running_loop() is node.loop:
        return _steps(node, wanted)
    return _steps_for_loop(node, wanted)


def slices(
    *, prefix: str = "", after: str = "", limit: int | None = None, tombstones: bool = False
) -> Iterator[list[Entry]]:
    """Iterate over entries in chunks, sorted by key.

    Use this function to process many keys a list at a time, or to see deleted keys. To iterate over
    single entries, use `entries`.

    As with `entries`, only the beginning of a long result is from one moment.

    In async code, use `aslices` instead.

    Args:
        prefix: Return only keys that start with this string.
        after: Return only keys that sort after this one. To fetch the next page, pass the last key
            of the previous page.
        limit: The maximum number of entries to return. By default there is no limit.
        tombstones: Also return expired entries and the records of deleted keys (tombstones). The
            `deleted` attribute of a tombstone is `True`.

    Returns:
        An iterator of lists of `Entry` objects. Each list has up to 500 entries, and fewer if they
        add up to more than about 64 KiB.

    Raises:
        Unavailable: If neither the node nor its database responds, or the node is new and still
            downloading the data. This can also be raised during iteration.
        NoEngine: If no node is running and there is no database to read from.
        EntryFault: If `prefix` or `after` isn't a string, or `limit` is negative.
        RuntimeError: If you call it from the node's own event loop, such as in an async view.

    Examples:
        >>> written = services.batch(services.Write(f"items/{n}", n) for n in range(3))
        >>> tombstone = services.delete("items/1")
        >>> for chunk in services.slices(prefix="items/", tombstones=True):
        ...     print([(entry.key, entry.deleted) for entry in chunk])
        [('items/0', False), ('items/1', True), ('items/2', False)]
    """
    return _steps_for_thread("aslices", Listing(prefix, after, limit, tombstones))


def aentries(
    *, prefix: str = "", after: str = "", limit: int | None = None
) -> AsyncIterator[Entry]:
    """Iterate over the existing keys and their values, sorted by key.

    This is the async version of `entries`, which describes the details.

    Examples:
        >>> entry = await services.aset("flags/sale", True)
        >>> entry = await services.aset("flags/beta", False)
        >>> async for entry in services.aentries(prefix="flags/"):
        ...     print(entry.key, entry.data)
        flags/beta False
        flags/sale True
    """
    return _flatten(aslices(prefix=prefix, after=after, limit=limit))


def entries(*, prefix: str = "", after: str = "", limit: int | None = None) -> Iterator[Entry]:
    """Iterate over the existing keys and their values, sorted by key.

    The first 1,000 entries are from one moment, if you read them within two seconds. Beyond that, a
    write that happens during the iteration may or may not be included.

    If the local node is stopped, the entries are read from its database.

    If a running node fills its quota after its initial download, it may be missing keys. It still
    lists the keys that it has, so that you can delete some.

    In async code, use `aentries` instead.

    Args:
        prefix: Return only keys that start with this string.
        after: Return only keys that sort after this one. To fetch the next page, pass the last key
            of the previous page.
        limit: The maximum number of entries to return. By default there is no limit.

    Returns:
        An iterator of `Entry` objects. Deleted and expired keys are left out.

    Raises:
        Unavailable: If neither the node nor its database responds, or the node is new and still
            downloading the data. This can also be raised during iteration.
        NoEngine: If no node is running and there is no database to read from.
        EntryFault: If `prefix` or `after` isn't a string, or `limit` is negative.
        RuntimeError: If you call it from the node's own event loop, such as in an async view.

    Examples:
        >>> entry = services.set("flags/sale", True)
        >>> entry = services.set("flags/beta", False)
        >>> for entry in services.entries(prefix="flags/"):
        ...     print(entry.key, entry.data)
        flags/beta False
        flags/sale True
    """
    return chain.from_iterable(_steps_for_thread("aentries", Listing(prefix, after, limit)))


def tombstone_if_expired(entry: Entry) -> Entry:
    """Return the tombstone that will replace an expired entry, or else the entry itself."""
    return entry if entry.deleted or entry.lasts(instant().wall) else entry.ended()


def _texts(keys: Iterable[str]) -> list[str]:
    return list(dict.fromkeys(checked_string("key", key) for key in checked_iterable(keys)))


async def _get_all(node: NodeReader, keys: list[str]) -> dict[str, Entry]:
    entries: list[Entry | None] = []
    while step := keys[len(entries) : len(entries) + STEP]:
        if entries:
            await asyncio.sleep(0)
        entries += await node.get_many(step)
    return _live(entries)


def _live(entries: list[Entry | None]) -> dict[str, Entry]:
    return {entry.key: entry for entry in map(_if_live, entries) if entry is not None}


def _if_live(entry: Entry | None) -> Entry | None:
    return entry if entry is not None and entry.lasts(instant().wall) else None


def _checked_listing(wanted: Listing) -> Listing:
    prefix = checked_string("prefix", wanted.prefix)
    after = checked_string("after", wanted.after, reason="key")
    return wanted._replace(prefix=prefix, after=after, limit=checked_limit(wanted.limit))


async def _flatten(steps: AsyncIterator[list[Entry]]) -> AsyncIterator[Entry]:
    async for step in steps:
        for entry in step:
            yield entry


def _steps(node: NodeReader, wanted: Listing) -> AsyncIterator[list[Entry]]:
    """Return the chunks of a listing. Call this in the node's event loop, if it has one."""
    if wanted.partial or node.peek(NO_KEY)[0]:
        live, limit = not wanted.tombstones, wanted.limit
        scan = Scan(wanted.prefix, wanted.after, live, limit, wanted.separator, wanted.within)
        return _filtered(node, node.scan(scan), wanted)
    return _steps_if_caught_up(node, wanted)


async def _steps_if_caught_up(node: NodeReader, wanted: Listing) -> AsyncIterator[list[Entry]]:
    # Check that the node has caught up before listing. Otherwise it could catch up between the
    # listing and the check, and an incomplete listing would pass as complete.
    await node.get(NO_KEY)
    async for step in _steps(node, wanted._replace(partial=True)):
        yield step


async def _filtered(
    node: NodeReader, steps: AsyncIterator[list[Entry]], wanted: Listing
) -> AsyncIterator[list[Entry]]:
    left, keeps_all = wanted.limit, wanted.tombstones or wanted.unfiltered
    received = 0
    async for step in steps:
        received += len(step)
        # Read the clock after the chunk has arrived. If the node receives an entry that has already
        # expired, it notifies no watcher, so a watcher that listed the entry would keep it forever.
        now = instant().wall
        found = step if keeps_all else [entry for entry in step if entry.lasts(now)]
        if left is not None:
            found = found[:left]
            left -= len(found)
        if found:
            yield found
        if left == 0:
            return
    if wanted.limit and received >= wanted.limit:
        # The node may have stopped early, because it counted keys that have expired since.
        # Don't give it a limit again, because any number of such keys may follow.
        rest = _steps(node, wanted._replace(after=step[-1].key, limit=None))
        async for found in _filtered(node, rest, wanted._replace(limit=left)):
            yield found


async def _steps_for_loop(node: NodeReader, wanted: Listing) -> AsyncIterator[list[Entry]]:
    """Yield the chunks in the caller's event loop, reading them in `node.loop` if there is one."""
    steps = await read(node, _start_steps(node, wanted))
    while step := await read(node, _next(steps)):
        yield step


def _steps_for_thread(instead: str, wanted: Listing) -> Iterator[list[Entry]]:
    """Yield the chunks in the calling thread, reading them in the node's loop if it has one."""
    node, wanted = readable_node(), _checked_listing(wanted)
    steps = wait(instead, lambda: _start_steps(node, wanted), node=node)
    return iter(lambda: wait(instead, lambda: _next(steps), node=readable_node()), [])


async def _start_steps(node: NodeReader, wanted: Listing) -> AsyncIterator[list[Entry]]:
    return _steps(node, wanted)


async def _next(steps: AsyncIterator[list[Entry]]) -> list[Entry]:
    """Return the next chunk, or an empty list after the last one."""
    return await anext(steps, [])
