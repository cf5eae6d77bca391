"""Views that stream server-sent events: changes of data and members, and user messages."""

from collections.abc import AsyncIterator
from typing import ClassVar

from django.http import StreamingHttpResponse
from django.http.response import HttpResponseBase
from rest_framework.request import Request

from gossip import services
from gossip.api import events, messages
from gossip.api.access_rules import AccessLevel
from gossip.api.responses import Prefetched, empty, failure, retry_response, success
from gossip.api.scopes import require_right, rights_of
from gossip.api.serializers import (
    EventsQuerySerializer,
    MessagesQuerySerializer,
    StreamQuerySerializer,
)
from gossip.api.views.base import NodeView
from gossip.services.messages import is_reply
from gossip.utils.sse import HEADERS


class EventsView(NodeView):
    """Streams changes to keys and members at `/gossip/events`."""

    needs: ClassVar = {"GET": AccessLevel.READ}
    query = EventsQuerySerializer()
    sends_age = False

    async def get(self, request: Request) -> HttpResponseBase:
        """Watch changes of the data and the members, as server-sent events."""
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


class MessagesView(NodeView):
    """Sends and streams application messages at `/gossip/messages`."""

    needs: ClassVar = {"GET": AccessLevel.LISTEN, "POST": AccessLevel.SEND}
    query = MessagesQuerySerializer()
    parameters: ClassVar = {"POST": tuple(StreamQuerySerializer().fields)}
    sends_age = False

    async def get(self, request: Request) -> HttpResponseBase:
        """Listen to messages, as an endless stream of server-sent events."""
        stream = messages.stream(**self.query.read(request), rights=rights_of(request))
        return await event_stream(request, stream)

    async def head(self, _request: Request) -> HttpResponseBase:
        return empty(200, HEADERS)

    async def post(self, request: Request) -> HttpResponseBase:
        """Send messages, or send a query and stream its replies."""
        body = await messages.read(request)
        rights = rights_of(request)
        for message in body.messages:
            if not (body.wait is None and is_reply(message) and rights.has("listen")):
                require_right(request, "send", message.topic)
        if body.wait is None:
            await services.asend_many(body.messages)
            return success(status=202, sent=len(body.messages))
        query = self.query.read(request)
        replies = messages.replies(
            body.messages[0], body.wait, query["heartbeat"], rights, beats=query["beats"]
        )
        return await event_stream(request, replies)


async def event_stream(request: Request, stream: AsyncIterator[bytes]) -> HttpResponseBase:
    """Return a streaming response of server-sent events, or a 501 response under WSGI.

    If the stream fails to start, the exception propagates. However, an `EventSource` is told to
    retry if the node is unavailable or refuses the watch.
    """
    if not hasattr(request, "scope"):
        return failure(501, "Events need an ASGI server")
    # Fetch the first item before responding, so that an error can still set the HTTP status.
    try:
        first = await anext(stream)
    except (services.NoEngine, services.Unavailable, services.WatchRefused) as refusal:
        if (retry := retry_response(request, str(refusal))) is None:
            raise
        return retry
    return StreamingHttpResponse(Prefetched(first, stream), headers=HEADERS)
