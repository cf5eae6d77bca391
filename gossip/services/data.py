"""Reads and lists keys, and writes or deletes a single key."""

import asyncio
from collections.abc import AsyncIterator, Iterable, Iterator
from itertools import chain
from typing import Any, Final, NamedTuple

from gossip.core.errors import EntryFault, WriteRefused, WriteUnanswered
from gossip.core.events import Copies, KeyWrite
from gossip.core.health import Mark
from gossip.core.replica.conditions import Condition
from gossip.core.replica.entries import Entry
from gossip.runtime.backpressure import Written
from gossip.runtime.interfaces import STEP, Incomplete, NodeInterface, Unavailable
from gossip.runtime.interfaces import Unsure as Unsure  # noqa: PLC0414  # for the interfaces
from gossip.runtime.tasks import running_loop
from gossip.runtime.timers import instant
from gossip.services.dispatch import (
    UnknownKey,
    read,
    readable_node,
    running_node,
    wait,
    write,
)
from gossip.services.validation import (
    checked_condition,
    checked_copies,
    checked_iterable,
    checked_key,
    checked_limit,
    checked_string,
    lifetime,
    value_text,
)
from gossip.utils.reasons import Effect

_NO_KEY: Final = ""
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
    node, key = readable_node(), _text(key)
    # Try to read the entry directly, which is much faster than a round trip to the node's loop.
    certain, entry = node.peek(key)
    return entry if certain else _if_live(await read(node, node.get(key)))


async def aget_partial(key: str) -> Entry | None:
    """Return a key's entry like `aget`, but return None instead of raising `Incomplete`.

    A key is thus reported as missing if the node has stopped waiting for its initial sync. Use this
    only for responses that report incomplete data with the `Gossip-Stale` header.
    """
    try:
        return await aget(key)
    except Incomplete:
        return None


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
        An `Entry`, or `None` if the key was never set, was deleted, or has expired. `entry.data` is
        the decoded value, and `entry.value` is the raw JSON as bytes. `entry.version` is the
        version, and `entry.expires_at` is the expiry as Unix time in milliseconds, or `None`.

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
    node, key = readable_node(), _text(key)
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


def _fetch(node: NodeInterface, keys: list[str]) -> dict[str, Entry]:
    if running_loop() is node.loop:
        return _live(node.get_now(keys))
    return wait("aget_many", lambda: _get_all(node, keys), node=node)


async def aset(
    key: str,
    value: object,
    *,
    ttl: float | None = None,
    only_if: Condition | None = None,
    if_absent: bool = False,
    if_version: int | None = None,
    copies: Copies | None = None,
) -> Entry:
    """Store a value under a key and replicate it to the other nodes.

    This is the async version of `set`, which describes the details.

    Examples:
        Show a banner for ten minutes:

        >>> entry = await services.aset("banner", "Back soon", ttl=600)

        Update it only if nobody else has changed it. The second attempt fails, because the first
        one changed the version:

        >>> updated = await services.aset("banner", "Back at noon", if_version=entry.version)
        >>> try:
        ...     await services.aset("banner", "Back at one", if_version=entry.version)
        ... except services.WriteRefused as error:
        ...     print(error.reason)
        condition
    """
    only_if = checked_condition(only_if, if_version, if_absent=if_absent)
    return (await aset_counted(key, value, ttl, only_if, copies)).result


