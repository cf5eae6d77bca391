"""Messages and queries to the members, and the messages that this node gets."""

import json
from typing import Any, ClassVar, cast

import msgspec
from django.http.response import HttpResponseBase
from rest_framework.request import Request

from gossip import services
from gossip.api import messages, warnings
from gossip.api.permissions import AccessLevel, require_right, rights_of
from gossip.api.responses import empty, success
from gossip.api.serializers import MessagesQuerySerializer, StreamQuerySerializer
from gossip.api.views.base import NodeView
from gossip.api.views.events import HEADERS, event_stream
from gossip.services.listening import is_reply


class MessagesView(NodeView):
    """`/gossip/messages`."""

    needs: ClassVar = {"GET": AccessLevel.LISTEN, "POST": AccessLevel.SEND}
    query = MessagesQuerySerializer()
    parameters: ClassVar = {"POST": tuple(StreamQuerySerializer().fields)}
    tells_age = False

    async def get(self, request: Request) -> HttpResponseBase:
        """Listen to messages, as server-sent events, without end."""
        stream = messages.stream(**self.query.read(request), rights=rights_of(request))
        return await event_stream(request, stream)

    async def head(self, _request: Request) -> HttpResponseBase:
        return empty(200, HEADERS)

    async def post(self, request: Request) -> HttpResponseBase:
        """Send messages, or send a query and stream its replies."""
        sending = await messages.read(request)
        rights = rights_of(request)
        for message in sending.messages:
            if not (sending.wait is None and is_reply(message) and rights.has("listen")):
                require_right(request, "send", message.topic)
        if sending.wait is None:
            await services.asend_many(sending.messages)
            return success(status=202, sent=len(sending.messages), **_warnings(sending))
        query = self.query.read(request)
        replies = messages.replies(
            sending.messages[0], sending.wait, query["heartbeat"], rights, beats=query["beats"]
        )
        response = await event_stream(request, replies)
        if response.streaming and (changed := _warnings(sending)):
            # Not an event, which a program may take for a reply, or close the stream before.
            response["Gossip-Warnings"] = json.dumps(changed["warnings"])
        return response


def _warnings(sent: messages.SendBody) -> dict[str, Any]:
    return warnings.warnings_field(
        (None, cast("msgspec.Raw", each.value), None) for each in sent.messages
    )
