"""The WebSocket routes of this project, such as `path("chat", ChatConsumer.as_asgi())`.

The node's own consumer is at `/ws`. Django's middleware doesn't run for WebSockets, so protect
`/ws` with a cluster key or a members file. To authenticate users of your own consumer and check
which site they come from, wrap it in Channels' `AuthMiddlewareStack` and `OriginValidator`.
"""

from django.urls import URLPattern

websocket_urlpatterns: list[URLPattern] = []
