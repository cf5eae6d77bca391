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
from gossip.api import events, parsers, permissions, throttling
from gossip.api.batches import MAX_BATCH
from gossip.api.responses import iso, pieces
from gossip.conf.tokens import UNLIMITED, Rights
from gossip.services import Gap, Message, Outgoing
from gossip.utils import sse


class _Message(msgspec.Struct, forbid_unknown_fields=True):
    topic: str
    value: msgspec.Raw
    to: str | None = None


class _Single(_Message):
    wait: float | msgspec.UnsetType = msgspec.UNSET


class _Several(msgspec.Struct, forbid_unknown_fields=True):
    messages: list[_Message]


class _BodyKind(msgspec.Struct):
    """Distinguishes the two bodies, so that an error names a field of the one that was meant."""

    messages: msgspec.Raw = msgspec.Raw()


_decode_kind = msgspec.json.Decoder(_BodyKind).decode
_decode_single = msgspec.json.Decoder(_Single).decode
_decode_several = msgspec.json.Decoder(_Several).decode


class SendBody(NamedTuple):
    """The body. The services check topics, values and their number."""

    messages: list[Outgoing]
    wait: float | None = None
    """Seconds for the replies to the only message; None if it is no query."""


async def read(request: HttpRequest) -> SendBody:
    """Return the body. Raises DRF's exceptions, and `SendRefused`."""
    parsers.refuse_conditions(request, "A message takes no condition")
    for name in _Single.__struct_fields__:
        # An ignored `?to=` would send the message to all.
        if name in request.GET:
            raise ParseError(f"`{name}` is no option of this request: it is a field in its body")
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
    """Yield the lines for a listener. Only the first step raises what `alisten` raises."""
    async with services.alisten(prefix) as listener:
        node = await services.aoverview()
        now = time.time_ns() // 1_000_000
        hello = {"nodeId": node.me.node_id, "startedAt": iso(node.started), "now": now}
        yield sse.event("hello", hello)
        with permissions.while_valid(rights, listener):
            next_batch = partial(permissions.batch, rights, "listen", listener)
            async for text in _events(next_batch, "message", heartbeat, beats):
                yield text


async def replies(
    query: Outgoing, wait: float, heartbeat: float, rights: Rights, *, beats: bool = False
) -> AsyncIterator[bytes]:
    """Send a query and yield the lines of its replies. Only the first step raises."""
    async with services.aask(query.topic, query.value, to=query.to, wait=wait) as listener:
        # Some servers and proxies send the status only with the first bytes of the body.
        yield events.comment()
        with permissions.while_valid(rights, listener):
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
            # If sending never has to wait, nobody would notice that the client has left.
            await asyncio.sleep(0)


def _event(kind: str, item: Message | Gap) -> bytes:
    if isinstance(item, Gap):
        return sse.event("gap", {"from": item.sender})
    return _message_event(kind, item, item.position, item.deadline)


# Listeners that stall at the same message share its text. Equality ignores the last arguments.
@lru_cache(maxsize=16)
def _message_event(
    kind: str, item: Message, position: tuple[int, ...] | None, deadline: int | None
) -> bytes:
    payload: dict[str, object] = {"from": item.sender, "topic": item.topic}
    payload["value"] = msgspec.Raw(item.value)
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
