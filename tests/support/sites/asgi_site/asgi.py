"""The site's application, with a lifespan and a WebSocket of its own."""

import os

from channels.routing import ProtocolTypeRouter, URLRouter
from django.core import mail
from django.core.asgi import get_asgi_application
from django.urls import path

import gossip


async def lifespan(scope, receive, send):
    await receive()
    scope.get("state", {})["pool"] = "open"
    await send({"type": "lifespan.startup.complete"})
    await receive()
    print("site: pool closed", flush=True)
    await send({"type": "lifespan.shutdown.complete"})


async def chat(scope, receive, send):
    await receive()
    await send({"type": "websocket.accept"})
    while (message := await receive())["type"] == "websocket.receive":
        await send({"type": "websocket.send", "text": str(len(message["text"]))})


routes = {"http": get_asgi_application(), "websocket": URLRouter([path("chat", chat)])}
application = ProtocolTypeRouter(routes | {"lifespan": lifespan})
# Create `mail.outbox`, as a test runner does. The node must not mistake this for a test run.
mail.send_mail("started", "", None, ["operator@site.example"])
if os.environ.get("WITH_NODE"):
    application = gossip.embed(application)


async def without_address(scope, receive, send):
    """Call the site without the server's address in the scope, which ASGI allows."""
    await application({**scope, "server": None}, receive, send)
