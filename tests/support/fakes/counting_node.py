"""Measures how much of a fake node's data a request reads."""

from collections.abc import AsyncIterator

import pytest

from gossip.core.replica.entries import Entry
from tests.support.fakes.fake_node import FakeNode


class CountingNode:
    """Counts the entries that are read from the fake node."""

    def __init__(self, fake: FakeNode, monkeypatch: pytest.MonkeyPatch) -> None:
        self.count, self._entries = 0, fake.entries
        monkeypatch.setattr(fake, "entries", self.entries)

    async def entries(
        self, prefix: str = "", after: str = "", **hints: bool
    ) -> AsyncIterator[list[Entry]]:
        async for step in self._entries(prefix, after, **hints):
            self.count += len(step)
            yield step
