"""Limits listings and streams to the scope of a token, and to the time for which it is valid."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AbstractContextManager
from typing import Any, Final, TypeVar

from gossip import services
from gossip.conf.tokens import Right, Rights
from gossip.services import Change, Entry, Gap, Message, Subscription, WatchEnded

T = TypeVar("T", bound=Change | Message | Gap)

REVOKED: Final = "the token was removed, or its rights have changed"


def slices(rights: Rights, *, prefix: str = "", **options: Any) -> AsyncIterator[list[Entry]]:
    """`services.aslices` of the keys that the client may read. `limit` counts only those."""
    if rights.scope is None:
        return services.aslices(prefix=prefix, **options)
    return _within(rights, prefix, **options)


async def batch(
    rights: Rights, right: Right, subscription: Subscription[T], deadline: float | None = None
) -> list[T]:
    """`Subscription.batch` of the changes or messages that the client has this right for."""
    while True:
        items = await subscription.batch(deadline)
        if rights.scope is not None:
            items = [item for item in items if item.key is None or rights.allows(right, item.key)]
        if items or (deadline is not None and deadline <= asyncio.get_running_loop().time()):
            return items
        # If a batch never has to wait, no other task would run.
        await asyncio.sleep(0)


def while_valid(rights: Rights, subscription: Subscription[Any]) -> AbstractContextManager[None]:
    """End the subscription if its token is revoked during the block."""
    return rights.on_revoke(lambda: subscription.end(WatchEnded("refused", REVOKED)))


async def _within(
    rights: Rights, prefix: str, limit: int | None = None, **options: Any
) -> AsyncIterator[list[Entry]]:
    for each in rights.within("read", prefix):
        async for step in services.aslices(prefix=each, limit=limit, **options):
            if rights.revoked.is_set():
                raise services.Unavailable(REVOKED)
            if limit is not None:
                limit -= len(step)
            yield step
        if limit == 0:
            return
