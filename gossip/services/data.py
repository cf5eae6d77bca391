"""Reads and lists keys, and writes or deletes a single key."""

import asyncio
from collections.abc import AsyncIterator, Iterable, Iterator
from itertools import chain
from typing import Any, Final, NamedTuple

from gossip.core.errors import EntryFault, WriteRefused, WriteUnanswered
from gossip.core.events import Copies, KeyWrite
from gossip.core.replica.conditions import Condition
from gossip.core.replica.entries import Entry
from gossip.runtime.backpressure import Written
from gossip.runtime.ports import STEP, Incomplete, NodePort, Unsure
from gossip.runtime.tasks import running_loop
from gossip.runtime.timers import instant
from gossip.services.dispatch import (
    UnknownKey,
    read,
    reading_port,
    serving_port,
    wait,
    write,
)
from gossip.services.validation import (
    checked_condition,
    checked_copies,
    checked_key,
    lifetime,
    value_text,
)

_NO_KEY: Final = ""
"""A key that no node has. A node that reports it as absent has caught up, so reading it tests
whether a listing would be complete."""


class Listing(NamedTuple):
    """The filter of a listing."""

    prefix: str = ""
    after: str = ""
    limit: int | None = None
    tombstones: bool = False
    partial: bool = False
    """Whether the caller accepts the incomplete listing of a provisional or stalled node. Such a
    caller must not conclude that a key is absent."""


async def aget(key: str) -> Entry | None:
    """Return the entry of this key, or None if it has no value.

    Raises `Unavailable` rather than return None until the node has caught up, or if the stored row
    of the key is damaged. While the process that runs the node is down, it reads the database.
    """
    port = reading_port()
    # This saves a round trip to the node's loop, which takes many times as long.
    certain, entry = port.peek(_text(key))
    return entry if certain else _if_live(await read(port, port.get(key)))


async def aget_partial(key: str) -> Entry | None:
    """`aget` for a response with `Gossip-Stale`: a provisional or stalled node returns None too."""
    try:
        return await aget(key)
    except Incomplete:
        return None


def get(key: str) -> Entry | None:
    """`aget` without `await`, in a thread or in any event loop."""
    port = reading_port()
    certain, entry = port.peek(_text(key))
    return entry if certain else _fetch(port, [key]).get(key)


async def aget_value(key: str, default: Any = None) -> Any:
    """Return the value of this key, or `default` if it has none. Raises what `aget` raises."""
    entry = await aget(key)
    return default if entry is None else entry.data


def get_value(key: str, default: Any = None) -> Any:
    """`aget_value` without `await`, in a thread or in any event loop."""
    entry = get(key)
    return default if entry is None else entry.data


async def aget_many(keys: Iterable[str]) -> dict[str, Entry]:
    """Return the entries of those keys that have a value. Raises what `aget` raises.

    It asks the node at most once for 500 keys or 1 MiB of values.
    """
    port, wanted = reading_port(), _texts(keys)
    found = port.peek_many(wanted)
    return await read(port, _get_all(port, wanted)) if found is None else found


def get_many(keys: Iterable[str]) -> dict[str, Entry]:
    """`aget_many` without `await`, in a thread or in any event loop."""
    port, wanted = reading_port(), _texts(keys)
    found = port.peek_many(wanted)
    return _fetch(port, wanted) if found is None else found


