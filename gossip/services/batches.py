"""Writes many keys at a time, for batches, imports and deletes by prefix."""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import KW_ONLY, dataclass
from itertools import islice

import msgspec

from gossip.core.errors import EntryFault, WriteUnanswered, WriteUnconfirmed
from gossip.core.machine.events import Copies, KeyWrite, batch_size
from gossip.core.replica.conditions import Condition
from gossip.core.replica.entries import Entry
from gossip.core.wire.encoding import encode_entry
from gossip.core.wire.export_lines import decode_line
from gossip.runtime.interfaces import STEP
from gossip.runtime.write_queue import Written
from gossip.services import dispatch, reads
from gossip.services.validation import (
    LIMITS,
    checked_condition,
    checked_copies,
    checked_key,
    checked_string,
    lifetime,
    plain_string,
    value_text,
)


@dataclass(frozen=True, slots=True)
class Write:
    """One write or delete in a call to `batch`.

    Args:
        key: The key to write or delete.
        value: The value to store, which must be serializable as JSON. Leave it out for a delete.
        delete: Delete the key instead of storing a value.
        ttl: Expire the key after this many seconds. This isn't allowed for a delete.
        only_if: Reject the whole batch unless this condition is met for the key. You can't combine
            it with `if_version`.
        if_version: Reject the whole batch unless the key currently has this version. `0` means that
            the key must not exist.

    Examples:
        >>> show = services.Write("banner", "Back soon", ttl=600)
        >>> hide = services.Write("banner", delete=True)
    """

    key: str
    value: object = msgspec.UNSET
    _: KW_ONLY
    delete: bool = False
    ttl: float | None = None
    only_if: Condition | None = None
    if_version: int | None = None


class _Keyed(msgspec.Struct):
    key: str


class _Deletion:
    """Counts the deleted keys of several batches, and postpones `WriteUnconfirmed` to the end."""

    def __init__(self) -> None:
        self.count = 0
        self._unconfirmed: WriteUnconfirmed | None = None

    @contextmanager
    def step(self) -> Iterator[None]:
        try:
            yield
        except WriteUnconfirmed as error:
            if self._unconfirmed is None or error.copies < self._unconfirmed.copies:
                self._unconfirmed = error

    def finish(self) -> int:
        if self._unconfirmed is not None:
            raise self._unconfirmed
        return self.count


async def abatch(writes: Iterable[Write], *, copies: Copies | None = None) -> list[Entry | None]:
    """Write or delete several keys in one transaction on the local node.

    This is the async version of `batch`, which describes the details.

    Examples:
        >>> from gossip.services import Write
        >>> writes = [Write("flags/sale", True), Write("banner", delete=True)]
        >>> sale, banner = await services.abatch(writes)
        >>> sale.data
        True
        >>> banner is None
        True
    """
    return (await abatch_counted(writes, copies)).result


def batch(writes: Iterable[Write], *, copies: Copies | None = None) -> list[Entry | None]:
    """Write or delete several keys in one transaction on the local node.

    The local node stores either all the writes or none of them, even if it crashes. Other nodes may
    receive the writes one at a time and in any order, and a concurrent write on another node can
    win for any of the keys.

    Once you have read one of the writes on the local node, later reads see the others too. However,
    a listing that is already in progress may include only part of the batch.

    Once the node has caught up, an unconditional delete of a missing key isn't an error. It stores
    a tombstone, which normally removes a value that was just set on another node and hasn't arrived
    yet. If the quota has no room for that tombstone, the whole batch is rejected.

    In async code, use `abatch` instead.

    Args:
        writes: Up to 1,000 `Write` objects, each for a different key. Their keys and values can
            total up to 1 MiB.
        copies: Wait until this many nodes, including the local one, have stored the batch. Pass
            `"all"` to wait for every node that hasn't left the cluster, except TypeScript nodes.
            Defaults to the `GOSSIP_COPIES` setting.

    Returns:
        A list with one result for each write, in the same order. The result is the new `Entry`, or
        `None` for the delete of a key that the node knows didn't exist.

    Raises:
        EntryFault: If a write is invalid, a key is repeated, or the batch is too large. Nothing was
            written. If one write caused the error, the `key` attribute identifies it.
        WriteRefused: If the node rejected the batch, for example because a condition wasn't met.
            Nothing was written. If one write caused the error, the `key` attribute identifies it.
        WriteUnconfirmed: If too few nodes confirmed the batch within five seconds. It was written
            and will still replicate, so don't retry.
        WriteUnanswered: If the node didn't respond in time. The batch may have been written, so
            read one of its keys before you retry.
        NoEngine: If the local node isn't running.
        Unavailable: In development, if this call tried to start the node and that failed.
        RuntimeError: If you call it from the node's own event loop, such as in an async view.

    Examples:
        >>> from gossip.services import Write
        >>> writes = [Write("flags/sale", True), Write("banner", delete=True)]
        >>> sale, banner = services.batch(writes)
        >>> sale.data
        True
        >>> banner is None
        True
    """
    checked = _checked_writes(writes), checked_copies(copies)
    return dispatch.wait("abatch", lambda: abatch_checked(*checked), WriteUnanswered).result


