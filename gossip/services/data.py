"""Reads, writes and deletes one key."""

from gossip.core.errors import WriteUnanswered
from gossip.core.events import Copies
from gossip.core.replica.conditions import Condition
from gossip.core.replica.entries import Entry
from gossip.runtime.in_process import InProcessPort
from gossip.runtime.ports import NodePort, Unsure
from gossip.runtime.timers import instant
from gossip.runtime.writers import Written
from gossip.services.asking import read, refuse_own_loop, serving_port, wait, write
from gossip.services.checks import checked_copies, checked_key, lifetime, value_text
from gossip.services.errors import UnknownKey


async def aget(key: str) -> Entry | None:
    """Return the entry of this key, or None if it has no value.

    Raises `Unavailable` rather than return None while the node catches up, or if the stored row of
    the key is damaged.
    """
    port = serving_port()
    certain, entry = _peek(port, key)
    return entry if certain else _lasting(await read(port, port.get(key)))


def get(key: str) -> Entry | None:
    """`aget` for threads."""
    port = serving_port()
    # Also where the answer is at hand: otherwise the mistake would show only now and then.
    refuse_own_loop(port, "aget")
    certain, entry = _peek(port, key)
    return entry if certain else wait("aget", lambda: aget(key))


async def aset(
    key: str,
    value: object,
    *,
    ttl: float | None = None,
    only_if: Condition | None = None,
    copies: Copies | None = None,
) -> Entry:
    """Write a value. Returns the entry once it is durable and on its way to the peers.

    `value` is a Python object that JSON can represent, or JSON text as `msgspec.Raw`. The key
    expires `ttl` seconds from now; each node compares that time with its own clock. If this node's
    entry does not satisfy `only_if`, raises `WriteRefused("condition")`.

    `copies` is the number of nodes that must have stored the write, this one included, or `"all"`;
    the default is `GOSSIP_COPIES`. With too few peers, raises `WriteRefused("copies")` and writes
    nothing. If they do not confirm in time, raises `WriteUnconfirmed`: the write is made.
    Also raises `EntryFault`, `WriteUnanswered` and `NoEngine`.
    """
    return (await aset_counted(key, value, ttl, only_if, copies)).result


def set(  # noqa: A001  (the word that users know)
    key: str,
    value: object,
    *,
    ttl: float | None = None,
    only_if: Condition | None = None,
    copies: Copies | None = None,
) -> Entry:
    """`aset` for threads."""
    # Checked in this thread: a large value takes milliseconds, too long for the event loop.
    checked = checked_key(key), value_text(value), only_if, lifetime(ttl), checked_copies(copies)
    return wait("aset", lambda: aset_checked(*checked), WriteUnanswered).result


async def aset_counted(
    key: str, value: object, ttl: float | None, only_if: Condition | None, copies: object
) -> Written[Entry]:
    """`aset`, with the number of copies."""
    return await aset_checked(
        checked_key(key), value_text(value), only_if, lifetime(ttl), checked_copies(copies)
    )


async def aset_checked(
    key: str, text: bytes, only_if: Condition | None, millis: int | None, copies: Copies | None
) -> Written[Entry]:
    """`aset_counted` for arguments that `gossip.services.checks` has returned."""
    port = serving_port()
    return await write(port, port.write(key, text, only_if, millis, copies))


async def adelete(
    key: str, *, only_if: Condition | None = None, copies: Copies | None = None
) -> Entry:
    """Delete a key. Returns the tombstone. Raises `UnknownKey`, and what `aset` raises."""
    return (await adelete_counted(key, only_if, copies)).result


def delete(key: str, *, only_if: Condition | None = None, copies: Copies | None = None) -> Entry:
    """`adelete` for threads."""
    return wait("adelete", lambda: adelete(key, only_if=only_if, copies=copies), WriteUnanswered)


async def adelete_counted(key: str, only_if: Condition | None, copies: object) -> Written[Entry]:
    """`adelete`, with the number of copies."""
    port = serving_port()
    return await write(port, _delete(port, key, only_if, checked_copies(copies)))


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


def _peek(port: NodePort, key: str) -> tuple[bool, Entry | None]:
    """Spare a read the way to the node's loop and back, which takes many times as long."""
    return port.peek(key) if isinstance(port, InProcessPort) else (False, None)


def _lasting(entry: Entry | None) -> Entry | None:
    return entry if entry is not None and entry.lasts(instant().wall) else None


async def _delete(
    port: NodePort, key: str, only_if: Condition | None, copies: Copies | None
) -> Written[Entry]:
    try:
        if _lasting(await port.get(key)) is None:
            raise UnknownKey(key)
    except Unsure as error:
        # A delete is how an operator gets rid of a damaged key that no peer has.
        if error.reason != "damaged":
            raise
    return await port.write(key, None, only_if, None, copies)
