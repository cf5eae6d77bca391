"""Streams changes of the data and of the members as server-sent events.

With `current`, a stream first lists the present entries. The watch begins before the listing, and
its changes are sent after it. If they pile up, the listing pauses for them, and is then read again
after its last key. The rest of it is thus newer than all changes taken so far, so a change of a key
that is still to be listed need not be sent. No event before `synced` has an id: a client that is
disconnected during the listing must not resume.
"""

import asyncio
from collections.abc import AsyncIterator
from typing import Final

import msgspec

from gossip import services
from gossip.api import permissions
from gossip.api.responses import PIECE, iso, pieces
from gossip.conf.tokens import UNLIMITED, Rights
from gossip.core.health import Mark
from gossip.services import Change, ChangeKind, Entry, Watch
from gossip.services.cluster import mark
from gossip.utils.sse import end, event

HEARTBEAT: Final = 15.0
"""Seconds of silence after which a comment shows client and proxies that the stream is alive.
Common timeouts are 30 and 60."""
KEPT: Final = 2 * 1_048_576
"""Bytes of changes whose encoded events are cached: more than the largest batch of writes."""
BACKLOG: Final = 524_288
"""Bytes of waiting changes that interrupt a listing: an eighth of what may wait."""
RENEW_AFTER: Final = 10.0
"""Seconds after which a listing is continued by a new read. In a web process it comes over a
connection to the worker, which would miss its pings while the client reads nothing."""
INCOMPLETE: Final = frozenset({Mark.PROVISIONAL, Mark.BEHIND, Mark.WORKER})
"""Values of `Gossip-Stale` under which a listing must not replace what a client has."""

_DATA_KINDS: Final = frozenset({ChangeKind.DATA_SET, ChangeKind.DATA_DELETED})


class _EventCache:
    """The latest encoded events, so that a change is encoded once for all its watchers."""

    def __init__(self) -> None:
        self._by_id: dict[str, bytes] = {}
        self._size = 0

    def encoded(self, change: Change) -> bytes:
        text = self._by_id.get(change.id)
        if text is None:
            if self._size > KEPT:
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
    """Yield the lines of a stream that begins after the event with the id `after`.

    With `current` it begins with the present entries, unless it can resume. Raises `EntryFault`,
    `OutOfScope`, `WatchRefused`, `Unavailable` and `NoEngine` at the first step only.
    """
    # Clients watch the members alone by a prefix that matches no key.
    if key is None and kinds <= _DATA_KINDS:
        permissions.require_readable(rights, prefix)
    now = asyncio.get_running_loop().time
    async with services.watch(kinds=kinds, prefix=prefix, key=key, after=after) as watch:
        lists = current and not watch.resumed
        yield await _opening_events(watch, after, lists=lists)
        try:
            with permissions.while_valid(rights, watch):
                if lists:
                    async for piece in _listing(watch, rights):
                        yield piece
                while True:
                    changes = await permissions.batch(rights, "read", watch, now() + heartbeat)
                    if not changes:
                        yield comment(beats=beats)
                    elif (
                        len(changes) == 1 and len(text := _event_cache.encoded(changes[0])) <= PIECE
                    ):
                        # The usual case, a thousand times for each change.
                        yield text
                    else:
                        for piece in pieces(map(_event_cache.encoded, changes)):
                            yield piece
        except services.WatchEnded as ended:
            yield end(ended.reason, str(ended))
        except (services.Unavailable, services.NoEngine) as refusal:
            yield end("refused", str(refusal))


def comment(*, beats: bool = False) -> bytes:
    """Return a heartbeat, with the value of `Gossip-Stale` while the node's data may be stale.

    With `beats` it is also an event, since an `EventSource` hides comments.
    """
    stale = mark()
    text = b": %b\n\n" % stale.encode() if stale else b":\n\n"
    return text + event("heartbeat", {"stale": stale or None}) if beats else text


async def _opening_events(watch: Watch, after: str | None, *, lists: bool) -> bytes:
    now = await services.aoverview()
    if lists:
        _listing_mark()
    payload = {"nodeId": now.me.node_id, "startedAt": iso(now.started), "resumed": watch.resumed}
    # An empty id makes an `EventSource` forget the one that it has.
    opened = event("hello", payload, "" if lists else watch.start)
    if after is None or watch.resumed:
        return opened
    message = "Events may be missing: read everything again"
    return opened + event("gap", {"message": message})


async def _listing(watch: Watch, rights: Rights) -> AsyncIterator[bytes]:
    """Yield the present entries, the changes of those that are listed already, and `synced`."""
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
            # If sending never has to wait, no other task would run.
            await asyncio.sleep(0)
            await watch.wait_for_turn()
            if watch.unread > BACKLOG or watch.has_ended or now() > renew_at:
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
    """Yield the watched entries after this key."""
    prefix, key = watch.interest.prefix, watch.interest.key
    await watch.wait_for_turn()
    if not rights.within("read", prefix):
        # The stream has begun all the same, for the events of the members.
        return
    if key is None:
        async for page in permissions.slices(rights, prefix=prefix, after=after):
            yield page
    elif key.startswith(prefix):
        # Not a read of the key, which would end the stream if its row is damaged.
        async for page in permissions.slices(rights, prefix=key, after=after, limit=1):
            if page[0].key == key:
                yield page


async def _pending_changes(watch: Watch) -> AsyncIterator[list[Change]]:
    """Yield only the changes that are queued now: later ones could starve the listing."""
    left = watch.unread
    while left >= 0 and (changes := await watch.batch(deadline=0)):
        left -= sum(change.size for change in changes)
        yield changes


def _listing_mark() -> str | None:
    """Return `Gossip-Stale` for the last listing. Raises `Unavailable` if it is `INCOMPLETE`."""
    stale = mark(listing=True)
    if stale in INCOMPLETE:
        raise services.Unavailable(f"this node may lack entries of its cluster now ({stale})")
    return stale


def _change_payload(change: Change) -> dict[str, object]:
    if change.entry is None:
        return {"nodeId": change.subject, "detail": change.detail, "tags": change.tags}
    return _entry_payload(change.entry)


def _entry_payload(entry: Entry) -> dict[str, object]:
    payload: dict[str, object] = {"key": entry.key}
    if entry.value is not None:
        payload["value"] = msgspec.Raw(entry.value)
        if entry.expires_at is not None:
            payload["expiresAt"] = entry.expires_at
    payload["version"] = entry.version
    payload["timestamp"] = entry.timestamp or entry.version
    payload["origin"] = entry.origin
    return payload
