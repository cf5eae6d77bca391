"""Writes many keys in one commit: batches, entries of an export, and deletes by prefix."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import KW_ONLY, dataclass
from itertools import islice
from typing import TypeVar

import msgspec

from gossip.core.errors import EntryFault, WriteUnanswered
from gossip.core.events import Copies, KeyWrite, batch_size
from gossip.core.replica.conditions import Condition
from gossip.core.replica.entries import Entry
from gossip.core.wire.encoding import encode_entry
from gossip.core.wire.export_lines import decode_line
from gossip.runtime.backpressure import Written
from gossip.runtime.ports import STEP
from gossip.services import data, dispatch
from gossip.services.validation import (
    LIMITS,
    checked_condition,
    checked_copies,
    checked_key,
    lifetime,
    value_text,
)

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class Write:
    """One write of a batch: `Write(key, value)` or `Write(key, delete=True)`.

    `value`, `ttl`, `only_if` and `if_version` are those of `aset`.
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


async def abatch(writes: Iterable[Write], *, copies: Copies | None = None) -> list[Entry | None]:
    """Write up to 1,000 different keys and 1 MiB in one commit: all or none at this node.

    Returns the entry of each write, in order; None for the delete of a key without a value. Other
    nodes may see the writes one by one. `copies` and the errors are those of `aset`; `key` of an
    `EntryFault` or a `WriteRefused` names the write that caused it, if one did.

    As with `adelete`, an unconditional delete writes a tombstone even if the key has no value.
    """
    return (await abatch_counted(writes, copies)).result


def batch(writes: Iterable[Write], *, copies: Copies | None = None) -> list[Entry | None]:
    """`abatch` for threads."""
    checked = _checked_writes(writes), checked_copies(copies)
    return dispatch.wait("abatch", lambda: abatch_checked(*checked), WriteUnanswered).result


async def abatch_counted(writes: Iterable[Write], copies: object) -> Written[list[Entry | None]]:
    """`abatch`, with the number of copies."""
    return await abatch_checked(_checked_writes(writes), checked_copies(copies))


async def abatch_checked(
    writes: list[KeyWrite], copies: Copies | None
) -> Written[list[Entry | None]]:
    """`abatch_counted` for writes of different keys that are valid and within the limits."""
    port = dispatch.serving_port()
    written = await dispatch.write(port, port.batch(writes, copies))
    by_key = {entry.key: entry for entry in written.result}
    return Written([by_key.get(write.key) for write in writes], written.copies)


async def amerge(
    entries: Iterable[Entry | bytes | msgspec.Raw], *, copies: Copies | None = None
) -> int:
    """Merge entries, or lines of an export: the greater entry of each key stays.

    They keep their versions, expiries and origins. Returns how many were newer, once those are
    durable and on their way to the peers. `copies`, limits and errors are those of `abatch`.
    """
    return (await amerge_counted(entries, copies)).result


def merge(entries: Iterable[Entry | bytes | msgspec.Raw], *, copies: Copies | None = None) -> int:
    """`amerge` for threads."""
    checked = _checked_entries(entries), checked_copies(copies)
    return dispatch.wait("amerge", lambda: _merge(*checked), WriteUnanswered).result


async def amerge_counted(
    entries: Iterable[Entry | bytes | msgspec.Raw], copies: object
) -> Written[int]:
    """`amerge`, with the number of copies."""
    return await _merge(_checked_entries(entries), checked_copies(copies))


async def adelete_prefix(
    prefix: str, dry_run: bool = False, *, copies: Copies | None = None
) -> int:
    """Delete the keys with this prefix, which must not be empty. Returns how many had a value.

    A dry run only counts them. This takes several batches: after an error some keys are deleted,
    and a key that is written meanwhile may stay. So does a key that hasn't reached this node yet.
    Raises what `aentries` and `abatch` raise.
    """
    count, copies = 0, checked_copies(copies)
    keys: list[str] = []

    async def delete() -> int:
        return len(keys) if dry_run else _count_deleted(await abatch(_deletes(keys), copies=copies))

    # Keys are gathered, because a step of a listing may have a single large value.
    async for entry in data.aentries(prefix=_checked_prefix(prefix)):
        keys.append(entry.key)
        if len(keys) == STEP:
            count += await delete()
            keys.clear()
    return count + await delete() if keys else count