def _fetch(port: NodePort, keys: list[str]) -> dict[str, Entry]:
    if running_loop() is port.loop:
        return _live(port.get_now(keys))
    return wait("aget_many", lambda: _get_all(port, keys), port=port)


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
    """Write a value. Returns the entry once it is durable and on its way to the peers.

    `value` is a Python object that JSON can represent, or JSON text as `msgspec.Raw`. The key
    expires `ttl` seconds from now; each node compares that time with its own clock. If this node's
    entry does not satisfy `only_if`, raises `WriteRefused("condition")`. `if_absent` and
    `if_version` are shorthands for `Absent()` and `AtVersion`, as in `gossipnode.client`; version 0
    means absent.

    `copies` is the number of nodes that must have stored the write, this one included, or `"all"`;
    the default is `GOSSIP_COPIES`. With too few peers, raises `WriteRefused("copies")` and writes
    nothing. If they do not confirm in time, raises `WriteUnconfirmed`: the write is made.
    Also raises `EntryFault`, `WriteUnanswered` and `NoEngine`.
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
    """`aset` for threads."""
    only_if = checked_condition(only_if, if_version, if_absent=if_absent)
    # Checked in this thread: a large value takes milliseconds, too long for the event loop.
    checked = _checked_write(key, value, ttl, only_if, copies)
    return wait("aset", lambda: aset_checked(*checked), WriteUnanswered).result


async def aset_counted(
    key: str, value: object, ttl: float | None, only_if: Condition | None, copies: object
) -> Written[Entry]:
    """`aset`, with the number of copies."""
    return await aset_checked(*_checked_write(key, value, ttl, only_if, copies))


async def aset_checked(
    key: str, text: bytes, only_if: Condition | None, millis: int | None, copies: Copies | None
) -> Written[Entry]:
    """`aset_counted` for arguments that `gossip.services.validation` has returned."""
    port = serving_port()
    return await write(port, port.write(key, text, only_if, millis, copies))


async def adelete(
    key: str,
    *,
    only_if: Condition | None = None,
    if_version: int | None = None,
    copies: Copies | None = None,
) -> Entry:
    """Delete a key on every node.

    An unconditional delete writes a tombstone even if this node has no value for the key, so it
    also removes a value that was just set on another node and hasn't arrived yet. It still raises
    `UnknownKey` in that case. A conditional delete writes nothing if the key has no value.

    Args:
        key: The key to delete.
        only_if: A condition that this node's entry must satisfy.
        if_version: The version that this node's entry must have.
        copies: The number of nodes that must store the tombstone, including this one, or `"all"`.
            The default is `GOSSIP_COPIES`.

    Returns:
        The tombstone, after it has been stored.

    Raises:
        UnknownKey: The key had no value on this node.
        WriteRefused: Nothing was deleted, for example because the condition wasn't met.
        WriteUnconfirmed: The key was deleted, but too few nodes confirmed that in time.
        WriteUnanswered: The node didn't respond, so the key may or may not have been deleted.
        Unavailable: The node can't tell yet whether the key has a value.
        NoEngine: This process has no node.

    Examples:
        Delete a key that may not exist:

            with contextlib.suppress(services.UnknownKey):
                await services.adelete("sessions/42")
    """
    return (await adelete_counted(key, checked_condition(only_if, if_version), copies)).result


def delete(
    key: str,
    *,
    only_if: Condition | None = None,
    if_version: int | None = None,
    copies: Copies | None = None,
) -> Entry:
    """`adelete` for threads."""
    only_if = checked_condition(only_if, if_version)
    return wait("adelete", lambda: adelete(key, only_if=only_if, copies=copies), WriteUnanswered)


async def adelete_counted(key: str, only_if: Condition | None, copies: object) -> Written[Entry]:
    """`adelete`, with the number of copies."""
    checked = _text(key), checked_condition(only_if), checked_copies(copies)
    port = serving_port()
    return await write(port, _delete(port, *checked))


async def adelete_existing(key: str, only_if: Condition | None, copies: Copies | None) -> bool:
    """Delete a key only if it has a value on this node, and return whether it had one.

    Unlike `adelete`, this writes nothing for a missing key. The arguments must already be valid.
    """
    port = serving_port()
    return await write(port, _delete_existing(port, key, only_if, copies)) is not None


def aslices(
    *, prefix: str = "", after: str = "", limit: int | None = None, tombstones: bool = False
) -> AsyncIterator[list[Entry]]:
    """Like `aentries`, in steps of up to 500 entries or about 64 KiB, with `tombstones` or not.

    Other tasks run between two steps. In the event loop of a node in this process, the first step
    has the keys at the time of this call, so that they match what was read just before.
    """
    return aslices_of(Listing(prefix, after, limit, tombstones))


def aslices_of(wanted: Listing) -> AsyncIterator[list[Entry]]:
    """`aslices` with all options of a listing."""
    port, wanted = reading_port(), _checked_listing(wanted)
    if asyncio.get_running_loop() is port.loop:
        return _steps(port, wanted)
    return _steps_for_loop(port, wanted)


def slices(
    *, prefix: str = "", after: str = "", limit: int | None = None, tombstones: bool = False
) -> Iterator[list[Entry]]:
    """`aslices` for threads."""
    return _steps_for_thread("aslices", Listing(prefix, after, limit, tombstones))


def aentries(
    *, prefix: str = "", after: str = "", limit: int | None = None
) -> AsyncIterator[Entry]:
    """Iterate over the entries with a value, ordered by key: those with this prefix, after `after`.

    Each entry is as it was at some time after this call. Works in any event loop. Any step may
    raise `Unavailable`, and the first does until the node has caught up.
    """
    return _flatten(aslices(prefix=prefix, after=after, limit=limit))


def entries(*, prefix: str = "", after: str = "", limit: int | None = None) -> Iterator[Entry]:
    """`aentries` for threads."""
    return chain.from_iterable(_steps_for_thread("aentries", Listing(prefix, after, limit)))


async def aaside() -> list[Entry]:
    """Deprecated: no entry is deferred any more, so the list is empty. Raises `NoEngine`."""
    serving_port()
    return []


def aside() -> list[Entry]:
    """`aaside` for threads."""
    return wait("aaside", aaside)


async def adrop_aside(key: str) -> Entry:
    """Deprecated: no entry is deferred any more. Raises `UnknownKey`, or `NoEngine`."""
    serving_port()
    raise UnknownKey(key)


def drop_aside(key: str) -> Entry:
    """`adrop_aside` for threads."""
    return wait("adrop_aside", lambda: adrop_aside(key), WriteUnanswered)


def _checked_write(
    key: str, value: object, ttl: float | None, only_if: object, copies: object
) -> tuple[str, bytes, Condition | None, int | None, Copies | None]:
    key, condition = checked_key(_text(key)), checked_condition(only_if)
    return key, value_text(value), condition, lifetime(ttl), checked_copies(copies)


def _text(key: object) -> str:
    """Refuse a key such as `7` or `b"a"`, which would be reported as absent."""
    if not isinstance(key, str):
        raise EntryFault("key", f"a key is text, not {type(key).__name__}")
    return key


def _texts(keys: Iterable[str]) -> list[str]:
    if isinstance(keys, str):
        raise EntryFault("key", "expected several keys, not one text")
    return list(dict.fromkeys(map(_text, keys)))


async def _get_all(port: NodePort, keys: list[str]) -> dict[str, Entry]:
    entries: list[Entry | None] = []
    while step := keys[len(entries) : len(entries) + STEP]:
        if entries:
            await asyncio.sleep(0)
        entries += await port.get_many(step)
    return _live(entries)


def _live(entries: list[Entry | None]) -> dict[str, Entry]:
    return {entry.key: entry for entry in map(_if_live, entries) if entry is not None}


def _if_live(entry: Entry | None) -> Entry | None:
    return entry if entry is not None and entry.lasts(instant().wall) else None


async def _delete(
    port: NodePort, key: str, only_if: Condition | None, copies: Copies | None
) -> Written[Entry]:
    if (written := await _delete_existing(port, key, only_if, copies)) is not None:
        return written
    if only_if is None:
        await _delete_missing(port, key, copies)
    raise UnknownKey(key)


async def _delete_missing(port: NodePort, key: str, copies: Copies | None) -> None:
    """Write a tombstone for a key that has no value here, in case a write is on its way."""
    try:
        checked_key(key)
    except EntryFault:
        # No node can have a value for an invalid key.
        return
    try:
        await port.batch([KeyWrite.delete(key)], copies)
    except WriteRefused as refusal:
        # Only its owner can delete an owned key. Other nodes just report that the key is missing.
        if refusal.reason != "owner":
            raise


async def _delete_existing(
    port: NodePort, key: str, only_if: Condition | None, copies: Copies | None
) -> Written[Entry] | None:
    """Delete a key. Return None without writing anything if the key has no value here."""
    try:
        if _if_live(await port.get(key)) is None:
            return None
    except Unsure as error:
        # A delete is how an operator gets rid of a damaged key that no peer has.
        if error.reason != "damaged":
            raise
    return await port.write(key, None, only_if, None, copies)


def _checked_listing(wanted: Listing) -> Listing:
    if wanted.limit is not None and wanted.limit < 0:
        raise EntryFault("limit", f"a limit is at least 0, not {wanted.limit}")
    return wanted


async def _flatten(steps: AsyncIterator[list[Entry]]) -> AsyncIterator[Entry]:
    async for step in steps:
        for entry in step:
            yield entry


def _steps(port: NodePort, wanted: Listing) -> AsyncIterator[list[Entry]]:
    """Read the steps in the node's own event loop."""
    if wanted.partial or port.peek(_NO_KEY)[0]:
        return _filtered(port.entries(wanted.prefix, wanted.after), wanted, instant().wall)
    return _steps_if_caught_up(port, wanted)


