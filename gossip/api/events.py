"""Writes the changes of the data and the members as server-sent events."""

import asyncio
from collections.abc import AsyncIterator, Iterable
from typing import Final

import msgspec

from gossip import services
from gossip.api import scopes
from gossip.api.responses import iso, pieces
from gossip.conf.tokens import UNLIMITED, Rights
from gossip.services import Change, ChangeKind, Watch
from gossip.services.cluster import mark

HEARTBEAT: Final = 15.0
"""Seconds of silence after which a comment shows client and proxies that the stream is alive.
Common timeouts are 30 and 60."""
RETRY: Final = 3_000
"""Milliseconds after which a refused browser connects again, as after a lost connection."""
KEPT: Final = 2 * 1_048_576
"""Bytes of changes whose texts are kept: more than the largest batch of writes."""

_text = msgspec.json.Encoder().encode


class _Texts:
    """The texts of the latest events, so that a change is encoded once for all its watchers."""

    def __init__(self) -> None:
        self._by_id: dict[str, bytes] = {}
        self._size = 0

    def of(self, change: Change) -> bytes:
        text = self._by_id.get(change.id)
        if text is None:
            if self._size > KEPT:
                self._by_id, self._size = {}, 0
            text = self._by_id[change.id] = event(change.kind, _about(change), change.id)
            self._size += change.size
        return text


_texts = _Texts()


async def stream(
    kinds: frozenset[ChangeKind],
    prefix: str,
    after: str | None,
    heartbeat: float = HEARTBEAT,
    *,
    key: str | None = None,
    beats: bool = False,
    rights: Rights = UNLIMITED,
) -> AsyncIterator[bytes]:
    """Yield the lines of a stream that begins behind the event with the id `after`.

    Raises `EntryFault`, `WatchRefused`, `Unavailable` and `NoEngine` at the first step only.
    """
    async with services.watch(kinds=kinds, prefix=prefix, key=key, after=after) as watch:
        yield await _opening(watch, after)
        try:
            with scopes.while_valid(rights, watch):
                while True:
                    for piece in pieces(await _next(watch, heartbeat, beats, rights)):
                        yield piece
        except services.WatchEnded as ended:
            yield end(ended.reason, str(ended))


def comment(*, beats: bool = False) -> bytes:
    """Return a heartbeat, with the word of `Gossip-Stale` while the node is in doubt.

    With `beats` it is also an event, since an `EventSource` hides comments.
    """
    word = mark()
    text = b": %b\n\n" % word.encode() if word else b":\n\n"
    return text + event("heartbeat", {"stale": word or None}) if beats else text


def come_again(refusal: Exception) -> bytes:
    """Return a stream that ends at once: an `EventSource` gives up after any status but 200."""
    return b"retry: %d\n%b" % (RETRY, end("refused", str(refusal)))


def end(reason: str, message: str) -> bytes:
    """Return the last event of a stream."""
    return event("end", {"reason": reason, "message": message})


def event(kind: str, about: object, event_id: str | None = None) -> bytes:
    """Return the lines of one event."""
    # JSON text has no line breaks, so it fits into one line of `data`.
    named = b"" if event_id is None else b"id: %b\n" % event_id.encode()
    return named + b"event: %b\ndata: %b\n\n" % (kind.encode(), _text(about))


async def _opening(watch: Watch, after: str | None) -> bytes:
    now = await services.aoverview()
    about = {"nodeId": now.me.node_id, "startedAt": iso(now.started), "resumed": watch.resumed}
    opened = event("hello", about, watch.start)
    if after is None or watch.resumed:
        return opened
    message = "Events may be missing: read everything again"
    return opened + event("gap", {"message": message})


async def _next(watch: Watch, heartbeat: float, beats: bool, rights: Rights) -> Iterable[bytes]:
    try:
        async with asyncio.timeout(heartbeat):
            changes = await scopes.batch(rights, "read", watch)
    except TimeoutError:
        return [comment(beats=beats)]
    return map(_texts.of, changes)


def _about(change: Change) -> dict[str, object]:
    entry = change.entry
    if entry is None:
        return {"nodeId": change.subject, "detail": change.detail, "tags": change.tags}
    about: dict[str, object] = {"key": entry.key}
    if entry.value is not None:
        about["value"] = msgspec.Raw(entry.value)
        if entry.expires_at is not None:
            about["expiresAt"] = entry.expires_at
    about["version"] = entry.version
    about["timestamp"] = entry.timestamp or entry.version
    about["origin"] = entry.origin
    return about