async def abatch_counted(writes: Iterable[Write], copies: object) -> Written[list[Entry | None]]:
    """Write a batch, and return its results with the number of nodes that stored it."""
    return await abatch_checked(_checked_writes(writes), checked_copies(copies))


async def abatch_checked(
    writes: list[KeyWrite], copies: Copies | None
) -> Written[list[Entry | None]]:
    """Write a batch that is already known to be valid, within the limits and free of duplicates."""
    node = dispatch.running_node()
    written = await dispatch.run_in_node_loop(node, node.batch(writes, copies))
    by_key = {entry.key: entry for entry in written.result}
    return Written([by_key.get(write.key) for write in writes], written.copies)


async def amerge(
    entries: Iterable[Entry | bytes | msgspec.Raw], *, copies: Copies | None = None
) -> int:
    """Import entries with their original versions, keeping the newer entry of each key.

    This is the async version of `merge`, which describes the details.

    Examples:
        >>> line = b'{"key": "banner", "value": "Back soon", "version": 1700000000000}'
        >>> await services.amerge([line])
        1
        >>> await services.amerge([line])
        0
        >>> await services.aget_value("banner")
        'Back soon'
    """
    return (await amerge_counted(entries, copies)).result


def merge(entries: Iterable[Entry | bytes | msgspec.Raw], *, copies: Copies | None = None) -> int:
    """Import entries with their original versions, keeping the newer entry of each key.

    Use this function to restore an export or to copy entries from another cluster. Unlike `set`, it
    keeps each entry's version, expiry time and origin, and skips an entry if the node already has a
    newer one. Merging the same entries twice is harmless.

    The entries are stored in one transaction on the local node, and then replicate like any other
    write.

    In async code, use `amerge` instead.

    Args:
        entries: `Entry` objects, or lines of an export file as `bytes` or `msgspec.Raw`. Leave out
            the first and last lines of the file, which aren't entries. You can pass up to 1,000
            entries and 1 MiB of keys and values in one call.
        copies: Wait until this many nodes, including the local one, have stored the entries. Pass
            `"all"` to wait for every node that hasn't left the cluster, except TypeScript nodes.
            Defaults to the `GOSSIP_COPIES` setting.

    Returns:
        The number of entries that were newer than the node's own, and so were stored.

    Raises:
        EntryFault: If an entry is invalid, or there are too many. Nothing was written.
        WriteRefused: If the node rejected the entries, for example because it is full. Nothing was
            written.
        WriteUnconfirmed: If too few nodes confirmed the entries within five seconds. They were
            written and will still replicate.
        WriteUnanswered: If the node didn't respond in time. The entries may have been written.
        NoEngine: If the local node isn't running.
        Unavailable: In development, if this call tried to start the node and that failed.
        RuntimeError: If you call it from the node's own event loop, such as in an async view.

    Examples:
        >>> line = b'{"key": "banner", "value": "Back soon", "version": 1700000000000}'
        >>> services.merge([line])
        1
        >>> services.merge([line])
        0
        >>> services.get_value("banner")
        'Back soon'
    """
    checked = _checked_entries(entries), checked_copies(copies)
    node = dispatch.running_node()
    return dispatch.wait("amerge", lambda: node.merge(*checked), WriteUnanswered, node).result