async def _steps_if_caught_up(port: NodePort, wanted: Listing) -> AsyncIterator[list[Entry]]:
    # Check before listing: a node could pass a later check with keys that its listing lacked.
    await port.get(_NO_KEY)
    async for step in _steps(port, wanted._replace(partial=True)):
        yield step


async def _filtered(
    steps: AsyncIterator[list[Entry]], wanted: Listing, now: int
) -> AsyncIterator[list[Entry]]:
    left = wanted.limit
    async for step in steps:
        found = step if wanted.tombstones else [entry for entry in step if entry.lasts(now)]
        if left is not None:
            found = found[:left]
            left -= len(found)
        if found:
            yield found
        if left == 0:
            return


async def _steps_for_loop(port: NodePort, wanted: Listing) -> AsyncIterator[list[Entry]]:
    """Read the steps in the node's event loop, and yield them in the running one."""
    steps = await read(port, _start_steps(port, wanted))
    while step := await read(port, _next(steps)):
        yield step


def _steps_for_thread(instead: str, wanted: Listing) -> Iterator[list[Entry]]:
    """Read the steps in the node's event loop, and yield them in this thread."""
    port, wanted = reading_port(), _checked_listing(wanted)
    steps = wait(instead, lambda: _start_steps(port, wanted), port=port)
    return iter(lambda: wait(instead, lambda: _next(steps), port=reading_port()), [])


async def _start_steps(port: NodePort, wanted: Listing) -> AsyncIterator[list[Entry]]:
    return _steps(port, wanted)


async def _next(steps: AsyncIterator[list[Entry]]) -> list[Entry]:
    """Return the next step, or an empty one after the last."""
    return await anext(steps, [])
