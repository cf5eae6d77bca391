"""Parses the `Retry-After` header of 429 responses, and tracks when to retry each node."""

import math
import re
from collections.abc import Callable
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from typing import Final

import httpx2

from gossipnode.client.errors import ClientError, Unavailable

DEFAULT_RETRY_AFTER: Final = 1.0
"""The seconds to wait after a 429 response that has no valid `Retry-After` header."""
MAX_RETRY_AFTER: Final = 86_400.0
"""The largest delay that an error reports, so that callers can safely pass it to `sleep()`."""
MAX_CALL_WAIT: Final = 10.0
"""The longest `Retry-After`, in seconds, that an ordinary (non-streaming) call waits for. The call
skips a node that asks for a longer wait, and raises an error if no other node is left.
"""
MAX_WAIT: Final = 60.0
"""The most seconds for which streams and health checks avoid a throttled node. Without this limit,
one wrong header could stop a watch for hours."""


def parse_retry_after(response: httpx2.Response) -> float:
    """Return the seconds to wait according to `Retry-After`, which is a number or an HTTP date."""
    value = response.headers.get("Retry-After", "").strip()
    if re.fullmatch(r"[0-9]+(\.[0-9]+)?", value):
        seconds = float(value)
    elif (until := _parse_date(value)) is not None:
        # Prefer the server's own time, because its clock may differ from ours.
        now = _parse_date(response.headers.get("Date", "")) or datetime.now(UTC)
        seconds = (until - now).total_seconds()
    else:
        seconds = DEFAULT_RETRY_AFTER
    return min(max(seconds, 0.0), MAX_RETRY_AFTER)


def _parse_date(text: str) -> datetime | None:
    try:
        parsed = parsedate_to_datetime(text)
    except ValueError, OverflowError:
        return None
    return parsed if parsed.tzinfo else parsed.replace(tzinfo=UTC)


def retry_after(error: ClientError) -> float | None:
    """Return the delay that a 429 response asked for, or None for any other error."""
    return error.retry_after if isinstance(error, Unavailable) else None


class Throttles:
    """The times at which one call or stream may contact its throttled nodes again."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._until: dict[int, float] = {}

    def note(self, node: int, error: ClientError) -> None:
        """Record when the node may be contacted again, using the error's `Retry-After` delay."""
        self._until[node] = self._clock() + min(retry_after(error) or 0.0, MAX_WAIT)

    def remaining(self, node: int) -> float:
        """Return the seconds until the node may be contacted again."""
        return max(self._until.get(node, -math.inf) - self._clock(), 0.0)
