"""Runs a real journal on a test's database, and records its answers."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from gossip.core.machine.events import RequestId
from gossip.core.replica.entries import Entry
from gossip.stores import journal as module
from gossip.stores.journal import DatabaseJournal
from gossip.stores.loading import begin_epoch, load_entries
from tests.support.waiting import until


async def stored(alias: str) -> dict[str, Entry]:
    batches = await asyncio.to_thread(lambda: list(load_entries(alias=alias)))
    return {entry.key: entry for batch in batches for entry in batch}


class Answers:
    def __init__(self) -> None:
        self.committed: list[int] = []
        self.failed: dict[int, str] = {}

    def __len__(self) -> int:
        return len(self.committed) + len(self.failed)

    def took(self, requests: tuple[RequestId, ...]) -> None:
        self.committed += requests

    def refused(self, requests: tuple[RequestId, ...], detail: str) -> None:
        self.failed |= dict.fromkeys(requests, detail)

    async def wait(self, count: int) -> None:
        await until(lambda: len(self) >= count)


async def opened(alias: str, answers: Answers, bound: int = module.MAX_BACKLOG) -> DatabaseJournal:
    """Open the journal of a new epoch."""
    life = await asyncio.to_thread(begin_epoch, "me", 1, alias=alias)
    return DatabaseJournal(
        answers.took, answers.refused, epoch=life.epoch, alias=alias, bound=bound, node_id="me"
    )


@asynccontextmanager
async def running(alias: str) -> AsyncIterator[tuple[DatabaseJournal, Answers]]:
    answers = Answers()
    journal = await opened(alias, answers)
    try:
        yield journal, answers
    finally:
        await journal.close()
