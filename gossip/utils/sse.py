"""Formats server-sent events, and rejects an `EventSource` in a way that makes it retry."""

from typing import Final

import msgspec

EVENT_STREAM: Final = "text/event-stream"
HEADERS: Final = {
    "Content-Type": EVENT_STREAM,
    # `no-transform` tells proxies not to compress the stream, which would delay events in a buffer.
    "Cache-Control": "no-store, no-transform",
    # Turn off nginx's buffering, which would hold events back until the buffer is full.
    "X-Accel-Buffering": "no",
}
RETRY_DELAY: Final = 3_000
"""Milliseconds that a browser waits before it reconnects after its stream was rejected."""

# These are matched as suffixes, because a node may be served under a URL prefix.
_STREAMS: Final = ("/gossip/events", "/gossip/messages")

_encode = msgspec.json.Encoder().encode


def event(kind: str, payload: object, event_id: str | None = None) -> bytes:
    """Encode one server-sent event, with `payload` as its JSON data."""
    # Compact JSON has no line breaks, so it fits into one line of `data`.
    named = b"" if event_id is None else b"id: %b\n" % event_id.encode()
    return named + b"event: %b\ndata: %b\n\n" % (kind.encode(), _encode(payload))


def end(reason: str, message: str) -> bytes:
    """Encode the `end` event, which tells the client why its stream is closing."""
    return event("end", {"reason": reason, "message": message})


def is_event_source(method: str | None, path: str, accept: str) -> bool:
    """Return True if the request looks like a browser's `EventSource` opening one of our streams.

    These requests need special handling, because an `EventSource` stops reconnecting after any
    status other than 200.
    """
    return method == "GET" and EVENT_STREAM in accept and path.removesuffix("/").endswith(_STREAMS)


def retry_stream(message: str) -> bytes:
    """Return the body to send to an `EventSource` instead of a 503, so that it retries later."""
    return b"retry: %d\n%b" % (RETRY_DELAY, end("refused", message))