async def amerge_counted(
    entries: Iterable[Entry | bytes | msgspec.Raw], copies: object
) -> Written[int]:
    """Merge entries, and return how many were newer and how many nodes stored them."""
    checked = _checked_entries(entries), checked_copies(copies)
    node = dispatch.running_node()
    return await dispatch.run_in_node_loop(node, node.merge(*checked))


async def adelete_prefix(
    prefix: str, dry_run: bool = False, *, copies: Copies | None = None
) -> int:
    """Delete every key that starts with a prefix.

    This is the async version of `delete_prefix`, which describes the details.

    Examples:
        >>> entry = await services.aset("carts/1", ["tea"])
        >>> entry = await services.aset("carts/2", ["milk"])
        >>> await services.adelete_prefix("carts/", dry_run=True)
        2
        >>> await services.adelete_prefix("carts/")
        2
        >>> await services.aget_value("carts/1") is None
        True
    """
    deletion, copies = _Deletion(), checked_copies(copies)
    keys: list[str] = []

    async def delete() -> None:
        with deletion.step():
            deletion.count += (
                len(keys)
                if dry_run
                else _count_deleted(await abatch(_deletes(keys), copies=copies))
            )

    # Collect keys into full batches instead of deleting each chunk of the listing. When values are
    # large, a chunk may contain only one key.
    async for entry in reads.aentries(prefix=_checked_prefix(prefix)):
        keys.append(entry.key)
        if len(keys) == STEP:
            await delete()
            keys.clear()
    if keys:
        await delete()
    return deletion.finish()


def delete_prefix(prefix: str, dry_run: bool = False, *, copies: Copies | None = None) -> int:
    """Delete every key that starts with a prefix.

    This isn't atomic. The keys are deleted in batches of 500, and any error except
    `WriteUnconfirmed` stops the operation, so some keys may already be deleted when an exception is
    raised. A key can survive if it is written during the call, or if it hasn't reached the local
    node yet.

    In async code, use `adelete_prefix` instead.

    Args:
        prefix: The start of the keys to delete. It can't be empty.
        dry_run: Only count the keys, without deleting them.
        copies: Wait until this many nodes, including the local one, have stored the deletes. Pass
            `"all"` to wait for every node that hasn't left the cluster, except TypeScript nodes.
            Defaults to the `GOSSIP_COPIES` setting.

    Returns:
        The number of keys that were deleted, or that would be deleted in a dry run.

    Raises:
        EntryFault: If `prefix` is empty, too long or not a string, or `copies` is invalid.
        WriteRefused: If the node rejected a batch, for example because too few nodes are connected.
        WriteUnconfirmed: If too few nodes confirmed a batch within five seconds. All the keys were
            deleted, and the deletes will still replicate.
        WriteUnanswered: If the node didn't respond in time.
        Unavailable: If the node can't list the keys, for example because it is still downloading
            the data.
        NoEngine: If the local node isn't running.
        RuntimeError: If you call it from the node's own event loop, such as in an async view.

    Examples:
        >>> entry = services.set("carts/1", ["tea"])
        >>> entry = services.set("carts/2", ["milk"])
        >>> services.delete_prefix("carts/", dry_run=True)
        2
        >>> services.delete_prefix("carts/")
        2
        >>> services.get_value("carts/1") is None
        True
    """
    dispatch.refuse_own_loop(dispatch.running_node(), "adelete_prefix")
    copies = checked_copies(copies)
    keys = (entry.key for entry in reads.entries(prefix=_checked_prefix(prefix)))
    deletion = _Deletion()
    while step := list(islice(keys, STEP)):
        with deletion.step():
            deletion.count += (
                len(step) if dry_run else _count_deleted(batch(_deletes(step), copies=copies))
            )
    return deletion.finish()


def batched(writes: Iterable[KeyWrite]) -> Iterator[list[KeyWrite]]:
    """Split writes into batches that are within the limits on keys and bytes."""
    part: list[KeyWrite] = []
    total = 0
    for write in writes:
        size = batch_size((write,))
        if len(part) == LIMITS.batch_keys or total + size > LIMITS.batch_bytes:
            yield part
            part, total = [], 0
        part.append(write)
        total += size
    if part:
        yield part


