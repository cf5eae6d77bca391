"""The WebSocket routes of this project, such as `path("chat", ChatConsumer.as_asgi())`.

The node's own consumer is at `/ws`. Django's middleware sees no WebSocket, so only a cluster key
guards `/ws`. To know who connects to your consumer, and from which page, wrap it in Channels'
`AuthMiddlewareStack` and `OriginValidator`.
"""

from django.urls import URLPattern

websocket_urlpatterns: list[URLPattern] = []
