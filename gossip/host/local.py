"""Keeps other machines from the admin and the static files, for `GOSSIP_HTTP_ACCESS=local`."""

from django.conf import settings

from gossip.utils.asgi import Scope
from gossip.utils.loopback import is_forwarded, is_loopback_address


def is_refused_as_remote(scope: Scope) -> bool:
    """Whether the request must go on to the API, which answers the probes and refuses all else."""
    if not settings.GOSSIP.local_http:
        return False
    address = (scope.get("client") or ("",))[0]
    names = (name.decode("latin-1") for name, _ in scope["headers"])
    return not is_loopback_address(address) or is_forwarded(names)
