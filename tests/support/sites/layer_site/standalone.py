"""The standalone node, with a consumer at /changes."""

from gossip.utils.asgi import Receive, Scope, Send
from gossipnode.asgi import application as node
from tests.support.sites.layer_site.consumers import Changes


async def application(scope: Scope, receive: Receive, send: Send) -> None:
    await (Changes.as_asgi() if scope.get("path") == "/changes" else node)(scope, receive, send)
