"""What a test reads that has not asked for a node."""

from collections.abc import AsyncIterator
from typing import Final

from gossip.core.replica.entries import Entry
from gossip.runtime.ports import NO_LOOP


class EmptyState:
    """The part of `NodePort` that reads entries, of which there are none."""

    loop: Final = NO_LOOP
    stale: Final = None
    partial: Final = False

    def peek(self, _key: str) -> tuple[bool, Entry | None]:
        return True, None

    def peek_many(self, _keys: list[str]) -> dict[str, Entry]:
        return {}

    async def entries(self, _prefix: str, _after: str) -> AsyncIterator[list[Entry]]:
        # The services leave empty steps out.
        yield []
