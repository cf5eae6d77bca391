"""Streams changes to keys and members as server-sent events.

With the `current` option, a stream first lists the existing entries, and then sends a `synced`
event. The watch starts before the listing, so changes are queued in the meantime, and are sent
after the listing.

If too many changes are queued, the stream interrupts the listing and sends the changes to the keys
that it has already listed. It then starts a new listing of the remaining keys. Queued changes to
the remaining keys are dropped, because the new listing has their latest values.

Events before `synced` have no ID, because a client that is disconnected during the listing must
start again rather than resume.
"""

import asyncio
from collections.abc import AsyncIterator
from typing import Final

import msgspec

from gossip import services
from gossip.api import scopes
from gossip.api.responses import PIECE, iso, pieces
from gossip.conf.tokens import UNLIMITED, Rights
from gossip.core.errors import Unsure
from gossip.core.health import Mark
from gossip.services import Change, ChangeKind, Entry, Watch
from gossip.services.cluster import mark
from gossip.utils.sse import end, event

HEARTBEAT: Final = 15.0
"""The number of idle seconds after which a stream sends a comment as a heartbeat.

The heartbeat keeps clients and proxies from timing out, which they often do after 30 or 60 seconds.
"""
MAX_CACHE_BYTES: Final = 2 * 1_048_576
"""The approximate size, in bytes, above which the cache of encoded events is emptied.

The largest batch of writes fits in the cache.
"""
MAX_BACKLOG_BYTES: Final = 524_288
"""How many bytes of changes may queue up while a stream sends the existing entries.

Above this size, the stream pauses the entries and sends the queued changes. The limit is an eighth
of the queue size at which a slow client is disconnected.
"""
RENEW_AFTER: Final = 10.0
"""The number of seconds after which a stream restarts its query for the existing entries.

The new query continues after the last key that was sent. In a web process, the query uses a
WebSocket to the worker (the process that runs the node). If a slow client left that WebSocket
unread for too long, its keepalive pings would time out.
"""
INCOMPLETE: Final = frozenset({Mark.PROVISIONAL, Mark.BEHIND, Mark.WORKER})
"""`Gossip-Stale` values for which a listing is refused, because it may be missing entries.

A client would otherwise replace its own copy of the data with the incomplete listing.
"""

_DATA_KINDS: Final = frozenset({ChangeKind.DATA_SET, ChangeKind.DATA_DELETED})


class _EventCache:
    """Caches recently encoded events, so that watchers of the same change can share one."""

    def __init__(self) -> None:
        self._by_id: dict[str, bytes] = {}
        self._size = 0

    def encoded(self, change: Change) -> bytes:
        text = self._by_id.get(change.id)
        if text is None:
            if self._size > MAX_CACHE_BYTES:
                self._by_id, self._size = {}, 0
            text = self._by_id[change.id] = event(change.kind, _change_payload(change), change.id)
            self._size += change.size
        return text


_event_cache = _EventCache()


async def stream(
    kinds: frozenset[ChangeKind],
    prefix: str,
    after: str | None,
    heartbeat: float = HEARTBEAT,
    *,
    key: str | None = None,
    current: bool = False,
    beats: bool = False,
    rights: Rights = UNLIMITED,
) -> AsyncIterator[bytes]:
    """Yield the bytes of an event stream, resuming after the event ID `after` if possible.

    With `current`, a stream that doesn't resume starts by listing the existing entries.
    `EntryFault`, `OutOfScope`, `WatchRefused`, `Unavailable` and `NoEngine` are raised only before
    the first item, when the view can still respond with an error status.
    """
    # Reject a prefix that the client may not read, but only if the stream is limited to data
    # events. The prefix doesn't filter member events, so a client that wants only those may pass a
    # prefix that matches no key.
    if key is None and kinds <= _DATA_KINDS:
        scopes.require_readable(rights, prefix)
    now = asyncio.get_running_loop().time
    async with services.watch(kinds=kinds, prefix=prefix, key=key, after=after) as watch:
        lists = current and not watch.resumed
        readable = rights.within("read", key or prefix) if kinds & _DATA_KINDS else []
        yield await _opening(watch, after, readable, lists=lists)
        try:
            with scopes.while_valid(rights, watch):
                if lists:
                    async for piece in _listing(watch, rights):
                        yield piece
                while True:
                    changes = await scopes.batch(rights, "read", watch, now() + heartbeat)
                    if not changes:
                        yield comment(beats=beats)
                    elif (
                        len(changes) == 1 and len(text := _event_cache.encoded(changes[0])) <= PIECE
                    ):
                        # Send a single small event directly. This common case needs to be fast,
                        # because each change may go to a thousand watchers.
                        yield text
                    else:
                        for piece in pieces(map(_event_cache.encoded, changes)):
                            yield piece
        except services.WatchEnded as ended:
            yield end(ended.reason, str(ended))
        except (services.Unavailable, services.NoEngine) as refusal:
            yield end("refused", str(refusal))


