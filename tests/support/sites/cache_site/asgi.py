"""The ASGI application of the test site."""

from django.core.asgi import get_asgi_application

import gossip

application = gossip.embed(get_asgi_application())
