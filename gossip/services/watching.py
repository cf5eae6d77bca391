"""Subscribes to changes of keys and members."""

import asyncio
from collections.abc import AsyncIterator, Collection, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Any, TypeVar

from gossip.runtime.watch import ChangeFilter, ChangeKind, Subscription, Watch, WatchEnded
from gossip.runtime.watchers import WatchCounts
from gossip.services.dispatch import read, serving_port
from gossip.services.validation import checked_key
from gossip.utils.streams import STREAMS

S = TypeVar("S", bound=Subscription[Any])


@asynccontextmanager
async def watch(
    *,
    kinds: Collection[ChangeKind] = frozenset(ChangeKind),
    prefix: str = "",
    key: str | None = None,
    after: str | None = None,
    end_if_withheld: bool = False,  # noqa: ARG001  (callers of version 0.3 pass it)
    internal: bool = False,
) -> AsyncIterator[Watch]:
    """Watch changes of entries and members, from the moment of entering the context.

        async with services.watch(prefix="config/") as changes:
            async for entry in services.aentries(prefix="config/"):
                apply(entry)
            async for change in changes:
                print(change.kind, change.subject, change.entry)

    `prefix` selects keys, and `key` exactly one; neither filters members. `after` is the id of the
    last change that the caller knows: if `resumed` is false then, changes in between may be
    missing. Iterating ends when the node stops. It raises `WatchEnded` if 4 MiB of changes is
    unread, or if a web process loses the worker: read everything again then. Works in any event
    loop. Raises `EntryFault` for an invalid key, `WatchRefused`, `Unavailable` and `NoEngine`.
    `internal` is for the node's own use: see `ChangeFilter`. `end_if_withheld` has no effect.
    """
    port, reader = serving_port(), asyncio.get_running_loop()
    if key is not None:
        checked_key(key)
    change_filter = ChangeFilter(frozenset(kinds), prefix, internal, key)
    with opened(await read(port, port.watch(change_filter, after, reader))) as subscription:
        yield subscription


@contextmanager
def opened(subscription: S) -> Iterator[S]:
    """Close a subscription after the block, and end it when the server of its request stops."""
    try:
        with STREAMS.opened(lambda: subscription.end(WatchEnded("stopping", "this process stops"))):
            yield subscription
    finally:
        subscription.close()


def watch_counts() -> WatchCounts:
    """Return how many watchers there are, and how many were refused. For any thread or loop."""
    return serving_port().watch_counts