def comment(*, beats: bool = False) -> bytes:
    """Return a server-sent events comment to send as a heartbeat.

    If the node's data may be stale, the comment gives the reason, as the `Gossip-Stale` header
    does. If `beats` is True, a `heartbeat` event follows, because a browser's `EventSource` hides
    comments.
    """
    stale = mark()
    text = b": %b\n\n" % stale.encode() if stale else b":\n\n"
    return text + event("heartbeat", {"stale": stale or None}) if beats else text


async def _opening(watch: Watch, after: str | None, readable: list[str], *, lists: bool) -> bytes:
    now = await services.aoverview()
    if lists:
        _listing_mark()
    payload = {"nodeId": now.me.node_id, "startedAt": iso(now.started), "resumed": watch.resumed}
    # If the existing entries will be sent next, use an empty event ID, which clears the last ID
    # that an `EventSource` remembers. A client that is disconnected before it has all the entries
    # then starts again instead of resuming.
    opened = event("hello", payload | {"readable": readable}, "" if lists else watch.start)
    if after is None or watch.resumed:
        return opened
    message = "Events may be missing: read everything again"
    return opened + event("gap", {"message": message})


async def _listing(watch: Watch, rights: Rights) -> AsyncIterator[bytes]:
    """Yield events for the existing entries and for changes during the listing, then `synced`."""
    last_key, last_id, complete = "", watch.start, False
    now = asyncio.get_running_loop().time
    while not complete:
        renew_at = now() + RENEW_AFTER
        async for page in _pages(watch, rights, last_key):
            _listing_mark()
            for piece in pieces(
                event(ChangeKind.DATA_SET, _entry_payload(entry)) for entry in page
            ):
                yield piece
            last_key = page[-1].key
            # Let other tasks run. Sending to a fast client may never suspend this task.
            await asyncio.sleep(0)
            await watch.wait_for_turn()
            if watch.unread > MAX_BACKLOG_BYTES or watch.has_ended or now() > renew_at:
                break
        else:
            complete = True
        stale = _listing_mark()
        async for changes in _pending_changes(watch):
            last_id = changes[-1].id
            due = (
                change
                for change in changes
                if change.key is None
                or ((complete or change.key <= last_key) and rights.allows("read", change.key))
            )
            for piece in pieces(event(change.kind, _change_payload(change)) for change in due):
                yield piece
    yield event("synced", {"stale": stale}, last_id)


async def _pages(watch: Watch, rights: Rights, after: str) -> AsyncIterator[list[Entry]]:
    """Yield pages of the watched entries whose keys sort after `after`."""
    prefix, key = watch.interest.prefix, watch.interest.key
    await watch.wait_for_turn()
    if not rights.within("read", prefix):
        # The client may not read any of these keys. The stream was still accepted because it also
        # carries member events.
        return
    if key is None:
        async for page in scopes.slices(rights, prefix=prefix, after=after):
            yield page
    elif key.startswith(prefix):
        # Fetch the key with a listing instead of a direct read. A direct read would fail, and end
        # the stream, if the key's stored row is corrupt.
        async for page in scopes.slices(rights, prefix=key, after=after, limit=1):
            if page[0].key == key:
                yield page


async def _pending_changes(watch: Watch) -> AsyncIterator[list[Change]]:
    """Yield batches of changes, and stop soon after the ones that were already queued.

    Don't keep reading until the queue is empty. Under constant writes it might never be empty, and
    the stream would never finish sending the existing entries.
    """
    left = watch.unread
    while left >= 0 and (changes := await watch.batch(deadline=0)):
        left -= sum(change.size for change in changes)
        yield changes


def _listing_mark() -> str | None:
    """Return why the entries that were just listed may be stale, or None if they aren't.

    The result is a value of the `Gossip-Stale` header. Raises `Unavailable` for the values in
    `INCOMPLETE`, which mean that entries may be missing.
    """
    stale = mark(listing=True)
    if stale in INCOMPLETE:
        why = f"this node's keys may be incomplete at the moment ({stale})"
        raise services.Unavailable(why) if stale == "worker" else Unsure("behind", why)
    return stale


def _change_payload(change: Change) -> dict[str, object]:
    if change.entry is None:
        return {"nodeId": change.subject, "detail": change.detail, "tags": change.tags}
    return _entry_payload(change.entry)


def _entry_payload(entry: Entry) -> dict[str, object]:
    payload: dict[str, object] = {"key": entry.key}
    if entry.raw is not None:
        payload["value"] = msgspec.Raw(entry.raw)
        if entry.expires_at is not None:
            payload["expiresAt"] = entry.expires_at
    payload["version"] = entry.version
    payload["timestamp"] = entry.timestamp or entry.version
    payload["origin"] = entry.origin
    return payload