def delete_prefix(prefix: str, dry_run: bool = False, *, copies: Copies | None = None) -> int:
    """`adelete_prefix` for threads."""
    dispatch.refuse_own_loop(dispatch.serving_port(), "adelete_prefix")
    copies = checked_copies(copies)
    keys = (entry.key for entry in data.entries(prefix=_checked_prefix(prefix)))
    steps = iter(lambda: list(islice(keys, STEP)), [])
    return sum(
        len(step) if dry_run else _count_deleted(batch(_deletes(step), copies=copies))
        for step in steps
    )


def batched(writes: Iterable[KeyWrite]) -> Iterator[list[KeyWrite]]:
    """Cut writes into batches within the limits."""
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


async def _merge(entries: list[Entry], copies: Copies | None) -> Written[int]:
    port = dispatch.serving_port()
    return await dispatch.write(port, port.merge(entries, copies))


def _deletes(keys: list[str]) -> list[Write]:
    return [Write(key, delete=True) for key in keys]


def _count_deleted(results: list[Entry | None]) -> int:
    return sum(result is not None for result in results)


def _checked_prefix(prefix: str) -> str:
    if not prefix:
        raise EntryFault("prefix", "an empty prefix would delete every key")
    return checked_key(prefix)


def _checked_writes(writes: Iterable[Write]) -> list[KeyWrite]:
    checked: dict[str, KeyWrite] = {}
    size = 0
    for write in _checked_count(writes):
        try:
            if write.key in checked:
                raise EntryFault("batch", "a batch may name a key only once")  # noqa: TRY301
            checked[write.key] = one = _checked_write(write)
        except EntryFault as fault:
            raise _with_key(write.key, fault) from None
        size = _add_size(size, one)
    return list(checked.values())


def _checked_write(write: Write) -> KeyWrite:
    key, only_if = checked_key(write.key), checked_condition(write.only_if, write.if_version)
    # The client spells a delete with the value None.
    has_value = write.value is not msgspec.UNSET and not (write.delete and write.value is None)
    if write.delete == has_value:
        raise EntryFault("batch", "a write has either a value or `delete`")
    if not write.delete:
        return KeyWrite(key, value_text(write.value), only_if, lifetime(write.ttl))
    if write.ttl is not None:
        raise EntryFault("ttl", "a delete has no ttl")
    return KeyWrite.delete(key, only_if)


def _checked_entries(entries: Iterable[Entry | bytes | msgspec.Raw]) -> list[Entry]:
    greatest: dict[str, Entry] = {}
    size = 0
    for given in _checked_count(entries):
        # A caller may have made the entry itself, so it gets the checks of a line.
        entry = _decoded(encode_entry(given) if isinstance(given, Entry) else bytes(given))
        size = _add_size(size, entry)
        if entry.supersedes(greatest.get(entry.key)):
            greatest[entry.key] = entry
    return list(greatest.values())


def _decoded(line: bytes) -> Entry:
    try:
        return decode_line(line, LIMITS)
    except EntryFault as fault:
        raise _with_key(_key(line), EntryFault(fault.reason, f"invalid entry: {fault}")) from None


def _key(line: bytes) -> str | None:
    try:
        return msgspec.json.decode(line, type=_Keyed).key
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError):
        return None


def _with_key(key: str | None, fault: EntryFault) -> EntryFault:
    if key is None:
        return fault
    return EntryFault(fault.reason, f"{key[: LIMITS.key]!r}: {fault}", key)


def _checked_count(items: Iterable[T]) -> Sequence[T]:
    taken = list(islice(items, LIMITS.batch_keys + 1))
    if len(taken) > LIMITS.batch_keys:
        raise EntryFault("batch-size", f"a batch has at most {LIMITS.batch_keys:,} keys")
    return taken


def _add_size(size: int, write: KeyWrite | Entry) -> int:
    size += batch_size((write,))
    if size > LIMITS.batch_bytes:
        most = f"{LIMITS.batch_bytes:,} bytes"
        raise EntryFault("batch-size", f"the keys and values of a batch have at most {most}")
    return size