def _deletes(keys: list[str]) -> list[Write]:
    return [Write(key, delete=True) for key in keys]


def _count_deleted(results: list[Entry | None]) -> int:
    return sum(result is not None for result in results)


def _checked_prefix(prefix: str) -> str:
    if not checked_string("prefix", prefix):
        raise EntryFault("prefix", "an empty prefix would delete every key")
    return checked_key(prefix)


def _checked_writes(writes: Iterable[Write]) -> list[KeyWrite]:
    checked: dict[str, KeyWrite] = {}
    size = 0
    for write in checked_count(writes):
        # Don't check the class, because `gossipnode.client.Write` is accepted too.
        if not hasattr(write, "key"):
            raise EntryFault(
                "batch",
                "Each item of a batch must be a Write, but one has the type"
                f" {type(write).__name__}. Pass a list of Write(key, value) objects. To convert a"
                " dictionary, use [Write(key, value) for key, value in data.items()].",
            )
        # Check the type first, because the lookup and the error message below need a string.
        key = checked_string("key", write.key)
        try:
            if key in checked:
                raise EntryFault("batch", "a batch may name a key only once")  # noqa: TRY301
            checked[key] = one = _checked_write(write)
        except EntryFault as fault:
            raise with_key(key, fault) from None
        size = _add_size(size, one)
    return list(checked.values())


def _checked_write(write: Write) -> KeyWrite:
    key, only_if = checked_key(write.key), checked_condition(write.only_if, write.if_version)
    # `gossipnode.client.Write` represents a delete with the value None, so accept that too.
    has_value = write.value is not msgspec.UNSET and not (write.delete and write.value is None)
    if write.delete == has_value:
        raise EntryFault("batch", "a write needs either a value or `delete`, but not both")
    if not write.delete:
        return KeyWrite(key, value_text(write.value), only_if, lifetime(write.ttl))
    if write.ttl is not None:
        raise EntryFault("ttl", "a delete can't have a `ttl`")
    return KeyWrite.delete(key, only_if)


def _checked_entries(entries: Iterable[Entry | bytes | msgspec.Raw]) -> list[Entry]:
    greatest: dict[str, Entry] = {}
    size = 0
    for given in checked_count(entries):
        # The caller may have constructed the `Entry`, so validate it like a line of an export.
        entry = _decoded(_encoded(given) if isinstance(given, Entry) else bytes(given))
        size = _add_size(size, entry)
        if entry.supersedes(greatest.get(entry.key)):
            greatest[entry.key] = entry
    return list(greatest.values())


def _encoded(entry: Entry) -> bytes:
    key, origin = checked_string("key", entry.key), plain_string(entry.origin)
    return encode_entry(msgspec.structs.replace(entry, key=key, origin=origin))


def _decoded(line: bytes) -> Entry:
    try:
        return decode_line(line, LIMITS)
    except EntryFault as fault:
        raise with_key(key_in(line), EntryFault(fault.reason, f"invalid entry: {fault}")) from None


def key_in(line: bytes) -> str | None:
    """Return the `key` field of an invalid write or entry, if it can be decoded."""
    try:
        return msgspec.json.decode(line, type=_Keyed).key
    except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
        return None


def with_key(key: str | None, fault: EntryFault) -> EntryFault:
    """Return the error with the key, if known, as an attribute and in the message."""
    if key is None:
        return fault
    return EntryFault(fault.reason, f"{key[: LIMITS.key]!r}: {fault}", key)


def checked_count[T](items: Iterable[T]) -> Sequence[T]:
    """Return the items of a batch, or raise `EntryFault` if there are too many."""
    taken = list(islice(items, LIMITS.batch_keys + 1))
    if len(taken) > LIMITS.batch_keys:
        raise EntryFault("batch-size", f"a batch can have at most {LIMITS.batch_keys:,} keys")
    return taken


def _add_size(size: int, write: KeyWrite | Entry) -> int:
    size += batch_size((write,))
    if size > LIMITS.batch_bytes:
        most = f"{LIMITS.batch_bytes:,} bytes"
        raise EntryFault("batch-size", f"a batch's keys and values can total at most {most}")
    return size