def set(  # noqa: A001  (the word that users know)
    key: str,
    value: object,
    *,
    ttl: float | None = None,
    only_if: Condition | None = None,
    if_absent: bool = False,
    if_version: int | None = None,
    copies: Copies | None = None,
) -> Entry:
    """Store a value under a key and replicate it to the other nodes.

    By default, this function returns as soon as the write is on the local node's disk, and
    replication continues in the background. If two nodes write the same key at about the same time,
    the higher version wins and the other write is discarded without an error.

    Conditions are checked only against the local node's data, so they can't be used as a
    cluster-wide lock.

    In async code, use `aset` instead.

    Args:
        key: The key to write, between 1 and 512 bytes in UTF-8.
        value: Any combination of `dict`, `list`, `str`, `int`, `float`, `bool` and `None`, up to
            128 KiB as JSON. Integers above 2**53 may be rounded, with a `RuntimeWarning`. To pass
            JSON that is already encoded, wrap it in `msgspec.Raw`.
        ttl: Expire the key after this many seconds. Each node compares the expiry time with its own
            clock. By default the key never expires, even if its previous value had a `ttl`.
        only_if: Write only if this condition is met, for example `Present()`. You can't combine it
            with `if_absent` or `if_version`.
        if_absent: Write only if the key doesn't exist.
        if_version: Write only if the key currently has this version. `0` means that the key must
            not exist.
        copies: Wait until this many nodes, including the local one, have stored the write. Pass
            `"all"` to wait for every active node except TypeScript nodes. Defaults to the
            `GOSSIP_COPIES` setting.

    Returns:
        The new `Entry`, including its `version`.

    Raises:
        EntryFault: If an argument is invalid. Nothing was written.
        WriteRefused: If the node rejected the write. Nothing was written. The most common values of
            its `reason` attribute are `"condition"` (the condition wasn't met), `"copies"` (too few
            nodes are connected) and `"quota"` (the node is full).
        WriteUnconfirmed: If too few nodes confirmed the write within five seconds. The value was
            written and will still replicate, so don't retry.
        WriteUnanswered: If the node didn't respond in time. The value may have been written, so
            read the key before you retry.
        NoEngine: If the local node isn't running.
        Unavailable: In development, if this call tried to start the node and that failed.
        RuntimeError: If you call it from the node's own event loop, such as in an async view.

    Examples:
        Show a banner for ten minutes:

        >>> entry = services.set("banner", "Back soon", ttl=600)

        Update it only if nobody else has changed it. The second attempt fails, because the first
        one changed the version:

        >>> updated = services.set("banner", "Back at noon", if_version=entry.version)
        >>> try:
        ...     services.set("banner", "Back at one", if_version=entry.version)
        ... except services.WriteRefused as error:
        ...     print(error.reason)
        condition
    """
    only_if = checked_condition(only_if, if_version, if_absent=if_absent)
    # Validate in the calling thread. A large value takes milliseconds to validate, which would
    # block the node's event loop for too long.
    checked = _checked_write(key, value, ttl, only_if, copies)
    return wait("aset", lambda: aset_checked(*checked), WriteUnanswered).result


async def aset_counted(
    key: str, value: object, ttl: float | None, only_if: Condition | None, copies: object
) -> Written[Entry]:
    """Write a key, and return its entry together with the number of nodes that stored it."""
    return await aset_checked(*_checked_write(key, value, ttl, only_if, copies))


async def aset_checked(
    key: str, text: bytes, only_if: Condition | None, millis: int | None, copies: Copies | None
) -> Written[Entry]:
    """Write a key whose arguments were already validated by `gossip.services.validation`."""
    node = running_node()
    return await write(node, node.write(key, text, only_if, millis, copies))


async def adelete(
    key: str,
    *,
    only_if: Condition | None = None,
    if_version: int | None = None,
    copies: Copies | None = None,
) -> Entry:
    """Delete a key and replicate the delete to the other nodes.

    This is the async version of `delete`, which describes the details.

    Examples:
        >>> entry = await services.aset("flags/beta", True)
        >>> tombstone = await services.adelete("flags/beta")
        >>> tombstone.deleted
        True

        To ignore a key that is already gone:

        >>> from contextlib import suppress
        >>> with suppress(services.UnknownKey):
        ...     await services.adelete("flags/beta")
    """
    return (await adelete_counted(key, checked_condition(only_if, if_version), copies)).result


def delete(
    key: str,
    *,
    only_if: Condition | None = None,
    if_version: int | None = None,
    copies: Copies | None = None,
) -> Entry:
    """Delete a key and replicate the delete to the other nodes.

    Unlike Django's `cache.delete`, this function raises an exception if the key doesn't exist.

    An unconditional delete of a missing key still stores a record of the delete (a tombstone)
    before it raises `UnknownKey`, unless the quota has no room for it or another node owns the key.
    The tombstone replicates, and normally removes a value that was just set on another node and
    hasn't arrived yet. A conditional delete of a missing key changes nothing.

    In async code, use `adelete` instead.

    Args:
        key: The key to delete.
        only_if: Delete only if this condition is met. You can't combine it with `if_version`.
        if_version: Delete only if the key currently has this version.
        copies: Wait until this many nodes, including the local one, have stored the delete. Pass
            `"all"` to wait for every active node except TypeScript nodes. Defaults to the
            `GOSSIP_COPIES` setting.

    Returns:
        An `Entry` that records the delete (a tombstone). Its `deleted` attribute is `True`. It
        doesn't contain the old value.

    Raises:
        UnknownKey: If the key doesn't exist on the local node. This is a subclass of `KeyError`.
        EntryFault: If an argument is invalid. Nothing was deleted.
        WriteRefused: If the node rejected the delete, for example because the condition wasn't met.
            Nothing was deleted.
        WriteUnconfirmed: If too few nodes confirmed the delete within five seconds. The key was
            deleted, and the delete will still replicate.
        WriteUnanswered: If the node didn't respond in time. The key may have been deleted.
        Unavailable: If the node is still downloading the data and doesn't have the key yet.
        NoEngine: If the local node isn't running.
        RuntimeError: If you call it from the node's own event loop, such as in an async view.

    Examples:
        >>> entry = services.set("flags/beta", True)
        >>> tombstone = services.delete("flags/beta")
        >>> tombstone.deleted
        True

        To ignore a key that is already gone:

        >>> from contextlib import suppress
        >>> with suppress(services.UnknownKey):
        ...     services.delete("flags/beta")
    """
    only_if = checked_condition(only_if, if_version)
    return wait("adelete", lambda: adelete(key, only_if=only_if, copies=copies), WriteUnanswered)


