"""Messages and queries to the members, and the messages that this node gets."""

from django.http.response import HttpResponseBase
from rest_framework.request import Request

from gossip import services
from gossip.api import messages
from gossip.api.permissions import CHALLENGE, MessageAccess
from gossip.api.responses import empty, success
from gossip.api.serializers import MessagesQuerySerializer
from gossip.api.views.base import NodeView
from gossip.api.views.events import HEADERS, event_stream


class MessagesView(NodeView):
    """`/gossip/messages`."""

    permission_classes = (MessageAccess,)
    query = MessagesQuerySerializer()
    tells_age = False

    async def get(self, request: Request) -> HttpResponseBase:
        """Listen to messages, as server-sent events, without end."""
        return await event_stream(request, messages.stream(**self.query.read(request)))

    async def head(self, _request: Request) -> HttpResponseBase:
        return empty(200, HEADERS)

    async def post(self, request: Request) -> HttpResponseBase:
        """Send messages, or send a query and stream its replies."""
        sending = await messages.read(request)
        if sending.wait is None:
            await services.asend_many(sending.messages)
            return success(status=202, sent=len(sending.messages))
        heartbeat = self.query.read(request)["heartbeat"]
        replies = messages.replies(sending.messages[0], sending.wait, heartbeat)
        return await event_stream(request, replies)

    def get_authenticate_header(self, request: Request) -> str:  # noqa: ARG002  (DRF's signature)
        # A browser would ask for a password, which cannot listen.
        return CHALLENGE
