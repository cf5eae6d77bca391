"""Runs the node's HTTP requests to legacy peers, and reports each result as a `Fetched` event."""

import asyncio
from collections.abc import Callable
from typing import Final

from gossip.core.machine.effects import Fetch
from gossip.core.machine.events import Fetched
from gossip.logs.logger import get_logger
from gossip.runtime.interfaces import Fetcher, FetchRefused

MAX_FETCHES: Final = 32
"""The limit on concurrent fetches. Each one holds a socket while it waits for a peer's response."""

_log = get_logger()


class FetchRunner:
    """Runs the node's `Fetch` effects with the given fetcher, in order and `MAX_FETCHES` at a
    time.
    """

    def __init__(self, fetcher: Fetcher, on_fetched: Callable[[Fetched], None]) -> None:
        self._fetcher = fetcher
        self._on_fetched = on_fetched
        self._slots = asyncio.Semaphore(MAX_FETCHES)

    async def run(self, fetch: Fetch) -> None:
        """Run one fetch, and report its success or failure as `Fetched`, unless it is cancelled."""
        async with self._slots:
            self._on_fetched(Fetched(fetch.url, *await self._fetch(fetch)))

    async def _fetch(self, fetch: Fetch) -> tuple[bytes | None, str]:
        """Return `(body, "")` on success, or `(None, reason)` on failure."""
        try:
            return await self._fetcher(fetch), ""
        except FetchRefused as error:
            _log.debug("fetch_refused", url=fetch.url, detail=str(error))
            return None, str(error)
        except Exception:  # noqa: BLE001  # a bug in one fetch must not end the others
            _log.exception("fetcher_failed", url=fetch.url)
            return None, "the download failed because of a bug in gossipnode"