async def adelete_counted(key: str, only_if: Condition | None, copies: object) -> Written[Entry]:
    """Delete a key, and return its tombstone with the number of nodes that stored it."""
    checked = _text(key), checked_condition(only_if), checked_copies(copies)
    node = running_node()
    return await write(node, _delete(node, *checked))


async def adelete_existing(key: str, only_if: Condition | None, copies: Copies | None) -> bool:
    """Delete a key that has a value on this node, even a corrupt one. Return whether it had one.

    Unlike `adelete`, this writes nothing for a missing key. The arguments must already be valid.
    """
    node = running_node()
    return await write(node, _delete_existing(node, key, only_if, copies)) is not None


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

    The result isn't a snapshot. A write that happens during the iteration may or may not be
    included.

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

    The entries are read in chunks, so even a short result isn't a snapshot. A write that happens
    during the iteration may or may not be included.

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


async def aaside() -> list[Entry]:
    """Return an empty list. This function is deprecated.

    This is the async version of `aside`, which describes the details.

    Examples:
        >>> await services.aaside()
        []
    """
    running_node()
    return []


def aside() -> list[Entry]:
    """Return an empty list. This function is deprecated.

    It exists for programs that list the entries that a node has postponed. Nodes don't postpone
    entries, so you can remove the call.

    In async code, use `aaside` instead.

    Returns:
        An empty list.

    Raises:
        NoEngine: If the local node isn't running.
        RuntimeError: If you call it from the node's own event loop, such as in an async view.

    Examples:
        >>> services.aside()
        []
    """
    return wait("aaside", aaside)


async def adrop_aside(key: str) -> Entry:
    """Raise `UnknownKey` for any key. This function is deprecated.

    This is the async version of `drop_aside`, which describes the details.

    Examples:
        >>> try:
        ...     await services.adrop_aside("banner")
        ... except services.UnknownKey as error:
        ...     print(error)
        Key 'banner' not found
    """
    running_node()
    raise UnknownKey(key)


def drop_aside(key: str) -> Entry:
    """Raise `UnknownKey` for any key. This function is deprecated.

    It exists for programs that discard an entry that a node has postponed. Nodes don't postpone
    entries, so you can remove the call.

    In async code, use `adrop_aside` instead.

    Args:
        key: The key to include in the exception.

    Returns:
        Nothing, because it always raises an exception.

    Raises:
        UnknownKey: Whenever the local node is running.
        NoEngine: If the local node isn't running.
        RuntimeError: If you call it from the node's own event loop, such as in an async view.

    Examples:
        >>> try:
        ...     services.drop_aside("banner")
        ... except services.UnknownKey as error:
        ...     print(error)
        Key 'banner' not found
    """
    return wait("adrop_aside", lambda: adrop_aside(key), WriteUnanswered)


def tombstone_if_expired(entry: Entry) -> Entry:
    """Return the tombstone that will replace an expired entry, or else the entry itself."""
    return entry if entry.deleted or entry.lasts(instant().wall) else entry.ended()


def _checked_write(
    key: str, value: object, ttl: float | None, only_if: object, copies: object
) -> tuple[str, bytes, Condition | None, int | None, Copies | None]:
    key, condition = checked_key(key), checked_condition(only_if)
    return key, value_text(value), condition, lifetime(ttl), checked_copies(copies)


def _text(key: object) -> str:
    """Reject a key that isn't a string, such as `7`, instead of reporting it as missing."""
    return checked_string("key", key)


def _texts(keys: Iterable[str]) -> list[str]:
    return list(dict.fromkeys(map(_text, checked_iterable(keys))))


async def _get_all(node: NodeInterface, keys: list[str]) -> dict[str, Entry]:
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


async def _delete(
    node: NodeInterface, key: str, only_if: Condition | None, copies: Copies | None
) -> Written[Entry]:
    if (written := await _delete_existing(node, key, only_if, copies)) is not None:
        return written
    raise UnknownKey(key, await _delete_missing(node, key, copies) if only_if is None else "none")


