"""What happens to the data and the members, as server-sent events."""

from collections.abc import AsyncIterator
from typing import ClassVar, Final

from django.http import HttpResponse, StreamingHttpResponse
from django.http.response import HttpResponseBase
from rest_framework.request import Request

from gossip import services
from gossip.api import events
from gossip.api.permissions import AccessLevel, require_right, rights_of
from gossip.api.responses import Prefetched, empty, failure
from gossip.api.serializers import EventsQuerySerializer
from gossip.api.views.base import NodeView

EVENT_STREAM: Final = "text/event-stream"
HEADERS: Final = {
    "Content-Type": EVENT_STREAM,
    # A proxy that compresses would hold events back until its own buffer is full.
    "Cache-Control": "no-store, no-transform",
    # nginx would hold events back until its buffer is full.
    "X-Accel-Buffering": "no",
}


class EventsView(NodeView):
    """`/gossip/events`."""

    needs: ClassVar = {"GET": AccessLevel.READ}
    query = EventsQuerySerializer()
    tells_age = False

    async def get(self, request: Request) -> HttpResponseBase:
        """What happens, as server-sent events, without end."""
        query = self.query.read(request)
        if query["key"] is not None:
            require_right(request, "read", query["key"])
        after = request.headers.get("Last-Event-ID") or None
        stream = events.stream(
            query["types"],
            query["prefix"],
            after,
            query["heartbeat"],
            key=query["key"],
            current=query["current"],
            beats=query["beats"],
            rights=rights_of(request),
        )
        return await event_stream(request, stream)

    async def head(self, _request: Request) -> HttpResponseBase:
        return empty(200, HEADERS)


async def event_stream(request: Request, stream: AsyncIterator[bytes]) -> HttpResponseBase:
    """Answer with server-sent events, or raise what the first step of the stream raises."""
    if not hasattr(request, "scope"):
        return failure(501, "Events need an ASGI server")
    # The stream begins before the answer, so that a refusal can still set the status.
    try:
        first = await anext(stream)
    except (services.NoEngine, services.Unavailable, services.WatchRefused) as refusal:
        if request.method != "GET" or EVENT_STREAM not in request.headers.get("Accept", ""):
            raise
        body = events.retry_stream(refusal)
        return HttpResponse(body, headers=HEADERS | {"Content-Length": str(len(body))})
    return StreamingHttpResponse(Prefetched(first, stream), headers=HEADERS)
