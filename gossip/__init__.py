"""gossipnode: services that find each other, watch each other and share a replicated state."""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from gossip.utils.asgi import Application

__version__ = "0.2.0"


def embed(application: "Application") -> "Application":
    """Run a node in the processes that serve this Django project: see `docs/django.md`.

        application = gossip.embed(get_asgi_application())

    Requests go to `application` as before. Peers of the node connect to the path of
    `GOSSIP_PUBLIC_URL`, `/ws` by default.
    """
    # Imported here, so that reading the version needs no Django.
    from gossip.host import guest

    return guest.embed(application)
