"""The journal of a node that stores nothing."""

import asyncio
from collections.abc import Callable

from gossip.core.events import RequestId
from gossip.core.replica.entries import Entry
from gossip.core.replica.standing import SyncStatus
from gossip.runtime.histogram import Histogram
from gossip.runtime.ports import Committed, Failed, Journal


class NullJournal(Journal):
    """Stores nothing. The methods that it inherits do nothing and return at once."""

    commit_seconds = Histogram()
    backlog = 0
    full = False
    error = None

    def __init__(self, committed: Committed, failed: Failed) -> None:  # noqa: ARG002  # never fails
        self._committed = committed

    def commit(self, request: RequestId, *entries: Entry) -> None:  # noqa: ARG002
        asyncio.get_running_loop().call_soon(self._committed, (request,))

    def store_sync_status(self, standing: SyncStatus, stored: Callable[[SyncStatus], None]) -> None:
        asyncio.get_running_loop().call_soon(stored, standing)
