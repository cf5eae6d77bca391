"""Reads the body of `POST /gossip/messages`, and writes messages as server-sent events."""

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from functools import lru_cache, partial
from typing import NamedTuple

import msgspec
from django.http import HttpRequest
from rest_framework.exceptions import ParseError

from gossip import services
from gossip.api import events, parsers, scopes, throttling
from gossip.api.batches import MAX_BATCH
from gossip.api.responses import iso, pieces
from gossip.conf.tokens import UNLIMITED, Rights
from gossip.services import Gap, Message, Outgoing
from gossip.utils import sse


class _Message(msgspec.Struct, forbid_unknown_fields=True, omit_defaults=True):
    topic: str
    value: msgspec.Raw
    to: str | None = None


class _Single(_Message):
    wait: float | msgspec.UnsetType = msgspec.UNSET


class _Several(msgspec.Struct, forbid_unknown_fields=True):
    messages: list[_Message]


class _BodyKind(msgspec.Struct):
    """Detects whether the body has a `messages` list or a single message.

    The body is then decoded as that kind, so that validation errors refer to the right fields.
    """

    messages: msgspec.Raw = msgspec.Raw()


_decode_kind = msgspec.json.Decoder(_BodyKind).decode
_decode_single = msgspec.json.Decoder(_Single).decode
_decode_several = msgspec.json.Decoder(_Several).decode


class SendBody(NamedTuple):
    """The parsed body of a send request. The messages are validated by `gossip.services`."""

    messages: list[Outgoing]
    wait: float | None = None
    """For a query, the number of seconds to wait for replies. None for ordinary messages."""


async def read(request: HttpRequest) -> SendBody:
    """Parse the body of `POST /gossip/messages`.

    Large bodies wait in a queue, so that parsing them doesn't starve the event loop. Raises
    `SendRefused` if that wait times out, and a DRF exception if the body is invalid.
    """
    parsers.refuse_conditions(request)
    for name in _Single.__struct_fields__:
        # Reject body fields in the query string. Ignoring `?to=` would broadcast the message.
        if name in request.GET:
            raise ParseError(f"`{name}` isn't a query parameter. Send it in the JSON body")
    text = parsers.body(request, MAX_BATCH)
    await throttling.throttle(len(text), services.SendRefused)
    if parsers.decoded(text, _decode_kind).messages:
        several = parsers.decoded(text, _decode_several, _Several, _Message)
        return SendBody(list(map(_outgoing, several.messages)))
    single = parsers.decoded(text, _decode_single, _Single)
    wait = None if isinstance(single.wait, msgspec.UnsetType) else single.wait
    return SendBody([_outgoing(single)], wait)


async def stream(
    prefix: str, heartbeat: float, rights: Rights = UNLIMITED, *, beats: bool = False
) -> AsyncIterator[bytes]:
    """Yield incoming messages as server-sent events.

    Errors from `services.alisten` are raised only before the first item.
    """
    async with services.alisten(prefix) as listener:
        node = await services.aoverview()
        now = time.time_ns() // 1_000_000
        hello = {"nodeId": node.me.node_id, "startedAt": iso(node.started), "now": now}
        yield sse.event("hello", hello)
        with scopes.while_valid(rights, listener):
            next_batch = partial(scopes.batch, rights, "listen", listener)
            async for text in _events(next_batch, "message", heartbeat, beats):
                yield text


async def replies(
    query: Outgoing, wait: float, heartbeat: float, rights: Rights, *, beats: bool = False
) -> AsyncIterator[bytes]:
    """Send a query and yield its replies as server-sent events.

    Errors from `services.aask` are raised only before the first item.
    """
    async with services.aask(query.topic, query.value, to=query.to, wait=wait) as listener:
        # Send a comment immediately, because some servers and proxies hold back the status line
        # until the body starts.
        yield events.comment()
        with scopes.while_valid(rights, listener):
            async for text in _events(listener.batch, "reply", heartbeat, beats):
                yield text


async def _events(
    batch: Callable[[], Awaitable[Sequence[Message | Gap]]],
    kind: str,
    heartbeat: float,
    beats: bool,
) -> AsyncIterator[bytes]:
    while True:
        try:
            async with asyncio.timeout(heartbeat):
                items = await batch()
        except TimeoutError:
            yield events.comment(beats=beats)
        except services.WatchEnded as ended:
            yield sse.end(ended.reason, str(ended))
            return
        else:
            for piece in pieces(_event(kind, item) for item in items):
                yield piece
            # Let other tasks run. If sending never suspends this task, the handler can't notice
            # that the client has disconnected.
            await asyncio.sleep(0)


def _event(kind: str, item: Message | Gap) -> bytes:
    if isinstance(item, Gap):
        return sse.event("gap", {"from": item.sender})
    return _message_event(kind, item, item.position, item.deadline)


# Cache the encoded event, so that slow clients that are all waiting to be sent the same message
# share one copy in memory. `Message` equality ignores `position` and `deadline`, so they are passed
# separately to make them part of the cache key.
@lru_cache(maxsize=16)
def _message_event(
    kind: str, item: Message, position: tuple[int, ...] | None, deadline: int | None
) -> bytes:
    payload: dict[str, object] = {"from": item.sender, "topic": item.topic}
    payload["value"] = msgspec.Raw(item.raw)
    if item.to:
        payload["to"] = item.to
    if item.reply:
        payload["reply"] = item.reply
    if deadline is not None:
        payload["deadline"] = deadline
    if position:
        payload["position"] = position
    return sse.event(kind, payload)


def _outgoing(message: _Message) -> Outgoing:
    return Outgoing(message.topic, message.value, message.to)