async def _delete_missing(node: NodeInterface, key: str, copies: Copies | None) -> Effect:
    """Try to write a tombstone for a key that has no value here, and return whether that worked.

    The tombstone normally removes a value that was just set on another node and hasn't arrived yet.
    """
    try:
        checked_key(key)
    except EntryFault:
        # No node can have a value for an invalid key.
        return "none"
    before = await node.get(key)
    try:
        written = await node.batch([KeyWrite.delete(key)], copies)
    except WriteRefused as refusal:
        # Ignore the refusal if the key belongs to another node, which alone may delete it. The
        # caller then just reports that the key is missing.
        if refusal.reason != "owner":
            raise
        return "none"
    return "applied" if written.result else await _effect_of_delete(node, key, before)


async def _effect_of_delete(node: NodeInterface, key: str, before: Entry | None) -> Effect:
    """Read a missing key again, to find out whether its delete has stored a tombstone.

    The node silently skips the tombstone if it doesn't fit the quota, or if the key belongs to
    another node. `before` is the entry that the key had before the delete.
    """
    try:
        after = await node.get(key)
    except Unavailable:
        return "unknown"
    if node.stale == Mark.WORKER:
        return "unknown"
    if after == before:
        return "none"
    # Somebody may have written the key again, or an expired entry may have become a tombstone.
    if after is None or not after.deleted or (before is not None and after == before.ended()):
        return "unknown"
    return "applied"


async def _delete_existing(
    node: NodeInterface, key: str, only_if: Condition | None, copies: Copies | None
) -> Written[Entry] | None:
    """Delete a live or corrupt key. For a missing key, return None without writing anything."""
    try:
        if _if_live(await node.get(key)) is None:
            return None
    except Unsure as error:
        # Allow deleting a corrupt key. If no peer has a copy, that is the only way to remove it.
        if error.reason != "damaged":
            raise
    return await node.write(key, None, only_if, None, copies)


def _checked_listing(wanted: Listing) -> Listing:
    prefix = checked_string("prefix", wanted.prefix)
    after = checked_string("after", wanted.after, reason="key")
    return wanted._replace(prefix=prefix, after=after, limit=checked_limit(wanted.limit))


async def _flatten(steps: AsyncIterator[list[Entry]]) -> AsyncIterator[Entry]:
    async for step in steps:
        for entry in step:
            yield entry


def _steps(node: NodeInterface, wanted: Listing) -> AsyncIterator[list[Entry]]:
    """Return the chunks of a listing. Call this in the node's event loop, if it has one."""
    if wanted.partial or node.peek(_NO_KEY)[0]:
        steps = node.entries(wanted.prefix, wanted.after, live=not wanted.tombstones)
        return _filtered(steps, wanted, instant().wall)
    return _steps_if_caught_up(node, wanted)


async def _steps_if_caught_up(node: NodeInterface, wanted: Listing) -> AsyncIterator[list[Entry]]:
    # Check that the node has caught up before listing. Otherwise it could catch up between the
    # listing and the check, and an incomplete listing would pass as complete.
    await node.get(_NO_KEY)
    async for step in _steps(node, wanted._replace(partial=True)):
        yield step


async def _filtered(
    steps: AsyncIterator[list[Entry]], wanted: Listing, now: int
) -> AsyncIterator[list[Entry]]:
    left, keeps_all = wanted.limit, wanted.tombstones or wanted.unfiltered
    async for step in steps:
        found = step if keeps_all else [entry for entry in step if entry.lasts(now)]
        if left is not None:
            found = found[:left]
            left -= len(found)
        if found:
            yield found
        if left == 0:
            return


async def _steps_for_loop(node: NodeInterface, wanted: Listing) -> AsyncIterator[list[Entry]]:
    """Yield the chunks in the caller's event loop, reading them in `node.loop` if there is one."""
    steps = await read(node, _start_steps(node, wanted))
    while step := await read(node, _next(steps)):
        yield step


def _steps_for_thread(instead: str, wanted: Listing) -> Iterator[list[Entry]]:
    """Yield the chunks in the calling thread, reading them in the node's loop if it has one."""
    node, wanted = readable_node(), _checked_listing(wanted)
    steps = wait(instead, lambda: _start_steps(node, wanted), node=node)
    return iter(lambda: wait(instead, lambda: _next(steps), node=readable_node()), [])


async def _start_steps(node: NodeInterface, wanted: Listing) -> AsyncIterator[list[Entry]]:
    return _steps(node, wanted)


async def _next(steps: AsyncIterator[list[Entry]]) -> list[Entry]:
    """Return the next chunk, or an empty list after the last one."""
    return await anext(steps, [])
