"""The WebSocket routes of this project, such as `path("chat", ChatConsumer.as_asgi())`.

The node's own consumer is at `/ws`. Django's middleware sees no WebSocket, so only a cluster key
guards `/ws`, and your consumers must check who connects.
"""

from django.urls import URLPattern

websocket_urlpatterns: list[URLPattern] = []
