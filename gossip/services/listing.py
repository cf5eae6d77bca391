"""Lists the entries of a node, in steps that stay short however many entries there are."""

import asyncio
from collections.abc import AsyncIterator, Iterator
from itertools import chain
from typing import NamedTuple

from gossip.core.errors import EntryFault
from gossip.core.replica.entries import Entry
from gossip.runtime.ports import NodePort
from gossip.runtime.timers import instant
from gossip.services.asking import read, reading_port, wait


class Listing(NamedTuple):
    """The entries that a caller wants."""

    prefix: str
    after: str
    limit: int | None
    tombstones: bool = False


def aslices(
    *, prefix: str = "", after: str = "", limit: int | None = None, tombstones: bool = False
) -> AsyncIterator[list[Entry]]:
    """Like `aentries`, in steps of up to 500 entries or about 64 KiB, with `tombstones` or not.

    Other tasks run between two steps. In the event loop of a node in this process, the first step
    has the keys at the time of this call, so that they match what was read just before.
    """
    port, wanted = reading_port(), _checked(Listing(prefix, after, limit, tombstones))
    if asyncio.get_running_loop() is port.loop:
        return _steps(port, wanted)
    return _brought(port, wanted)


def slices(
    *, prefix: str = "", after: str = "", limit: int | None = None, tombstones: bool = False
) -> Iterator[list[Entry]]:
    """`aslices` for threads."""
    return _waited("aslices", Listing(prefix, after, limit, tombstones))


def aentries(
    *, prefix: str = "", after: str = "", limit: int | None = None
) -> AsyncIterator[Entry]:
    """Iterate over the entries with a value, ordered by key: those with this prefix, after `after`.

    Each entry is as it was at some time after this call. Works in any event loop. Any step may
    raise `Unavailable`.
    """
    return _each(aslices(prefix=prefix, after=after, limit=limit))


def entries(*, prefix: str = "", after: str = "", limit: int | None = None) -> Iterator[Entry]:
    """`aentries` for threads."""
    return chain.from_iterable(_waited("aentries", Listing(prefix, after, limit)))


def _checked(wanted: Listing) -> Listing:
    if wanted.limit is not None and wanted.limit < 0:
        raise EntryFault("limit", f"a limit is at least 0, not {wanted.limit}")
    return wanted


async def _each(steps: AsyncIterator[list[Entry]]) -> AsyncIterator[Entry]:
    async for step in steps:
        for entry in step:
            yield entry


def _steps(port: NodePort, wanted: Listing) -> AsyncIterator[list[Entry]]:
    """Read the steps in the node's own event loop."""
    return _chosen(port.entries(wanted.prefix, wanted.after), wanted, instant().wall)


async def _chosen(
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


async def _brought(port: NodePort, wanted: Listing) -> AsyncIterator[list[Entry]]:
    """Bring the steps from the node's event loop into the running one."""
    steps = await read(port, _begun(port, wanted))
    while step := await read(port, _next(steps)):
        yield step


def _waited(instead: str, wanted: Listing) -> Iterator[list[Entry]]:
    """Bring the steps from the node's event loop into this thread."""
    port, wanted = reading_port(), _checked(wanted)
    steps = wait(instead, lambda: _begun(port, wanted), port=port)
    return iter(lambda: wait(instead, lambda: _next(steps), port=reading_port()), [])


async def _begun(port: NodePort, wanted: Listing) -> AsyncIterator[list[Entry]]:
    return _steps(port, wanted)


async def _next(steps: AsyncIterator[list[Entry]]) -> list[Entry]:
    """Return the next step, or an empty one after the last."""
    return await anext(steps, [])
