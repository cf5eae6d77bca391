"""A site with an embedded node, which routes the site's WebSockets to the `Changes` consumer."""

from channels.routing import ProtocolTypeRouter
from django.core.asgi import get_asgi_application

import gossip
from tests.support.sites.layer_site.consumers import Changes

application = gossip.embed(
    ProtocolTypeRouter({"http": get_asgi_application(), "websocket": Changes.as_asgi()})
)
